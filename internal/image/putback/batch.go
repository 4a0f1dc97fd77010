// SPDX-License-Identifier: Apache-2.0

package putback

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"tandem/client"
)

//go:embed helper.pl
var helper string

// stageName is the private directory in which a file is built, beside its place.
const stageName = ".tandem-put-back"

// order is what the helper does with a path. The comments name its further arguments.
type order string

const (
	orderSync    order = "sync"
	orderExpect  order = "expect"  // seen
	orderUnused  order = "unused"  // fails if a program has the file open for writing
	orderRemove  order = "remove"  // seen
	orderCreate  order = "create"  // mode, size, target, device: begins a file in the stage
	orderWrite   order = "write"   // offset, data
	orderCommit  order = "commit"  // seen, times, rights: moves that file to the path
	orderDiscard order = "discard" // removes the stage
	orderLink    order = "link"    // seen, another path of the file
	orderUpdate  order = "update"  // seen, times, rights
	orderDate    order = "date"    // times
)

// A batch is sent when it has reached one of these limits. The guest holds it in memory.
const (
	batchBytes  = 2 << 20
	batchOrders = 500
)

// The exit statuses of the helper's command that have a remedy.
const (
	statusUnwritable = 3
	statusNotFound   = 127
)

// batch collects orders for one run of the helper. Each order, and each field in it, follows its length in four bytes.
type batch struct {
	vm      VM
	command string
	warn    func(string)
	force   bool // files that are open for writing are replaced and removed too

	orders []byte
	paths  []string // of the orders
	ends   []string // the first and the last path that were sent last; only these can have a stage left
	failed map[string]bool
	sent   time.Time // when the guest had done the last orders
}

// newBatch gives the staged files a random name, so that two Jobs can never complete each other's.
func newBatch(vm VM, warn func(string)) *batch {
	command := fmt.Sprintf("gzip -dc | LC_ALL=C perl -e '%s' %s %s", strings.ReplaceAll(helper, "'", `'\''`), stageName, rand.Text())
	return &batch{vm: vm, command: command, warn: warn, failed: map[string]bool{}}
}

func appendField(to []byte, field string) []byte {
	return append(binary.BigEndian.AppendUint32(to, uint32(len(field))), field...)
}

func (b *batch) add(o order, path string, arguments ...any) {
	fields := appendField(appendField(nil, string(o)), path)
	for _, argument := range arguments {
		fields = appendField(fields, fmt.Sprint(argument))
	}
	b.orders, b.paths = appendField(b.orders, string(fields)), append(b.paths, path)
}

func (b *batch) sendIfFull(ctx context.Context) error {
	if len(b.orders) < batchBytes && len(b.paths) < batchOrders {
		return ctx.Err()
	}
	return b.send(ctx)
}

// send has the guest carry out the orders. One that fails for its own path is no error.
func (b *batch) send(ctx context.Context) error {
	if len(b.paths) == 0 {
		return nil
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = z.Write(appendField(b.orders, "end")) // a Buffer takes everything
	_ = z.Close()
	paths := b.paths
	b.orders, b.paths, b.ends = nil, nil, []string{paths[0], paths[len(paths)-1]}
	exit, err := b.vm.Run(ctx, fmt.Sprint(b.command, " ", b.force), packed.Bytes())
	if err != nil {
		return err
	}
	b.sent = exit.Time
	switch done, last := b.read(string(exit.Output), paths); {
	case exit.Status == statusUnwritable:
		return errors.New("the guest's file system is full or read-only, and each file is either put back or unchanged: make room, and try again")
	case exit.Status == statusNotFound:
		return errors.New("the guest has no perl: install it there, or use tandem archive fetch")
	case exit.Status != 0 || !done:
		return GuestError{fmt.Errorf("the command in the guest has ended with status %d: %.300s", exit.Status, client.GuestName(last))}
	}
	return nil
}

// read notes the failures in the helper's output. It returns whether that is complete, and the last line of any other kind.
func (b *batch) read(output string, paths []string) (done bool, last string) {
	for line := range strings.SplitSeq(strings.TrimSpace(output), "\n") {
		var number uint
		switch _, err := fmt.Sscanf(line, "failed %d", &number); {
		case err == nil && number < uint(len(paths)):
			b.fail(paths[number], client.GuestName(strings.TrimPrefix(line, fmt.Sprintf("failed %d ", number))).String())
		case line == "done":
			done = true
		default:
			last = line
		}
	}
	return done, last
}

func (b *batch) fail(path, why string) {
	if !b.failed[path] {
		b.failed[path] = true
		b.warn(fmt.Sprintf("%s: %s", client.GuestName(path), why))
	}
}

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// export is a served disk, its fence and the VM that it is kept for.
type export struct {
	name, path       string
	raw              bool // Export.Raw
	device           bool
	retired          bool // it is served no more
	disk             disk
	verifier         *verifier
	readOnly         bool
	allowUnprotected bool
	temp             string // directory for its checksums, and for what is kept of a frozen disk

	mu       sync.Mutex
	toldFull time.Time        // last
	toldGone time.Time        // when it was last logged that the file is not at its path
	frozen   *filedisk.Frozen // by the command with the number:
	number   uint64
	conns    map[*conn]struct{} // admitted, or waiting to be, until drained
	fence
	ownership
}

// fence is how far an export's epochs have come.
type fence struct {
	state  string // path of the file that keeps the newest epoch
	newest turn
}

// turn places the connections of an export in order: a newer one ends the older.
type turn struct {
	epoch uint64
	try   uint64 // within the epoch; not kept across restarts, which end all tries
}

func (a turn) before(b turn) bool {
	return a.epoch < b.epoch || a.epoch == b.epoch && a.try < b.try
}

// refusal is an error that the client is told as policy.
type refusal string

func (r refusal) Error() string { return string(r) }

// enter admits a connection under the name it asked for. It returns when all
// older connections are ended and drained, or with the reason why it may not enter.
func (x *export) enter(c *conn, n wire.Name) error {
	before, err := x.take(c, n)
	if in := (*occupied)(nil); errors.As(err, &in) && in.leaves() {
		before, err = x.take(c, n)
	}
	if err != nil {
		return err
	}
	for _, old := range before {
		<-old.drained
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if c.ended {
		delete(x.conns, c)
		return x.fenced(c.fence, n.Epoch)
	}
	return nil
}

// take gives the connection its turn, ends older ones, and returns those that
// aren't drained yet.
func (x *export) take(c *conn, n wire.Name) (before []*conn, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.retired {
		return nil, errNoExport
	}
	f, err := x.check(c.user, n)
	if err != nil {
		return nil, err
	}
	if n.Reader {
		return nil, nil // in no turn: it changes nothing
	}
	c.fence, c.turn = f, turn{n.Epoch, n.Try}
	if n.Try == 0 && n.Epoch == f.newest.epoch {
		c.turn = f.newest
	}
	if !x.readOnly {
		if err := x.occupy(c); err != nil {
			return nil, err
		}
		if f.newest.before(c.turn) {
			if err := x.advance(f, c.turn); err != nil {
				return nil, err
			}
		}
	}
	for old := range x.conns {
		if old.ended {
			before = append(before, old)
		}
	}
	x.conns[c] = struct{}{}
	return before, nil
}

// check finds the fence that a client has to pass, and says why it may not.
func (x *export) check(u wire.User, n wire.Name) (*fence, error) {
	if err := x.checkStale(u, n); err != nil {
		return nil, err
	}
	if x.readOnly || n.Reader {
		return &x.fence, nil
	}
	f, err := x.fenceOf(u)
	switch {
	case err != nil:
		return nil, err
	case n.Epoch > 0 && !x.belongs(u):
		return nil, x.kept()
	case n.Epoch == 0 && f.newest.epoch > 0 && x.allowUnprotected:
	case n.Epoch < f.newest.epoch:
		return nil, x.fenced(f, n.Epoch)
	case n.Epoch == f.newest.epoch && n.Try > 0 && n.Try < f.newest.try:
		return nil, refusal(fmt.Sprintf("superseded: connection attempt %d of epoch %d arrived before attempt %d", f.newest.try, n.Epoch, n.Try))
	}
	return f, nil
}

func (x *export) fenced(f *fence, epoch uint64) error {
	if epoch == 0 {
		who := ""
		if x.owner.Known() {
			who = fmt.Sprintf(", %.40s", x.owner.VM)
		}
		return refusal(fmt.Sprintf(wire.FencedPrefix+"export %s belongs to a protected VM (epoch %d)%s; open it as %s@EPOCH, or stop the VM and allow unprotected clients", x.name, f.newest.epoch, who, x.name))
	}
	text := fmt.Sprintf(wire.FencedPrefix+"epoch %d of export %s has ended; epoch %d has it now", epoch, x.name, f.newest.epoch)
	if f == &x.fence && !x.owner.Known() { // older copies didn't say whose it is
		text += ". If that epoch was another VM's, which is gone for good, run: tandem store free nbd://…/" + x.name
	}
	return refusal(text)
}

// advance makes t a fence's newest turn and ends all connections before it. The epoch
// is durable first: once anyone has relied on it, a restart must know it.
func (x *export) advance(f *fence, t turn) error {
	if t.epoch > f.newest.epoch {
		if err := saveEpoch(f.state, t.epoch); err != nil {
			return fmt.Errorf("save epoch %d in %s: %w", t.epoch, f.state, err)
		}
	}
	f.newest = t
	for old := range x.conns {
		if !old.ended && old.fence == f && old.turn.before(t) {
			old.ended = true
			old.end()
		}
	}
	return nil
}

// freeze keeps what the export holds now for readers who know the number, in place of
// what was frozen before.
func (x *export) freeze(number uint64) error {
	z, err := x.disk.Freeze(x.temp)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.frozen, x.number = z, number
	return nil
}

// view returns what was frozen under a number.
func (x *export) view(number uint64) (*filedisk.Frozen, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.frozen == nil || x.number != number {
		return nil, refusal(fmt.Sprintf("export %s has no frozen state with the number %d, or it was released", x.name, number))
	}
	return x.frozen, nil
}

// leave takes a drained connection out.
func (x *export) leave(c *conn) {
	c.release()
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.conns, c)
}

// openState finds the newest epoch of an export that is being opened.
func (x *export) openState(dir, beside string, device bool) error {
	if dir == "" && device {
		return errors.New("a block device needs a directory for its epoch file: give a state directory on a disk that survives a reboot")
	}
	if dir == "" {
		dir = beside
	}
	x.state = filepath.Join(dir, x.name+".epoch")
	epoch, err := loadEpoch(x.state)
	if err != nil {
		return err
	}
	// Writing it now shows that it can be written when it matters.
	if err := saveEpoch(x.state, epoch); err != nil {
		return fmt.Errorf("save its epoch in %s: %w; make the directory writable or choose another state directory", x.state, err)
	}
	x.newest.epoch = epoch
	return x.openOwner(dir)
}

func loadEpoch(path string) (uint64, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	epoch, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s is damaged (%.40q): make sure that no VM runs on this disk, then write the epoch of the VM's newest claim into the file", path, b)
	}
	return epoch, nil
}

// saveEpoch writes the epoch down durably. A failover waits for that. The leading space is what predatesAdmission looks for.
func saveEpoch(path string, epoch uint64) error {
	return filedisk.Overwrite(path, fmt.Appendf(nil, " %19d\n", epoch))
}

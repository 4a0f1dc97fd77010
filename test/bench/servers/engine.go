// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"slices"
	"time"

	"tandem/internal/host/control"
)

// The values of --engines.
const (
	native = "native"
	tandem = "tandem"
	pair   = "pair"
	qemu   = "qemu"
	// checkpoints is a pair whose backup gets checkpoints, as on KVM. The JIT stands in for the processors.
	checkpoints = "checkpoints"
)

var (
	engineChoices  = []string{native, tandem, pair, checkpoints, qemu}
	defaultEngines = []string{native, tandem, pair, qemu}
)

// The columns that --against adds.
const (
	against     = "against"
	againstPair = "against-pair"
)

// An engine runs one server at a time.
type engine interface {
	// host is the address of the server.
	host() string
	// start starts a server. If that ends, or the engine does, it calls ended with the reason.
	start(ctx context.Context, server string, ended func(error)) error
	// stop asks the server to end.
	stop(ctx context.Context) error
	// usage reads the host's counters. It causes no work in a guest.
	usage() (usage, error)
	// interrupts returns the number of device interrupts that the guest has taken.
	interrupts(ctx context.Context) (uint64, error)
	close()
}

// usage is what an engine has used so far.
type usage struct {
	thread time.Duration // CPU time of the thread that runs the guest; natively, of the whole server
	total  time.Duration // CPU time of all threads; for a pair, of the primary's

	lag      time.Duration // of a pair's backup, at this moment
	heldBack time.Duration // for which the primary waited or slowed down for its backup
	steps    uint64        // that a primary's guest has executed

	checkpoints control.Checkpoints
}

// columnSpec says which engine a column shows.
type columnSpec struct {
	name    string
	kind    string // one of engineChoices
	program string
}

// columns returns the chosen columns in the order of the results.
func (o *options) columns() []columnSpec {
	return slices.DeleteFunc([]columnSpec{
		{native, native, "chroot"},
		{tandem, tandem, o.tandem},
		{against, tandem, o.against},
		{pair, pair, o.tandem},
		{againstPair, pair, o.against},
		{checkpoints, checkpoints, o.tandem},
		{qemu, qemu, o.qemu},
	}, func(c columnSpec) bool { return c.program == "" || !slices.Contains(o.engines, c.kind) })
}

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/services/store/wire"
)

// One VM has an export, however many copies it has and whatever epochs they are of. What
// a client says of itself (wire.User) decides:
//
//	a VM without epochs     has the export while it is connected
//	a protected one         keeps it, in the file NAME.vm beside NAME.epoch, until it is freed
//	VMs that all say Many   stand side by side, each with a fence of its own
//	others, copies of older versions too, are nobody in particular: with an epoch they are
//	                        taken for the VM's own, without they only read while a VM is there
type ownership struct {
	ownerFile string
	owner     wire.User // that the epochs are of, if known
	last      wire.User // that had the export to itself, in the life of this process

	// shutOut has the VMs that may not resume a lost connection, and why. A VM that starts
	// again is taken off the list.
	shutOut map[wire.User]string
}

// leaveTime is how long a VM that has just ended may take to be gone.
const leaveTime = 2 * time.Second

// occupied says that somebody else has the export.
type occupied struct {
	refusal
	by *conn
}

// Unwrap has the client told why.
func (o *occupied) Unwrap() error { return o.refusal }

// leaves waits until it is free, for a moment.
func (o *occupied) leaves() bool {
	select {
	case <-o.by.drained:
		return true
	case <-time.After(leaveTime):
		return false
	}
}

// belongs reports whether the epochs of a VM count here.
func (x *export) belongs(u wire.User) bool {
	return !u.Known() || u.Many || !x.owner.Known() || x.owner.Is(u)
}

// kept refuses another VM than the owner.
func (x *export) kept() error {
	return refusal(fmt.Sprintf(wire.FencedPrefix+"export %s belongs to the VM %.40s (epoch %d). If that VM is gone for good: tandem store free nbd://…/%s", x.name, x.owner.VM, x.newest.epoch, x.name))
}

// occupy lets a connection in beside the others, or says who is in its way.
func (x *export) occupy(c *conn) error {
	if c.user.Back && !c.user.Many && x.last.Known() && !x.last.Is(c.user) {
		return refusal(fmt.Sprintf(wire.FencedPrefix+"the VM %.40s has used export %s in the meantime", x.last.VM, x.name))
	}
	if why, is := x.shutOut[vmOf(c.user)]; is && c.user.Back {
		return refusal(wire.FencedPrefix + why)
	}
	for o := range x.conns {
		if !o.ended && c.clashes(o) {
			return &occupied{refusal(fmt.Sprintf(wire.FencedPrefix+"export %s is in use by %s: stop that first, or give this VM its own disk", x.name, o.name())), o}
		}
	}
	for o := range x.conns {
		if c.user.Known() && o.plain() {
			o.barred.Store(true)
		}
		if o.user.Known() && c.plain() {
			c.barred.Store(true)
		}
	}
	delete(x.shutOut, vmOf(c.user))
	return x.own(c)
}

// vmOf returns what identifies a VM, without the flags of one connection.
func vmOf(u wire.User) wire.User { return wire.User{Realm: u.Realm, VM: u.VM} }

// shut keeps running VMs from connecting to the export again.
func (x *export) shut(why string, users ...wire.User) {
	if x.shutOut == nil {
		x.shutOut = map[wire.User]string{}
	}
	for _, u := range users {
		if u.Known() {
			x.shutOut[vmOf(u)] = why
		}
	}
}

// plain reports a client that is no VM of ours, as far as we know.
func (c *conn) plain() bool { return !c.user.Known() && c.turn.epoch == 0 }

// clashes reports whether another connection is in this one's way. What is of an older
// turn of the same VM, or of nobody, the fence ends.
func (c *conn) clashes(o *conn) bool {
	switch {
	case c.user.Known() && c.user.Is(o.user): // has it twice, unless it has lost a connection
		return c.turn.epoch == 0 && !c.user.Back
	case c.user.Known() && o.user.Known():
		return !(c.user.Many && o.user.Many)
	case c.user.Known():
		return o.plain() && o.changed.Load() && (c.turn.epoch == 0 || c.fence != o.fence)
	case o.user.Known(): // an older copy of it, or a program that may read
		return !c.plain() && (o.turn.epoch == 0 || c.fence != o.fence)
	}
	return false
}

func (c *conn) name() string {
	at := ""
	if a, ok := c.raw.RemoteAddr().(*net.TCPAddr); ok {
		at = " at " + a.String()
	}
	if c.user.Known() {
		return fmt.Sprintf("the VM %.40s%s", c.user.VM, at)
	}
	return "a client" + at
}

// own notes whose the export is. That is durable before the VM relies on it.
func (x *export) own(c *conn) error {
	if !c.user.Known() || c.user.Many {
		return nil
	}
	if c.turn.epoch > 0 && !x.owner.Known() {
		if err := x.setOwner(c.user); err != nil {
			return err
		}
	}
	x.last = c.user
	return nil
}

func (x *export) setOwner(u wire.User) error {
	u = wire.User{Realm: u.Realm, VM: u.VM}
	keep := func() error { return atomicfile.Write(x.ownerFile, 0o600, u.Append(nil)) }
	if !u.Known() {
		keep = func() error { return os.RemoveAll(x.ownerFile) }
	}
	if err := keep(); err != nil {
		return fmt.Errorf("save the export's owner in %s: %w", x.ownerFile, err)
	}
	x.owner = u
	return nil
}

// openOwner finds whose an export is that is being opened.
func (x *export) openOwner(dir string) error {
	x.ownerFile = filepath.Join(dir, x.name+".vm")
	b, err := os.ReadFile(x.ownerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	u, _, ok := wire.ParseUser(b)
	if !ok {
		return fmt.Errorf("%s is damaged: remove it, and make sure that the disk's own VM is the next to use the export", x.ownerFile)
	}
	x.owner = u
	return nil
}

// free has an export that belonged to a VM belong to nobody, and its epochs begin again.
func (x *export) free(from wire.User) error {
	err := x.tryFree(from)
	if in := (*occupied)(nil); errors.As(err, &in) && in.leaves() {
		return x.tryFree(from)
	}
	return err
}

func (x *export) tryFree(from wire.User) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.checkFree(from); err != nil {
		return err
	}
	for c := range x.conns {
		return &occupied{refusal(fmt.Sprintf("export %s is in use by %s: stop that first", x.name, c.name())), c}
	}
	return x.disown()
}

// checkFree says why an export can't be freed, whoever uses it.
func (x *export) checkFree(from wire.User) error {
	switch {
	case x.readOnly:
		return refusal(fmt.Sprintf("export %s is read-only: any VM may use it", x.name))
	case !x.owner.Is(from):
		return refusal(fmt.Sprintf("export %s now belongs to the VM %.40s: check its owner and try again", x.name, x.owner.VM))
	}
	return nil
}

// disown forgets an export's VM and its epochs, with mu held.
func (x *export) disown() error {
	x.shut(x.freedText(), x.owner, x.last)
	// In between the next VM is refused for its epoch, and the export can be freed again.
	if err := x.setOwner(wire.User{}); err != nil {
		return err
	}
	if err := saveEpoch(x.state, 0); err != nil {
		return fmt.Errorf("save epoch 0 in %s: %w", x.state, err)
	}
	x.newest, x.last = turn{}, wire.User{}
	return nil
}

// fenceOf returns the fence of a VM: one of its own, if it shares the export with others.
func (x *export) fenceOf(u wire.User) (*fence, error) {
	if !u.Many || !u.Known() {
		return &x.fence, nil
	}
	for o := range x.conns {
		if o.user.Many && o.user.Is(u) {
			return o.fence, nil
		}
	}
	id := sha256.Sum256(wire.User{Realm: u.Realm, VM: u.VM}.Append(nil))
	f := &fence{state: fmt.Sprintf("%s@%x.epoch", strings.TrimSuffix(x.state, ".epoch"), id[:8])}
	var err error
	f.newest.epoch, err = loadEpoch(f.state)
	return f, err
}

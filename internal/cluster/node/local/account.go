// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/kvm/kvmdev"
)

// Account is a user that replicas run as, or nil for the daemon's own. Host.Account is the shared one of --user, from
// which each VM's own is derived (AccountFor). A replica can reach these files:
//
//	RUN 0711 · RUN/vms 0711 · RUN/vms/VM          its own
//	RUN/keys 0711 · RUN/keys/VM/etcd.key          its own
//	STATE 0711 · STATE/arbiter 0750               its group's, to read
//	STATE/guard 0770                              its group's
//	STATE/console 0711 · STATE/console/VM.log     its own
//	STATE/snapshots 0711 · STATE/snapshots/VM     its own
//	STATE/disks 0711 · STATE/disks/VM             its own
//
// All else in these folders is root's. So the daemon must not trust what it finds in the
// account's: it follows no link there and waits for no pipe (host.OpenPlain).
type Account struct {
	name     string
	Uid, Gid uint32
	groups   []uint32
}

// DefaultUser is who replicas run as, if there is such a user.
const DefaultUser = "tandem"

// findAccount looks for the user; must says that there has to be one.
func findAccount(name string, must bool) (*Account, error) {
	if os.Geteuid() != 0 {
		if must && name != "" {
			return nil, fmt.Errorf("--user %s: only root may start processes as another user: run the daemon as root, or omit --user", name)
		}
		return nil, nil
	}
	if name == "" || name == "root" {
		return nil, nil
	}
	u, err := user.Lookup(name)
	if unknown := user.UnknownUserError(""); errors.As(err, &unknown) && !must {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("--user %s: %w: create the user with `useradd --system %s`", name, err, name)
	}
	a := &Account{name: name}
	ids, err := u.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("--user %s: look up the user's groups: %w", name, err)
	}
	for _, id := range append([]string{u.Uid, u.Gid}, ids...) {
		n, err := strconv.ParseUint(id, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("--user %s: %w", name, err)
		}
		a.groups = append(a.groups, uint32(n))
	}
	a.Uid, a.Gid, a.groups = a.groups[0], a.groups[1], a.groups[2:]
	return a, nil
}

// folders lets the account into the daemon's directories.
func (a *Account) folders(state, run string) error {
	if a == nil {
		return nil
	}
	for _, f := range []struct {
		path  string
		mode  fs.FileMode
		group int
	}{
		{run, 0o711, 0}, {filepath.Join(run, "vms"), 0o711, 0}, {filepath.Join(run, keysDir), 0o711, 0}, {state, 0o711, 0}, {filepath.Join(state, "console"), 0o711, 0}, {filepath.Join(state, SnapshotsDir), 0o711, 0}, {filepath.Join(state, DisksDir), 0o711, 0},
		{filepath.Join(state, arbiterDir), 0o750, int(a.Gid)}, {filepath.Join(state, guardDir), 0o770, int(a.Gid)}, {filepath.Join(run, namesDir), 0o750, int(a.Gid)},
	} {
		if err := errors.Join(os.Chown(f.path, 0, f.group), os.Chmod(f.path, f.mode)); err != nil {
			return fmt.Errorf("give %s access to the daemon's directories: %w", a.name, err)
		}
	}
	return errors.Join(a.passes(state), a.passes(run))
}

// passes makes sure that the account can pass through a folder and those above it.
func (a *Account) passes(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	for ; ; dir = filepath.Dir(dir) {
		st, err := os.Stat(dir)
		if err != nil {
			return err
		}
		owner, mode := st.Sys().(*syscall.Stat_t), st.Mode().Perm()
		switch {
		case owner.Uid == a.Uid:
			mode >>= 6
		case owner.Gid == a.Gid || slices.Contains(a.groups, owner.Gid):
			mode >>= 3
		}
		if mode&1 == 0 {
			return fmt.Errorf("replicas run as the user %s, which cannot enter %s: run `chmod o+x %s`, or run the daemon with --user ''", a.name, dir, dir)
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}

// Give makes a folder that no one else could write to so far the account's, with all in it.
func (a *Account) Give(dir string) error {
	if a == nil {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(a.Uid), int(a.Gid)))
	})
}

// GiveOne gives a file to the VM whose directory it is in, and otherwise to the account. It follows no link.
func (a *Account) GiveOne(path string) error {
	if a == nil {
		return nil
	}
	return os.Lchown(path, int(a.OwnerOf(filepath.Dir(path)).Uid), int(a.Gid))
}

// GiveFile makes a file, unless it is there, that the account may write.
func (a *Account) GiveFile(path string) error {
	if a == nil {
		return nil
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Chown(int(a.Uid), int(a.Gid)), f.Close())
}

// WithItsRights opens files as the account would, so that a link in its directories leads to nothing of root's.
func (a *Account) WithItsRights(open func() error) error {
	if a == nil {
		return open()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for good, so the thread ends with the goroutine
		var groups []int
		for _, id := range a.groups {
			groups = append(groups, int(id))
		}
		err := errors.Join(unix.Setgroups(groups), unix.Setfsgid(int(a.Gid)), unix.Setfsuid(int(a.Uid)))
		if err == nil {
			err = open()
		}
		done <- err
	}()
	return <-done
}

// Attributes are those of a replica's process: a session of its own, since it outlives
// the daemon, and the control group that it begins in, nil for the daemon's. Rights that
// it needs to begin with it has from us, and drops as it is confined.
func (a *Account) Attributes(group *os.File, spec vmspec.Spec) *syscall.SysProcAttr {
	s := &syscall.SysProcAttr{Setsid: true}
	if group != nil {
		s.UseCgroupFD, s.CgroupFD = true, int(group.Fd())
	}
	if a == nil {
		return s
	}
	s.Credential = &syscall.Credential{Uid: a.Uid, Gid: a.Gid, Groups: a.groups}
	if spec.Engine == vmspec.EngineKVM {
		s.Credential.Groups = slices.Concat(a.groups, kvmdev.Groups())
	}
	lend := []uintptr{unix.CAP_SYS_NICE} // host.LeanScheduler
	if specs.HasTap(spec) {
		lend = append(lend, unix.CAP_NET_ADMIN)
	}
	var have [2]unix.CapUserData
	if unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &have[0]) != nil {
		return s
	}
	for _, c := range lend {
		if have[0].Permitted&(1<<c) != 0 { // in a container we may lack it ourselves
			s.AmbientCaps = append(s.AmbientCaps, c)
		}
	}
	return s
}

// Open opens a regular file that the account could read itself. The daemon must not lend its
// own rights to whoever names a file as a VM's initrd.
func (a *Account) Open(path string) (*os.File, error) {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, host.Why(err))
	}
	f, err := host.OpenPlain(target)
	if err != nil || a == nil {
		return f, err
	}
	st, err := f.Stat()
	if err == nil {
		err = a.passes(filepath.Dir(target))
	}
	if err == nil && !a.mayRead(st) {
		err = fmt.Errorf("replicas run as the user %s, which cannot read %s: make the file readable for that user", a.name, path)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (a *Account) mayRead(st fs.FileInfo) bool {
	owner, ok := st.Sys().(*syscall.Stat_t)
	switch {
	case !ok:
		return false
	case owner.Uid == a.Uid:
		return st.Mode()&0o400 != 0
	case owner.Gid == a.Gid || slices.Contains(a.groups, owner.Gid):
		return st.Mode()&0o040 != 0
	}
	return st.Mode()&0o004 != 0
}

// SPDX-License-Identifier: Apache-2.0

// Package confine permanently takes from a process the rights that it will not need again. A replica
// calls it once its devices are open, so an attacker who breaks out of the guest gains little.
//
//	no_new_privs    no program gives it rights that it has not
//	landlock        no file but those that Needs names
//	capabilities    none: neither now nor after an exec
//	seccomp         no system call but those of calls.go
//
// Each stands for itself, and what the kernel lacks is told and left out. What is open
// stays open. All threads are confined, those that Go's runtime will make too.
//
// A call that is not allowed is refused with EPERM and told to the kernel's audit log
// (SECCOMP_FILTER_FLAG_LOG); the process is not killed for it. A call that the table
// forgot would else end the primary, and then the backup, which runs the same code: a
// failure that no second copy protects from. Refused, the call does as little harm, and
// Go's libraries have a way without.
//
// # Why is a forbidden system call refused, instead of killing the process?
//
// Both copies run the same code on the same inputs. A call that the filter overlooked would kill the primary, and then
// the backup at the same entry. EPERM blocks it just as well, lets Go's libraries fall back or report an error, and
// leaves a line in the audit log. An i386 call does kill the process, since tandem never makes one. An x32 call is
// refused like any unknown number.
//
// Landlock and seccomp are used without a library, because they amount to three system calls and a table, and a plain
// table is easier to audit than a policy language.
package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"

	"tandem/internal/base/sandbox"
)

// Needs are what a process opens once it is confined. Folders stand for all in them.
type Needs struct {
	Read    []string // files and folders; what does not exist is left out
	Write   []string // folders in which files are made, read, written and removed
	Sockets []string // of Unix, that are connected to
	Devices []string // of blocks, that are read and written
	Ioctls  []uint32 // that these are given
	Links   bool     // the kernel's news of network devices, for a tap
	Names   bool     // host names: resolving them reads /etc
	Ring    int      // an io_uring that polls only (host/ring); 0 for none
	Perf    bool     // translated code where perf looks for it: see codemem.NewAnonymous

	// Isolated forbids new sockets, and changes to the modes and times of files, which Landlock does not cover.
	Isolated bool
	// Execute lists the program that is about to replace this process, and the directories of its libraries.
	Execute []string
}

// Host adds what the dial of a host needs: a name is resolved, and the zone of an IPv6
// address is a network device.
func (n *Needs) Host(host string) {
	addr, err := netip.ParseAddr(host)
	n.Names = n.Names || err != nil && host != ""
	n.Links = n.Links || err == nil && addr.Zone() != ""
}

// Address is Host for HOST:PORT.
func (n *Needs) Address(addr string) {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		n.Host(host)
	}
}

// Also adds other needs.
func (n *Needs) Also(o Needs) {
	n.Read, n.Write, n.Sockets = append(n.Read, o.Read...), append(n.Write, o.Write...), append(n.Sockets, o.Sockets...)
	n.Devices, n.Ioctls = append(n.Devices, o.Devices...), append(n.Ioctls, o.Ioctls...)
	n.Links, n.Names, n.Perf = n.Links || o.Links, n.Names || o.Names, n.Perf || o.Perf
	n.Ring = max(n.Ring, o.Ring)
}

// reads are the files that resolving a name, or watching a tap, reads.
var (
	nameFiles = []string{"/etc", "/run/systemd/resolve", "/run/NetworkManager", "/run/resolvconf"}
	linkFiles = []string{"/sys/class/net", "/sys/devices"}
)

func (n Needs) reads() []string {
	list := n.Read[:len(n.Read):len(n.Read)]
	if n.Names {
		list = append(list, nameFiles...)
	}
	if n.Links {
		list = append(list, linkFiles...)
	}
	return list
}

// parts are what a process is confined by.
var parts = []struct {
	name  string
	check func() error        // whether the kernel has it
	apply func(n Needs) error // in this order: each leaves the right to do the next
}{
	{"no_new_privs", checkThreads, func(Needs) error { return allPrctl(unix.PR_SET_NO_NEW_PRIVS, 1) }},
	{"landlock", checkLandlock, restrictFiles},
	{"capabilities", checkThreads, dropCapabilities},
	{"seccomp", checkSeccomp, filterCalls},
}

// checkThreads: Go makes a system call on all threads only where C has made none of them.
func checkThreads() error {
	if err := onAllThreads(unix.SYS_GETPID, 0, 0, 0); err != nil {
		return errors.New("this program was built with cgo: build it with CGO_ENABLED=0, as make does")
	}
	return nil
}

// Missing says what this kernel lacks; nothing, if a process can be confined as a whole.
func Missing() error {
	var errs []error
	for _, p := range parts {
		if err := p.check(); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	return errors.Join(errs...)
}

// Child confines a child of package sandbox, as far as the kernel allows. tandem doctor reports what the kernel lacks.
func Child(p sandbox.Paths) error {
	complete := Missing() == nil
	err := Process(Needs{Read: p.Read, Write: p.Write, Execute: p.Execute, Isolated: true})
	if !complete || errors.As(err, new(*KeptError)) {
		return nil
	}
	return err
}

// Process confines this process, for good, as far as the kernel can; the error says
// what it could not. It stops all threads for some milliseconds.
func Process(n Needs) error {
	for _, path := range n.Write { // what is made later would be out of reach
		if err := unix.Access(path, unix.F_OK); err != nil {
			return fmt.Errorf("confine: %w", &fs.PathError{Op: "check the directory", Path: path, Err: err})
		}
	}
	sandbox.Inside()
	var errs []error
	for _, p := range parts {
		err := p.check()
		if err == nil {
			err = p.apply(n)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	return errors.Join(errs...)
}

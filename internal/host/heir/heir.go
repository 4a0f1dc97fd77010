// SPDX-License-Identifier: Apache-2.0

// Package heir lets a process that is killed hang up before its memory is freed.
//
// The kernel ends a process by freeing its memory and then closing its sockets. For a
// guest's memory the first takes milliseconds, and some hundred where it isn't in huge
// pages; so long the peer of a replica doesn't know, and the VM stands still. So a
// replica makes an heir: a process that shares its memory and none of its files. Who is
// killed then leaves the memory to the heir, and the sockets close at once.
//
//	replica  killed ──► sockets close ──► peer: connection reset, port unreachable
//	   ║ memory              │ a pipe ends
//	heir  waits there ◄──────┘ and exits, which frees the memory
//
// That the sockets are closed proves as much as ever (package ft, 6): a kernel closes
// them when the last thread that could have used them has ended, and the heir has none.
//
// The heir runs nothing of Go's, for it is no thread that the runtime knows. It makes the
// system calls of a table, without a stack, all signals blocked. Who has broken out of a
// guest can write to its memory, so it may do no more than wait and exit.
//
// # Why does each replica have a second process, tandem-heir?
//
// Only closed sockets prove to the peer that a process is dead, and the kernel first frees its memory, which is slow
// for a large guest. Memory that a second process shares is not freed, so the sockets close at once. A shorter timeout
// would not help, because silence must outlast the lease. Keeping guest memory in a file would lose huge pages on most
// hosts.
package heir

import (
	"fmt"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"tandem/internal/host/confine"
)

// call is a system call with its arguments; split_*.s know its size.
type call struct{ number, a, b, c, d, e uintptr }

// will is what the heir does. It is read after Make has returned, so it stays in place.
var will struct {
	calls  [8]call
	filter []unix.SockFilter
	last   [1]byte // of the pipe: never written
}

var once sync.Once

// Make makes the heir of this process, once, before the process is confined: afterwards it
// may make none. An error costs nothing but time at a failover.
func Make() (err error) {
	once.Do(func() {
		if err = makeHeir(); err != nil {
			err = fmt.Errorf("if this process dies, its peer will notice only after its memory is freed: start the helper process: %w", err)
		}
	})
	return err
}

func makeHeir() error {
	var pipe [2]int // its other end is ours as long as we live
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return err
	}
	defer unix.Close(pipe[0])
	will.filter = confine.Filter(unix.SYS_READ, unix.SYS_EXIT)
	write(uintptr(pipe[0]))

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, before unix.Sigset_t
	for i := range all.Val {
		all.Val[i] = ^all.Val[i]
	}
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &all, &before); err != nil {
		return err
	}
	pid := split(unix.CLONE_VM, &will.calls[0])
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil); err != nil {
		return err
	}
	if pid < 0 {
		unix.Close(pipe[1])
		return unix.Errno(-pid)
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// priority is the nice value of a replica, whose peer takes silence for death, and of a
// daemon, whose etcd the others take for lost: no other work of the host may keep them from
// the CPU. Neither may a busy replica keep its daemon from it, nor the store and the switch that
// it waits for itself, so all have the same.
const priority = -10

// slice is how long a thread of ours may keep another one from a processor that both
// want, before Linux looks again: the one that brings an acknowledgement must not
// wait out the 3 ms of the one that runs the guest. Kernels before 6.12 don't know it.
const slice = 200 * time.Microsecond

// timerSlack is by how much the kernel may delay the naps of the thread with which Go's
// runtime looks after the others. Whenever the process has slept it looks every 20 µs for a
// while, and so always where a replica waits for its peer each millisecond. Each look takes
// a processor from a guest. Other threads must have none of it: one that takes over a
// goroutine from another naps for 3 µs first, and the disk waits meanwhile.
const timerSlack = 10 * time.Millisecond

// Prioritize raises the scheduling priority of this process, with the threads that
// it will have. Without the right to (CAP_SYS_NICE, RLIMIT_NICE) nothing changes,
// and a host that is short of CPU may see needless failovers.
func Prioritize() error { return prioritize("self", priority) }

// PrioritizeFully puts this process before the other replicas too. A real-time policy would let a busy guest stop the host.
func PrioritizeFully() error { return prioritize("self", highestPriority) }

const highestPriority = -20

// PrioritizeReplica is Prioritize or PrioritizeFully for a replica that runs, and has given up the right to do that itself.
func PrioritizeReplica(pid int, fully bool) error {
	if fully {
		return prioritize(strconv.Itoa(pid), highestPriority)
	}
	return prioritize(strconv.Itoa(pid), priority)
}

// Pin keeps this process on some CPUs, with the threads that it will have. Without any it does nothing.
func Pin(cpus []int) error {
	if len(cpus) == 0 {
		return nil
	}
	var set unix.CPUSet
	for _, cpu := range cpus {
		set.Set(cpu)
	}
	threads, err := threads()
	for _, tid := range threads {
		if err := unix.SchedSetaffinity(tid, &set); err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
	}
	return err
}

func prioritize(process string, priority int) error {
	threads, err := threadsOf(process)
	if err != nil {
		return err
	}
	for _, tid := range threads {
		if err := unix.Setpriority(unix.PRIO_PROCESS, tid, priority); err != nil && err != unix.ESRCH {
			return err
		}
		_ = unix.SchedSetAttr(tid, &unix.SchedAttr{Nice: int32(priority), Runtime: uint64(slice)}, 0)
	}
	return nil
}

// LeanScheduler lets Go's runtime look after a replica's threads less often: see timerSlack.
// A daemon has no guest to spare, and its threads wait in system calls while others want their
// places. It needs CAP_SYS_NICE; without, nothing changes.
func LeanScheduler() {
	if threads, err := threads(); err == nil && len(threads) > 1 { // the runtime starts it before all but the first
		os.WriteFile(fmt.Sprintf("/proc/%d/timerslack_ns", threads[1]), strconv.AppendInt(nil, int64(timerSlack), 10), 0)
	}
}

// threads are those of this process, in the order of their numbers.
func threads() ([]int, error) { return threadsOf("self") }

func threadsOf(process string) (threads []int, err error) {
	tasks, err := os.ReadDir("/proc/" + process + "/task")
	for _, t := range tasks {
		if tid, err := strconv.Atoi(t.Name()); err == nil {
			threads = append(threads, tid)
		}
	}
	slices.Sort(threads)
	return threads, err
}

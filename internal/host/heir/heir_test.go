// SPDX-License-Identifier: Apache-2.0

package heir

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	memory = 64 << 20
	asked  = "TANDEM_TEST_HEIR"
)

func TestMain(m *testing.M) {
	if os.Getenv(asked) == "" {
		os.Exit(m.Run())
	}
	b, err := unix.Mmap(-1, 0, memory, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err == nil {
		err = Make()
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for i := 0; i < len(b); i += os.Getpagesize() {
		b[i] = 1
	}
	fmt.Println("ready")
	time.Sleep(time.Hour) // the runtime would take an empty select for a deadlock, and end the process
}

// A process that is killed closes its files while its memory is still there, in the
// hands of an heir that can do nothing but wait and exit; then that goes too.
func TestHeir(t *testing.T) {
	for range 5 {
		if pages, stood := inherited(t); !stood {
			t.Log("somebody has sent SIGCONT to the heir, so it's not known who freed the memory")
		} else if pages*os.Getpagesize() < memory {
			t.Fatalf("%d pages are left of %d bytes: the memory was freed before the file was closed", pages, memory)
		} else {
			return
		}
	}
	t.Error("an heir that is stopped goes on")
}

// inherited kills a process and returns how many pages its heir has then. That must have
// stood still, so that nobody frees the memory.
func inherited(t *testing.T) (pages int, stood bool) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(exe)
	cmd.Env = append(os.Environ(), asked+"=1")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()
	in := bufio.NewReader(out)
	if line, _ := in.ReadString('\n'); line != "ready\n" {
		t.Fatalf("the process says %q", line)
	}
	pid := heirOf(t, cmd.Process.Pid)
	for !strings.Contains(status(pid), "Seccomp:\t2") { // its last step before it waits
		if status(pid) == "" {
			t.Fatal("the heir has ended")
		}
	}
	if files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)); err != nil || len(files) != 1 {
		t.Errorf("the heir holds %d files, %v; want its pipe alone", len(files), err)
	}
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer unix.Kill(pid, unix.SIGKILL)
	for s := ""; !strings.Contains(s, "State:\tT"); {
		if s = status(pid); s == "" || strings.Contains(s, "State:\tZ") {
			return 0, false
		}
	}
	cmd.Process.Kill()
	if rest, err := io.ReadAll(in); err != nil || len(rest) > 0 {
		t.Fatalf("the end of the killed process's file: %q, %v", rest, err)
	}
	cmd.Wait()
	var size int
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	fmt.Sscan(string(b), &size, &pages)
	stood = strings.Contains(status(pid), "State:\tT")
	unix.Kill(pid, unix.SIGCONT)
	for s := status(pid); s != "" && !strings.Contains(s, "State:\tZ"); s = status(pid) {
	}
	return pages, stood
}

// heirOf finds the child of a process, which has one. It looks again if it doesn't: the list
// of a process's threads may lack some while others begin.
func heirOf(t *testing.T, parent int) (pid int) {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		list, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
		for _, path := range list {
			b, _ := os.ReadFile(path)
			if n, _ := fmt.Sscan(string(b), &pid); n == 1 {
				return pid
			}
		}
	}
	t.Fatal("the process has no heir")
	return 0
}

func status(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return string(b)
}

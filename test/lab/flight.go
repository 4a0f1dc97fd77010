// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"os/exec"
	"strings"
	"time"
)

// Flight is a tandem record that runs.
type Flight struct {
	l    *Lab
	host string
	File string
	cmd  *exec.Cmd
}

// StartFlight records a VM from a host, and waits until the recording has begun.
func (l *Lab) StartFlight(host, vm string, flags ...string) Flight {
	l.T.Helper()
	f := Flight{l: l, host: host, File: l.Path(host + ".recording")}
	f.cmd = l.Start(host, append([]string{"record", vm, "--out", f.File, "--run", l.Path(host, "run")}, flags...)...)
	f.Says("recording from step")
	return f
}

func (f Flight) Says(text string) {
	f.l.T.Helper()
	f.l.Until("tandem record says "+text, 3*time.Minute, func() bool {
		said := f.l.Log(f.host + "-record")
		if !strings.Contains(said, text) && strings.Contains(said, "tandem: ") {
			f.l.Fatalf("tandem record did not say %q: %s", text, said)
		}
		return strings.Contains(said, text)
	})
}

// Interrupt ends the recording, as Ctrl-C does.
func (f Flight) Interrupt() {
	f.l.T.Helper()
	if err := f.cmd.Process.Signal(os.Interrupt); err != nil {
		f.l.T.Fatal(err)
	}
	f.Says("the recording has ended")
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"tandem/internal/core/replay"
	"tandem/internal/host"
	"tandem/internal/host/process"
	"tandem/internal/host/ram"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

func replayCommand() *cobra.Command {
	var console bool
	var stride uint32
	var gdbAddress string
	var flags engineFlags
	c := &cobra.Command{
		Use:   "replay FILE",
		Short: "Replay a recording and verify its state hashes",
		Long: "Runs the recorded machine from its log alone, without a disk, network or clock, and compares its\n" +
			"state with every hash in the log. At the first difference it exits with status 1.\n\n" +
			"With --lockstep, the interpreter runs the same recording alongside, as a reference to check the JIT.\n\n" +
			"With --gdb, a debugger steps through the recording instead, forward and backward; see\n" +
			"docs/guests/debugging.md. Only you and root can connect to the address.",
		Example: "  tandem run ./web --record boot.log && tandem replay boot.log\n" +
			"  tandem record web --out web.log; tandem replay web.log\n" +
			"  tandem replay boot.log --gdb :1234\n" +
			"  gdb-multiarch vmlinux -ex 'target remote :1234'",
		Args: args(1, 1, "a recording"),
		RunE: func(c *cobra.Command, a []string) error {
			out := io.Discard
			if console {
				out = c.OutOrStdout()
			}
			if gdbAddress != "" && stride > 0 {
				return usageError{errors.New("--gdb and --lockstep: choose one")}
			}
			e, err := flags.open()
			if err != nil {
				return err
			}
			if gdbAddress != "" {
				err := debugFile(c.Context(), a[0], gdbAddress, e, c.OutOrStdout(), out)
				return errors.Join(err, e.close(c.ErrOrStderr()))
			}
			s, err := replayFile(a[0], e, out, event.Step(stride))
			if err != nil {
				err = fmt.Errorf("recording %s: %w", a[0], listRecent(c.ErrOrStderr(), err))
			}
			if err := errors.Join(err, e.close(c.ErrOrStderr())); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "replayed %d entries, %d steps; %d hashes equal\n", s.entries, s.steps, s.hashes)
			if stride > 0 {
				fmt.Fprintf(c.OutOrStdout(), "both engines in the same state %d times\n", s.compared)
			}
			return nil
		},
	}
	flags.add(c.Flags())
	c.Flags().BoolVar(&console, "console", false, "print the guest's console output")
	c.Flags().Uint32Var(&stride, "lockstep", 0, "compare the state with the interpreter's every this many steps; 0 turns the comparison off")
	c.Flags().StringVar(&gdbAddress, "gdb", "", "serve the gdb remote protocol on [HOST]:PORT or a Unix socket path; without HOST only this host can connect; port 0 picks a free port")
	return c
}

// listRecent prints the entries before a divergence and returns the error without them, so that
// the reason ends up on the last line. It returns other errors as they are.
func listRecent(w io.Writer, err error) error {
	var d *replay.Divergence
	if !errors.As(err, &d) {
		return err
	}
	if len(d.Recent) > 0 {
		fmt.Fprintln(w, "entries before the difference:")
	}
	for _, e := range d.Recent {
		fmt.Fprintln(w, "  "+replay.Text(e))
	}
	return fmt.Errorf("replay diverged at entry %d, step %d, in %s: the log has %s, this machine %s", d.Seq, d.Step, d.Place, d.Want, d.Got)
}

// replayed counts what a replay went through.
type replayed struct {
	entries, hashes int
	steps           event.Step
	compared        uint64 // times that both engines were in the same state
}

func replayFile(path string, use *engine, console io.Writer, stride event.Step) (s replayed, err error) {
	f, size, err := openRecording(path)
	if err != nil {
		return s, err
	}
	defer f.Close()
	in, err := replay.NewReader(bufio.NewReaderSize(f, 1<<20))
	if err != nil {
		return s, err
	}
	m, memory, err := use.recorded(in.Description(), in.Snapshot())
	if err != nil {
		return s, err
	}
	defer memory.Close()
	if stride == 0 {
		return s, s.replay(in, m, m.LastOutput(), console)
	}
	again, err := replay.NewReader(io.NewSectionReader(f, 0, size))
	if err != nil {
		return s, err
	}
	oracle, err := firstMachine(again.Description(), again.Snapshot(), func(size uint64) ([]byte, error) { return make([]byte, size), nil })
	if err != nil {
		return s, err
	}
	if err := process.Compute(oracle); err != nil {
		return s, err
	}
	both := &replay.Lockstep{Machine: m, Oracle: oracle, Stride: stride}
	err = s.replay(in, both, m.LastOutput(), console)
	if s.compared = both.Compared; both.Err() != nil {
		err = both.Err()
	}
	return s, err
}

// openRecording opens a file and returns its size.
func openRecording(path string) (*os.File, int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, fmt.Errorf("%w; make one with tandem run --record", host.Why(err))
	}
	st, err := f.Stat()
	if err == nil && st.IsDir() {
		err = errors.New("this is a directory; make a recording with tandem run --record")
	}
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, st.Size(), nil
}

// recorded makes the machine that the head of a recording describes.
func (e *engine) recorded(description []byte, snapshot *replay.Snapshot) (*machine.Machine, *ram.RAM, error) {
	var memory *ram.RAM
	m, err := firstMachine(description, snapshot, func(size uint64) (b []byte, err error) {
		if memory, err = ram.New(size); err != nil {
			return nil, err
		}
		return memory.Bytes(), nil
	})
	if err == nil {
		err = e.use(m, memory)
	}
	if err != nil {
		if memory != nil {
			memory.Close()
		}
		return nil, nil, err
	}
	return m, memory, nil
}

// firstMachine restores a recording's snapshot, or without one powers on the machine that it describes.
func firstMachine(description []byte, snapshot *replay.Snapshot, newRAM func(uint64) ([]byte, error)) (*machine.Machine, error) {
	if snapshot != nil {
		return process.RestoreRecorded(snapshot, newRAM)
	}
	cfg, err := undescribe(description, maxDescribed)
	if err != nil {
		return nil, err
	}
	memory, err := newRAM(cfg.RAM)
	if err != nil {
		return nil, err
	}
	return machine.New(cfg, memory)
}

// replay runs a recording from its first entry to its last.
func (s *replayed) replay(in *replay.Reader, m replay.Machine, last event.OutputID, console io.Writer) error {
	var seq event.Seq
	if snapshot := in.Snapshot(); snapshot != nil {
		seq = snapshot.Seq
	}
	first := m.Step()
	r := replay.NewReplayer(m, seq, last)
	r.Applied = func(e event.Entry) {
		s.entries++
		if e.Input.Kind() == event.KindHash {
			s.hashes++
		}
	}
	for {
		e, err := in.Next()
		if errors.Is(err, io.EOF) {
			s.steps = m.Step() - first
			return nil
		}
		if err != nil {
			return err
		}
		if err := r.Feed(e); err != nil {
			return err
		}
		if _, err := r.Advance(^event.Step(0)); err != nil {
			return err
		}
		for _, o := range r.Outputs() {
			if p, ok := o.Body.(event.ConsoleOut); ok && p.Device != event.Agent {
				console.Write(p.Data)
			}
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

// A guest with unflushed files is shut down first. Its power is cut only with a yes.
func TestStopLosesNoFiles(t *testing.T) {
	errDeaf := errors.New("the guest has no driver")
	for name, c := range map[string]struct {
		runs, obeys, yes bool
		refusals         int // of the request to shut down
		want, refused    string
	}{
		"off already":    {want: "off"},
		"it obeys":       {runs: true, obeys: true, want: "asked off"},
		"it still boots": {runs: true, obeys: true, refusals: 2, want: "asked off"},
		"it ignores it":  {runs: true, want: "asked", refused: "has not shut down within 1ms; its files. Add --yes"},
		"it can't hear":  {runs: true, refusals: 1000, refused: "no driver; its files. Add --yes"},
		"with a yes":     {runs: true, yes: true, want: "cut"},
	} {
		var did []string
		g := guestStop{gate{yes: c.yes}, time.Millisecond}
		if c.obeys {
			g.timeout = time.Hour
		}
		command := &cobra.Command{}
		command.SetIn(strings.NewReader(""))
		err := g.stop(t.Context(), command, guestSwitches{
			shutDown: func() error {
				if c.refusals--; c.refusals >= 0 {
					return errDeaf
				}
				did, c.runs = append(did, "asked"), !c.obeys
				return nil
			},
			powerOff: func() error {
				if c.runs {
					return client.AskForConfirmation("its files")
				}
				did = append(did, "off")
				return nil
			},
			cutPower: func() error { did = append(did, "cut"); return nil },
		})
		if got := strings.Join(did, " "); got != c.want || (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%s: it did %q, and ended with %v", name, got, err)
		}
	}
}

// A daemon of a release that does not know a loss names none, so its silence is no proof.
func TestOlderDaemonProvesNoSafety(t *testing.T) {
	for answer, refused := range map[string]bool{`{"lost":[]}`: true, `{"lost":[],"release":12}`: false} {
		run := t.TempDir()
		l, err := net.Listen("unix", filepath.Join(run, client.Socket))
		if err != nil {
			t.Fatal(err)
		}
		var changes atomic.Int32
		daemon := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet && !strings.Contains(r.URL.Path, client.DryRunPath) {
				changes.Add(1)
			}
			fmt.Fprint(w, answer)
		})}}
		daemon.Start()
		for _, c := range []*cobra.Command{stopCommand(), deleteCommand()} {
			c.SetArgs([]string{"db", "--no-wait", "--run", run})
			c.SetIn(strings.NewReader(""))
			c.SilenceErrors, c.SilenceUsage = true, true
			if err := c.Execute(); isUsage(err) != refused || (changes.Swap(0) == 0) != refused {
				t.Errorf("%s, after the answer %s: %v", c.Name(), answer, err)
			}
		}
		daemon.Close()
	}
}

// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// guest is an agent that answers at once, unless a command has a special answer. The empty one is silence.
type guest struct {
	*Client

	mu      sync.Mutex
	special map[string]string
	frozen  bool
	asked   []string
	told    []string
	kinds   []Kind
}

func newGuest(t *testing.T, frozen bool, special map[string]string) *guest {
	g := &guest{special: special, frozen: frozen}
	g.Client = New(g.answer, func(kind Kind, text string) {
		g.locked(func() { g.told, g.kinds = append(g.told, text), append(g.kinds, kind) })
	})
	t.Cleanup(func() { _ = g.Close() })
	g.Connect(1)
	synctest.Wait()
	return g
}

func (g *guest) locked(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
}

func (g *guest) answer() {
	g.mu.Lock()
	defer g.mu.Unlock()
	var q struct {
		Execute   string
		Arguments struct{ ID int64 }
	}
	_ = json.Unmarshal(bytes.TrimLeft(g.Read(), "\xff"), &q)
	g.asked = append(g.asked, q.Execute)
	answer := `{"error": {"desc": "disabled"}}` + "\n"
	switch q.Execute {
	case "guest-sync-delimited": // after what was meant for another primary
		answer = fmt.Sprintf("{\"return\": 7}\n{\"ret\xff{\"return\": %d}\n", q.Arguments.ID)
	case "guest-fsfreeze-status":
		answer = fmt.Sprintf("{\"return\": %q}\n", map[bool]string{false: "thawed", true: "frozen"}[g.frozen])
	case "guest-fsfreeze-freeze", "guest-fsfreeze-thaw":
		g.frozen, answer = q.Execute == "guest-fsfreeze-freeze", "{\"return\": 2}\n"
	}
	if s, ok := g.special[q.Execute]; ok {
		answer = s
	}
	g.Write([]byte(answer))
}

func (g *guest) isFrozen() (frozen bool) {
	synctest.Wait()
	g.locked(func() { frozen = g.frozen })
	return frozen
}

// However a freeze goes, the work is done and the guest ends up thawed.
func TestNothingStaysFrozen(t *testing.T) {
	for name, special := range map[string]map[string]string{
		"it works":    nil,
		"no answer":   {"guest-fsfreeze-freeze": ""},
		"an error":    {"guest-fsfreeze-freeze": `{"error": {"desc": "one is busy"}}` + "\n"},
		"garbage":     {"guest-fsfreeze-freeze": "\x00{[\n"},
		"a long line": {"guest-fsfreeze-freeze": strings.Repeat(" ", 2*maxAnswer) + "{\"return\": 1}\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, worked := newGuest(t, true, special), false
			if g.isFrozen() {
				t.Errorf("%s: a guest that was found frozen stays so", name)
			}
			g.WhileFrozen(func() { worked = g.isFrozen() })
			if time.Sleep(2 * retryTime); !worked || g.isFrozen() || g.Info() == nil {
				t.Errorf("%s: worked while frozen: %v; asked %v", name, worked, g.asked)
			}
			if said := g.told[1]; strings.Contains(said, "without freezing") != (special != nil) {
				t.Errorf("%s: the operator is told %q", name, said)
			}
		})
	}
}

// A freeze hook that has failed is called again to thaw, and one that fails to thaw is reported.
func TestFailedHooks(t *testing.T) {
	const failed, blocked = `{"error": {"class": "GenericError", "desc": "hook"}}` + "\n", `{"error": {"class": "CommandNotFound"}}` + "\n"
	for _, c := range []struct {
		freeze, thaw string
		want         []Kind
	}{
		{failed, "{\"return\": 0}\n", []Kind{Note}},
		{"", "{\"return\": 0}\n", []Kind{Note}},
		{"{\"return\": 1}\n", failed, []Kind{Note, Failure}},
		{blocked, blocked, []Kind{Note}},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGuest(t, false, map[string]string{"guest-fsfreeze-freeze": c.freeze, "guest-fsfreeze-thaw": c.thaw, "guest-fsfreeze-status": "{\"return\": \"thawed\"}\n"})
			g.WhileFrozen(func() {})
			time.Sleep(2 * frozenLimit)
			g.locked(func() {
				if !slices.Contains(g.asked, "guest-fsfreeze-thaw") || !slices.Equal(g.kinds, c.want) {
					t.Errorf("%q, %q: asked %v, and told %q", c.freeze, c.thaw, g.asked, g.told)
				}
			})
		})
	}
}

// A guest whose agent hangs is reported once, and counts as frozen until the agent has thawed it.
func TestHungAgent(t *testing.T) {
	for _, hangsAt := range []string{"guest-fsfreeze-freeze", "guest-fsfreeze-thaw"} {
		synctest.Test(t, func(t *testing.T) {
			g := newGuest(t, false, nil)
			g.locked(func() { g.special = map[string]string{hangsAt: "", "guest-sync-delimited": ""} })
			g.WhileFrozen(func() {})
			if time.Sleep(time.Hour); !g.Frozen() {
				t.Errorf("%s: the guest does not count as frozen", hangsAt)
			}
			g.locked(func() { g.special = nil })
			time.Sleep(2 * synchronizeTime)
			if g.isFrozen() || g.Frozen() || !slices.Equal(g.kinds, []Kind{Note, StillFrozen, Note}) {
				t.Errorf("%s: the guest still counts as frozen: %v; told %q", hangsAt, g.Frozen(), g.told)
			}
		})
	}
}

// A program that has the port and never answers delays nothing.
func TestSilentPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, worked, began := newGuest(t, false, map[string]string{"guest-sync-delimited": ""}), false, time.Now()
		g.WhileFrozen(func() { worked = true })
		if err := g.Shutdown(); !errors.Is(err, ErrAbsent) || !worked || time.Since(began) > 0 || len(g.told) > 0 {
			t.Errorf("shutdown: %v; worked %v, after %v; told %q", err, worked, time.Since(began), g.told)
		}
	})
}

// Only a shutdown that the agent has taken makes the power button unnecessary.
func TestShutdown(t *testing.T) {
	for _, c := range []struct {
		special map[string]string
		taken   bool
	}{
		{map[string]string{"guest-shutdown": ""}, true},
		{nil, false},
		{map[string]string{"guest-ping": "", "guest-shutdown": ""}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := newGuest(t, false, c.special).Shutdown(); (err == nil) != c.taken {
				t.Errorf("%v: %v", c.special, err)
			}
		})
	}
}

func TestClockIsSetOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuest(t, false, nil)
		g.SetClock()
		for session := range uint64(3) {
			g.Connect(2 + session)
			time.Sleep(2 * retryTime)
		}
		g.Connect(0)
		synctest.Wait()
		if n := len(slices.DeleteFunc(g.asked, func(s string) bool { return s != "guest-set-time" })); n != 1 || g.Info() != nil {
			t.Errorf("it was set %d times, and a closed port has the information %v", n, g.Info())
		}
	})
}

// Whatever the agent says, what is kept of it is small and can be printed.
func FuzzAnswers(f *testing.F) {
	f.Add(`{"host-name": "\u001b[2J\u202e` + strings.Repeat("x", 9000) + `", "pretty-name": "a\nb"}`)
	f.Add(`[` + strings.Repeat(`{"mountpoint": "/\t", "total-bytes": 9, "ip-addresses": [{"ip-address": "10.0.0.1", "prefix": 8}]},`, 3000) + `{"used-bytes": -1}]`)
	f.Add(`[null, 1]`)
	f.Fuzz(func(t *testing.T, value string) {
		synctest.Test(t, func(t *testing.T) {
			answer, special := `{"return": `+value+"}\n", map[string]string{}
			for _, command := range []string{"guest-get-host-name", "guest-get-osinfo", "guest-network-get-interfaces", "guest-get-fsinfo"} {
				special[command] = answer
			}
			text := fmt.Sprint(newGuest(t, false, special).Info())
			if len(text) > 30<<10 || strings.ContainsAny(text, "\x1b\n\t\u202e") {
				t.Errorf("%d bytes: %.200q", len(text), text)
			}
		})
	})
}

// An agent without hwclock sets the clock and still reports a failure, so the guest's date decides.
func TestClockIsChecked(t *testing.T) {
	for behind, notes := range map[time.Duration]int{0: 0, time.Hour: 1} {
		synctest.Test(t, func(t *testing.T) {
			g := newGuest(t, false, map[string]string{"guest-get-time": fmt.Sprintf("{\"return\": %d}\n", time.Now().Add(-behind).UnixNano())})
			g.SetClock()
			g.Connect(2)
			time.Sleep(2 * retryTime)
			g.locked(func() {
				if len(g.told) != notes {
					t.Errorf("a clock that is %v behind: told %q", behind, g.told)
				}
			})
		})
	}
}

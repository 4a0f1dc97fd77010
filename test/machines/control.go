// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/host/control"
)

// serveControl opens a copy's control socket.
func (r *Replica) serveControl() {
	c, mux := r.Machine.cluster, http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		var text []byte
		c.locked(func() { text, _ = json.Marshal(r.status()) })
		_, _ = w.Write(text) // the daemon notices a missing answer
	})
	mux.HandleFunc("POST /{command}", func(w http.ResponseWriter, req *http.Request) {
		var do func()
		c.locked(func() { do = r.order(control.Command(req.PathValue("command")), req.URL.Query()) })
		if do == nil {
			http.Error(w, `{"error": "that is not possible now", "code": "refused"}`, http.StatusConflict)
			return
		}
		w.Header().Set("Content-Length", "0")
		w.WriteHeader(http.StatusAccepted)
		time.AfterFunc(time.Microsecond, func() { // after the answer, because the order may end the process
			c.locked(func() {
				if do = r.order(control.Command(req.PathValue("command")), req.URL.Query()); do != nil {
					c.world.Ordered(r, control.Command(req.PathValue("command")))
					do()
				}
			})
		})
	})
	l, _ := endpoint{r.Machine, r.life}.Listen("unix", r.flag("control")) // it has only just started
	go func() { _ = http.Serve(l, mux) }()
}

func (r *Replica) status() control.Status {
	s := control.Status{Role: "backup", State: r.State, Epoch: r.epoch, PowerOns: r.Guest.PowerOns, Memory: uint64(r.Spec.Memory)}
	s.Timers = r.timers
	wasBusy := func(r *Replica) bool { return time.Since(r.Machine.Stalled) < 10*time.Second }
	if peers := r.peers(); len(peers) > 0 && slices.ContainsFunc(append(peers, r), wasBusy) {
		s.Timers.Lateness = Tick
	}
	s.Rehearsal = &control.Rehearsal{Disk: &control.Attempt{Passed: true}, Arbiter: &control.Attempt{Passed: true, Age: time.Since(r.proven).Seconds()}}
	if r.Primary {
		s.Role = "primary"
	}
	for _, f := range r.followers {
		s.Backups = append(s.Backups, control.Follower{Owner: f.Token, State: f.state})
	}
	r.Machine.cluster.world.Describe(r, &s)
	return s
}

// order returns what a command does, or nil if it is refused.
func (r *Replica) order(command control.Command, q url.Values) func() {
	if !r.Serves() {
		return nil
	}
	var chosen *follower
	if at := slices.IndexFunc(r.followers, func(f *follower) bool { return cmp.Or(q.Get("to"), q.Get("backup"), f.Token) == f.Token }); at >= 0 {
		chosen = r.followers[at]
	}
	switch protected := chosen != nil && chosen.state == control.Protected; {
	case command == control.CmdPowerOff, command == control.CmdShutdown:
		return r.PowerOff
	case command == "timers":
		return func() {
			r.timers.Timeout, _ = time.ParseDuration(q.Get("timeout"))
			r.timers.MaxLag, _ = time.ParseDuration(q.Get("max-lag"))
		}
	case command == control.CmdReset:
		return r.Reboot
	case command == control.CmdLinkUp, command == control.CmdLinkDown:
		return func() { r.Guest.LinkDown = command == control.CmdLinkDown; r.Share() }
	case command == control.CmdDetach && chosen != nil && r.reaches(chosen):
		return func() {
			chosen.end(control.Result{End: control.EndHalted, Cause: string(ft.LetGo)})
			r.drop(chosen, ft.LetGo)
		}
	case command == control.CmdSwitch && protected:
		return func() { r.handing = chosen }
	case command == control.CmdYield && protected, command == control.CmdTestFailover && protected:
		return r.Kill
	}
	return nil
}

// Reboot resets a primary's guest.
func (r *Replica) Reboot() {
	r.Guest.PowerOns++
	r.Share()
}

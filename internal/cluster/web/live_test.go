// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
)

// link is the way from the browser to the fake. It can hold answers back for as long as a test wants, so no verdict depends on a delay.
type link struct {
	mu       sync.Mutex
	held     *regexp.Regexp // the paths whose answers wait
	restored chan struct{}
}

func (l *link) hold(paths string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held, l.restored = regexp.MustCompile(paths), make(chan struct{})
}

func (l *link) restore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held != nil {
		l.held = nil
		close(l.restored)
	}
}

func (l *link) pass(r *http.Request) {
	l.mu.Lock()
	held, restored := l.held, l.restored
	l.mu.Unlock()
	if held != nil && held.MatchString(r.URL.Path) {
		<-restored
	}
}

func (l *link) through(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l.pass(r)
		if r.URL.Path == "/v1/stream" {
			w = heldWriter{w, func() { l.pass(r) }}
		}
		next.ServeHTTP(w, r)
	})
}

// heldWriter holds back the messages of a stream that is open already.
type heldWriter struct {
	http.ResponseWriter
	pass func()
}

func (w heldWriter) Write(b []byte) (int, error) {
	w.pass()
	return w.ResponseWriter.Write(b)
}

func (w heldWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// staysStill changes a VM while the mouse button is down. No click is lost, and a selection, the focus and a scroll position stay.
func staysStill(t *testing.T, b *browser) {
	f := newFake(t)
	f.vms[0]["archive"] = client.ArchiveStatus{Name: "offsite", Saved: f.began}
	web := f.vms[0]
	b.logInAsAdmin(f)
	b.Click("#vm-web")
	b.Click("#tab-archive")
	b.Shows("#archive-line", "disk writes, up to")
	change := func(epoch int) {
		next := maps.Clone(web)
		next["epoch"], next["conditions"] = epoch, condition.List("web", slices.Repeat([]condition.Finding{{Kind: condition.CopyStarting, Summary: "this line moves the buttons"}}, epoch%2*2))
		f.publish("vm", next)
		// If the page is going to draw the change now, it has done so before a timer that starts afterwards.
		b.Until(fmt.Sprintf("import('/store.js').then(({ state }) => state.vms.get('web').epoch == %d && new Promise((done) => setTimeout(done, 0, true)))", epoch))
	}
	for epoch := 10; epoch < 16; epoch++ {
		target := []string{"#do-move", "#archive-choose", "#rewind-as"}[epoch%3]
		b.Hold(target)
		if change(epoch); !b.Release() {
			t.Fatalf("the click on %s was lost", target)
		}
		if target != "#rewind-as" { // which lacks a moment
			b.Click("#ask-no")
		}
		b.Shows(".head", fmt.Sprint("epoch ", epoch))
	}

	b.Size(400, 860, "light")
	b.Click(".address")
	b.Eval("window.strip = document.querySelector('#archive .scroll'); strip.scrollLeft = 90")
	change(30)
	b.Shows(".head", "epoch 30")
	b.Until("String(getSelection()) == '10.77.0.2' && strip.isConnected && strip.scrollLeft == 90")
	b.Eval("window.kept = document.querySelector('#do-reset'); kept.focus()")
	change(31)
	b.Shows(".head", "epoch 31")
	b.Until("document.activeElement == kept")
}

// slowLink says that a page is loading until its data have come, and never that a VM may have been deleted.
func slowLink(t *testing.T, b *browser) {
	f := newFake(t)
	b.logInAsAdmin(f)
	for page, loaded := range map[string]string{"#/": "VMs protected", "#/vm/web": "All is well", "#/report": "Failures spared", "#/audit": "delete db"} {
		f.link.hold("^/v1/(vms|report|audit)")
		b.Ask("Page.navigate", object{"url": "about:blank"}, nil)
		b.Ask("Page.navigate", object{"url": f.srv.URL + "/" + page}, nil)
		b.Until("!!document.querySelector('main h1')")
		if text := fmt.Sprint(b.Eval("document.querySelector('main').innerText")); !regexp.MustCompile("Loading").MatchString(text) || regexp.MustCompile("deleted|No VMs|0 of").MatchString(text) {
			t.Errorf("%s shows %q", page, text)
		}
		f.link.restore()
		b.Shows("main", loaded)
	}
}

// The page shows one banner and no verdict when the server falls silent, and when it closes its connections.
// The page comes back by itself with what has happened meanwhile, or asks for a login if the token has expired.
func TestLostServer(t *testing.T) {
	tier.Long(t) // the page takes ten seconds to give a silent server up
	const noVerdict = "/connection to host1 is lost/.test(document.querySelector('#banner').innerText) && " +
		"!/hosts up|VMs protected|All is well|[●▲◐]/.test(document.querySelector('main').innerText)"
	b, f := newBrowser(t), newFake(t)
	b.logInAsAdmin(f)
	f.link.hold(".")
	b.Until(noVerdict)
	b.Shot("lost-overview")
	web := maps.Clone(f.vms[0])
	web["epoch"] = 44
	f.publish("vm", web)
	f.link.restore()
	b.Until("!document.querySelector('#banner').innerText && /● protected.*epoch 44/s.test(document.querySelector('[data-vm=web]').innerText)")

	b.Click("#vm-web")
	b.Shows("#verdict", "All is well")
	f.link.hold(".")
	f.srv.CloseClientConnections()
	b.Until(noVerdict)
	b.Shot("lost-vm")
	f.mu.Lock()
	for id, token := range f.known {
		token.Expires = f.began
		f.known[id] = token
	}
	f.mu.Unlock()
	f.link.restore()
	b.Until("!!document.querySelector('#token') && !document.querySelector('#banner').innerText")
}

// twoWindows deletes a snapshot and a VM in one window, and they leave the other one. A question does not outlast its page or its VM.
func twoWindows(t *testing.T, b *browser) {
	f := newFake(t)
	b.logInAsAdmin(f)
	b.Click("#vm-db")
	b.Shows("h1", "db")
	b.Eval("location.hash = '#/vm/web'")
	b.Shows("h1", "web")
	b.Click("#do-delete")
	b.Shows("dialog", "Delete web")
	b.Eval("history.back()")
	b.Until("document.querySelector('h1').textContent == 'db' && !document.querySelector('dialog')")
	b.Eval("location.hash = '#/vm/web/snapshots'")
	b.Until("document.querySelectorAll('.snapshot').length == 2")
	first := b.Session

	b.OpenWindow()
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/#/vm/web/snapshots"}, nil)
	b.Click("[id=delete-1]")
	b.Submit()
	b.Shows("#toasts", "snapshot 1 was deleted")
	f.mu.Lock()
	f.snapshots = f.snapshots[1:]
	f.mu.Unlock()
	f.record("web", client.Event{Time: time.Now(), Kind: "asked", Text: "delete the snapshot 1"})
	second := b.Session
	b.Session = first
	b.Until("document.querySelectorAll('.snapshot').length == 1 && !document.querySelector('[id=delete-1]')")
	b.Click("#do-stop")

	b.Session = second
	b.Click("#do-delete")
	b.Submit()
	f.remove("web")
	b.Click("#deleted-vms a")
	b.Shows(".snapshot", "the disk is full")
	b.Shot("deleted-vm")
	b.Ask("Page.navigate", object{"url": "about:blank"}, nil)
	b.Session = first
	b.Shows("main", "There is no VM with this name")
	b.Until("!document.querySelector('dialog, #do-stop, .tablist')")
	if want := []string{"DELETE /v1/vms/web/snapshots/1?force=yes ", "DELETE /v1/vms/web?force=yes "}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}

// smallScreens keeps a dialog's button and error in sight on a laptop, and tables within the width of a phone.
func smallScreens(t *testing.T, b *browser) {
	const inSight = `[...document.querySelectorAll(%q)].every((e) => { const r = e.getBoundingClientRect(); return r.height > 0 && r.right <= innerWidth && %s })`
	f := newFake(t)
	b.logInAsAdmin(f)
	b.Size(1280, 800, "light")
	b.Click("#create")
	b.Shows("#new-images", "^debiansmall$")
	b.Click("#new-images button:last-child")
	b.Choose("#new-name", "web")
	b.Eval("document.querySelector('dialog form').requestSubmit()")
	b.Shows("dialog [role=alert]", "a VM web already")
	b.Until("document.querySelector('#new-image').value == 'small' && " + fmt.Sprintf(inSight, "#ask-yes, dialog [role=alert]", "e.contains(document.elementFromPoint(r.x + 9, r.bottom - 3))"))
	b.Shot("create-laptop")
	b.Size(360, 740, "light")
	for page, last := range map[string]string{"audit": "delete db", "report": "lost all its copies"} {
		b.Eval("location.hash = '#/" + page + "'")
		b.Shows("main", last)
		b.Until(fmt.Sprintf(inSight, "td", "e.scrollWidth <= e.clientWidth") + " && innerWidth == 360")
		b.Shot(page + "-narrow")
	}
}

// packets shows a firewall's rules, the dropped packets by their reason and a private card, and changes the rules.
func packets(t *testing.T, b *browser) {
	f := newFake(t)
	f.vms[0]["spec"] = object{"cpus": 1, "memory": 1 << 30, "network": "route:private", "allow": []string{"tcp:443", "tcp:5432,from=shop"}}
	f.vms[0]["firewall"] = client.Firewall{Unknown: []string{"shop"}}
	f.vms[0]["dropped"] = []client.Dropped{{Reason: "firewall", Packets: 12, Explanation: "that no rule allows", Last: "<b>tcp</b> to port 22"}}
	b.logInAsAdmin(f)
	b.Click("#vm-web")
	b.Click("#do-firewall")
	b.Shows(".facts", "route:private.*tcp:443.*tcp:5432,from=shop.*from=shop admits nobody.*12 that no rule allows .the last was <b>tcp</b> to port 22")
	b.Until(`document.querySelector('#ask-allow').value == 'tcp:443\ntcp:5432,from=shop'`)
	b.Fill("allow", "tcp:22")
	b.Submit()
	if want := []string{`PATCH /v1/vms/web {"settings":{"allow":["tcp:22"]}}`}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}

// sentDialogs says that a request which is under way can't be cancelled, and offers that once its task has begun. An error goes with its page.
func sentDialogs(t *testing.T, b *browser) {
	f := newFake(t)
	b.logInAsAdmin(f)
	b.Eval("{ const plain = fetch; window.fetch = (path, o) => { if (o.method == 'POST') window.task ||= o.headers['Tandem-Task']; return plain(path, o) } }")
	b.Click("#create")
	b.Choose("#new-name", "web")
	b.Choose("#new-image", "small")
	f.link.hold("^/v1/vms$")
	b.Click("#ask-yes")
	b.Shows("#ask-sent", "cannot be cancelled")
	b.Until("document.querySelector('#ask-no').textContent == 'Close' && document.querySelector('#ask-cancel').hidden")
	id := fmt.Sprint(b.Eval("task"))
	f.publish("info", client.Info{Name: "host1", Tasks: []client.Task{{ID: id, State: client.TaskRunning, Text: "create web"}}})
	b.Click("#ask-cancel")
	b.Click("#ask-no")
	f.link.restore()
	b.Shows("#toasts", "a VM web already")
	b.Eval("location.hash = '#/vm/db'")
	b.Until("!document.querySelector('.toast')")
	if cancel := "POST /v1/tasks/" + id + "/cancel "; !slices.Contains(f.did(), cancel) {
		t.Errorf("asked for %q", f.did())
	}
}

// wording shows the daemon's times in the browser's zone, and no flag outside a command or a quotation.
func wording(t *testing.T, b *browser) {
	b.Ask("Emulation.setTimezoneOverride", object{"timezoneId": "Asia/Tokyo"}, nil)
	defer b.Ask("Emulation.setTimezoneOverride", object{"timezoneId": ""}, nil)
	b.logInAsAdmin(newFake(t))
	for said, want := range map[string]string{
		"--allow tcp:x: give --disk-size 2G":                           "“rule” tcp:x: give “disk size” 2G",
		"run tandem set db --backups 1, or add --start=false":          "run tandem set db --backups 1, or add “do not start”",
		"restore db as of 2026-03-01T20:00:07.100Z":                    "restore db as of 2026-03-02 05:00:07.100",
		`the check "pg_isready --quiet" fails`:                         `the check "pg_isready --quiet" fails`,
		"it begins at 2026-03-01 20:00:07.100 UTC, on the host a--b.c": "it begins at 2026-03-02 05:00:07.100, on the host a--b.c",
	} {
		if got := b.Eval(fmt.Sprintf("import('/wording.js').then((w) => w.parse(JSON.stringify({ error: %q })).error)", said)); got != want {
			t.Errorf("%q became %q", said, got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/web/webtest"
	"tandem/test/lab"
)

// visit is a browser in the world of a lab.
type visit struct {
	*webtest.Browser
	l *lab.Lab
}

func newVisit(l *lab.Lab) visit {
	command := func(name string, args ...string) *exec.Cmd { return l.InWorld(append([]string{name}, args...)...) }
	v := visit{webtest.New(l.T, command, func(_, address string) (net.Conn, error) { return l.Dial(address) }), l}
	v.Size(1180, 900, "light")
	return v
}

// logIn opens a server's dashboard with a new token.
func (v visit) logIn(server, name, role string) {
	v.T.Helper()
	token := regexp.MustCompile(`tandem-api\S+`).FindString(v.l.Ask(server, "cluster", "token", "create", "--name", name, "--role", role))
	v.Ask("Page.navigate", map[string]any{"url": "https://" + v.l.Address(server) + ":7380/"}, nil)
	v.Until("!!document.querySelector('#token, #logout')")
	if v.Eval("!!document.querySelector('#logout')") == true {
		v.Click("#logout")
	}
	v.Choose("#token", token)
	v.Click("#login")
	v.Shows(".who", name+" ."+role)
}

func (v visit) open(page string) { v.Eval(fmt.Sprintf("location.hash = %q", page)) }

func (v visit) enabled(selector string) bool {
	v.Until(fmt.Sprintf("!!document.querySelector(%q)", selector))
	return v.Eval(fmt.Sprintf("document.querySelector(%q).disabled", selector)) == false
}

// echoes types a sum into the console until the guest answers it. Keys are lost while there is no connection.
func (v visit) echoes(n int) {
	v.T.Helper()
	v.l.Until("the console answers", time.Minute, func() bool {
		v.Eval(fmt.Sprintf("typed.value = 'echo sum=$((%d+1))\\n'; typed.dispatchEvent(new Event('input'))", n))
		time.Sleep(500 * time.Millisecond)
		return v.Eval(fmt.Sprintf("document.querySelector('.terminal').innerText.includes('sum=%d')", n+1)) == true
	})
}

// draws presses a key on the screen until the picture changes.
func (v visit) draws() {
	v.T.Helper()
	v.Until("document.querySelector('.display').dataset.state == 'connected'")
	v.Eval("window.picture = display.toDataURL()")
	v.l.Until("the screen shows a key", time.Minute, func() bool {
		v.Eval("for (const type of ['keydown', 'keyup']) display.dispatchEvent(new KeyboardEvent(type, { code: 'KeyA' }))")
		time.Sleep(500 * time.Millisecond)
		return v.Eval("display.toDataURL() != picture") == true
	})
}

// A console and a screen on the backup's server go on through a power cut of the primary's, and so does the command's console.
// When the page's own server loses its power, they say so, and come back with it.
func TestDashboardThroughPowerCut(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewTwoServers(t, "none")
	l.Create("db", lab.Must(lab.SmallRedis()), "--disk", "replicated", "--host", "a")
	l.Serve(lab.Typewriter(t))
	l.GiveBIOS("a")
	l.Ask("a", "create", "pc", "--firmware", "bios", "--memory", "64M", "--ft", "--start", "--timeout", "1s", "--host", "a", "--disk", "nbd://"+lab.WorldAddress+"/web")
	command := l.Login("b", "db")
	l.Protected("db")
	l.Protected("pc")
	v := newVisit(l)
	v.logIn("b", "olga", "operate")
	v.open("#/vm/db")
	v.Click("#do-console")
	v.echoes(10)
	console, page := v.Session, v.Eval("location.origin")
	v.OpenWindow()
	v.Ask("Page.navigate", map[string]any{"url": fmt.Sprint(page, "/#/vm/pc")}, nil)
	v.Click("#do-screen")
	time.Sleep(2 * time.Second) // the firmware draws too
	v.draws()

	l.PowerOff("a")
	command.Expect("reconnecting to the VM")
	v.draws()
	v.Session = console
	v.echoes(20)
	command.Succeeds("true")

	l.PowerOn("a")
	l.Protected("db")
	l.PowerOff("b")
	v.Until("/does not answer/.test(document.querySelector('.console').dataset.state)")
	l.PowerOn("b")
	v.echoes(30)
}

// watchStart collects the conditions that a new VM has until it is protected.
func watchStart(l *lab.Lab, vm string) (conditions func() client.Conditions) {
	ctx, cancel := context.WithCancel(l.T.Context())
	var seen client.Conditions
	var reading sync.WaitGroup
	reading.Go(func() { // it ends with the cancellation
		_ = client.NewClient(l.Path("a", "run")).Stream(ctx, func(kind string, data []byte) error {
			if v := (client.VMInfo{}); kind == "vm" && json.Unmarshal(data, &v) == nil && v.Name == vm {
				seen = append(seen, v.Conditions...)
			}
			return nil
		})
	})
	return func() client.Conditions { l.Protected(vm); cancel(); reading.Wait(); return seen }
}

// The jobs of an administrator, an operator and a viewer, in a browser whose zone and clock are not the servers'.
func TestDashboardJobs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	l.AddArchive(l.Path("vault"))
	v, image := newVisit(l), lab.AgentGuest(t)
	v.Ask("Emulation.setTimezoneOverride", map[string]any{"timezoneId": "Asia/Tokyo"}, nil)
	v.Ask("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": "{ const now = Date.now; Date.now = () => now() + 10000 }"}, nil)
	v.logIn("a", "alice", "admin")
	v.createVMs(image)
	v.changeSettings()
	v.putFileBack()

	v.logIn("b", "victor", "view")
	v.Shows("#zone", "Asia/Tokyo")
	v.Shows("[data-vm=db] .figures", "%.*MiB")
	v.Shows("#cluster-verdict", "db: .*archive|db: .*check")
	if v.open("#/vm/db"); v.enabled("#do-stop") || v.enabled("#do-console") || v.Eval("!!document.querySelector('#audit')") == true {
		t.Error("a viewer is offered more than looking")
	}
	v.logIn("b", "olga", "operate")
	if v.open("#/vm/db"); v.enabled("#do-delete") {
		t.Error("an operator is offered to delete")
	}
	v.Click("#do-size")
	v.Fill("memory", "320")
	v.Submit()
	v.Click("#verdict [id^='mute-check-failing']")
	v.Fill("reason", "known")
	v.Submit()

	v.logIn("a", "anna", "admin")
	v.Click("#audit")
	v.Shows("#audit-entries", "olga.*mute check-failing:db:.*reason=known.*olga.*set db .*memory=335544320.*alice.*allow:.tcp:6379")
	v.deleteVM()
}

func (v visit) createVMs(image string) {
	create := func(name string) {
		v.open("#/")
		v.Click("#create")
		for field, value := range map[string]string{"name": name, "image": image, "memory": "256", "link": "route"} {
			v.Choose("#new-"+field, value)
		}
		v.Choose("#new-route", lab.LANGuest)
		v.Click("#ask-yes")
	}
	conditions := watchStart(v.l, "db")
	create("db")
	for _, c := range conditions() {
		if c.Kind != "archive-key" && (c.Remedy != "" || strings.Contains(c.Text(), "powered off")) {
			v.T.Errorf("a VM that starts has the condition %s: %s. %s", c.Kind, c.Text(), c.Remedy)
		}
	}
	if tasks := v.l.Ask("b", "task", "list"); !strings.Contains(tasks, "page-") {
		v.T.Errorf("the dialog could not have cancelled its task:\n%s", tasks)
	}
	create("twin")
	v.Shows("dialog [role=alert]", "the VM db has")
	v.Click("#ask-no")
}

func (v visit) changeSettings() {
	v.open("#/vm/db")
	v.Click("#do-move")
	v.Shows("#ask-role", "^primary$")
	v.Click("#ask-no")

	v.Click("#do-firewall")
	v.l.Ask("b", "set", "db", "--allow", "tcp:22")
	v.Shows(".facts", "tcp:22")
	v.Fill("allow", "tcp:6379")
	v.Click("#ask-yes")
	v.Shows("dialog [role=alert]", "db was changed after")
	v.Click("#ask-no")
	v.Click("#do-firewall")
	v.Fill("allow", "tcp:6379,to=x")
	v.Click("#ask-yes")
	v.Shows("dialog [role=alert]", "^(?!.*--).*only from= may follow")
	v.Fill("allow", "tcp:6379")
	v.Submit()
	v.Shows(".facts", "tcp:6379")

	v.l.Console("a", "db").Succeeds("mkdir -p /srv/www && busybox httpd -p 80 -h /srv/www || (while :; do printf 'HTTP/1.0 500 No\\r\\n\\r\\n' | nc -l -p 80; done >/dev/null &)")
	v.Click("#do-service")
	v.Fill("checks", "http:80/health")
	v.Submit()
	v.Shows("#verdict", "check http.* fails")
	v.Until("/check.*failed/.test(guest_answers.textContent) && !/ignored|does not answer/.test(document.querySelector('main').innerText)")
}

func (v visit) putFileBack() {
	v.l.Ask("a", "set", "db", "--archive", "offsite")
	v.l.AwaitPutBack("db")
	v.l.Count("a", "db", "mkdir /srv/share; echo 1 | tee /srv/share/ledger; sync")
	time.Sleep(time.Second)
	good := time.Now().In(time.FixedZone("Tokyo", 9*3600)).Format("2006-01-02T15:04:05")
	time.Sleep(time.Second)
	v.l.Count("a", "db", "echo 2 | tee /srv/share/ledger; sync")
	v.l.Archived("w", "db", time.Now())
	v.Ask("Page.reload", nil, nil)
	v.Click("#tab-archive")
	v.Until("!!document.querySelector('#archive-file')")
	v.Choose("#archive-time", good)
	v.Click("#archive-file")
	v.Choose("#files-path", filepath.Join("/srv", "share"))
	v.Eval("document.querySelector('#files-path').dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter' }))")
	v.Shows("#files", "ledger")
	v.Click("#files tbody .put-back")
	v.Submit()
	v.Shows("#put-back", "Put back 1 path")
	if has := v.l.Count("a", "db", "cat /srv/share/ledger"); has != 1 {
		v.T.Errorf("the file holds %d", has)
	}
}

func (v visit) deleteVM() {
	v.open("#/vm/db")
	v.Click("#do-delete")
	v.Submit()
	v.Shows("#unused-disks", "db.*replicated:")
	v.Click("#unused-disks button")
	v.Submit()
	v.l.Until("the disk is gone", time.Minute, func() bool { return len(v.l.Disks("w")) == 0 })
	v.Until("document.querySelector('#unused-disks').hidden")
}

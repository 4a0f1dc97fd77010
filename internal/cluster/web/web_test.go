// SPDX-License-Identifier: Apache-2.0

package web

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tandem/client"
)

// Pages are served with a policy that forbids scripts in them and other hosts, and are
// not sent again unless they have changed.
func TestPages(t *testing.T) {
	srv := httptest.NewServer(Handler())
	defer srv.Close()
	get := func(method, path, tag string) (*http.Response, string) {
		req, _ := http.NewRequest(method, srv.URL+path, nil)
		if tag != "" {
			req.Header.Set("If-None-Match", tag)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, _ := io.ReadAll(resp.Body)
		return resp, string(b)
	}
	for path, kind := range map[string]string{"/": "text/html", "/style.css": "text/css", "/main.js": "text/javascript", "/icon.svg": "image/svg+xml"} {
		resp, body := get("GET", path, "")
		if resp.StatusCode != 200 || !strings.HasPrefix(resp.Header.Get("Content-Type"), kind) || body == "" {
			t.Errorf("%s: %d %s", path, resp.StatusCode, resp.Header)
		}
		if p := resp.Header.Get("Content-Security-Policy"); !strings.Contains(p, "default-src 'none'") || strings.Contains(p, "unsafe") {
			t.Errorf("%s: policy %q", path, p)
		}
		if again, _ := get("GET", path, resp.Header.Get("ETag")); again.StatusCode != http.StatusNotModified {
			t.Errorf("%s again: %d", path, again.StatusCode)
		}
	}
	for _, bad := range []string{"/static/main.js", "/../web.go", "/nothing", "/static"} {
		if resp, _ := get("GET", bad, ""); resp.StatusCode != 404 {
			t.Errorf("%s: %d", bad, resp.StatusCode)
		}
	}
	if resp, _ := get("POST", "/", ""); resp.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", resp.StatusCode)
	}
}

// Our files name no other host, make no markup of strings and have a licence.
func TestFiles(t *testing.T) {
	other := regexp.MustCompile(`https?://[a-z0-9.]+`)
	fs.WalkDir(files, "static", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := files.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, url := range other.FindAllString(string(b), -1) {
			if url != "http://www.w3.org" { // a name, not an address
				t.Errorf("%s names %s", name, url)
			}
		}
		for _, bad := range []string{"innerHTML", "outerHTML", "insertAdjacent", "document.write", "eval(", "new Function"} {
			if strings.Contains(string(b), bad) {
				t.Errorf("%s has %s", name, bad)
			}
		}
		if !strings.Contains(string(b), "SPDX-License-Identifier: Apache-2.0") {
			t.Errorf("%s has no licence", name)
		}
		return nil
	})
}

// In a browser the dashboard does what people do there, and its terminal what programs
// on a Linux console ask of one.
func TestBrowser(t *testing.T) {
	b := newBrowser(t)
	for _, part := range []struct {
		name string
		run  func(*testing.T, *browser)
	}{{"dashboard", dashboard}, {"admin", admin}, {"health", health}, {"replicated", replicated}, {"screen", screen}, {"display", display}, {"hardware", hardware}, {"archive", archived}, {"backups", backups},
		{"answers", answers}, {"conditions", conditions}, {"verifications", verifications}, {"crashes", crashes}, {"notifications", notifications}, {"limited", limited}, {"tasks", tasks}, {"first screen", firstScreen}, {"reports", reports}, {"audit", auditTrail},
		{"still", staysStill}, {"slow link", slowLink}, {"two windows", twoWindows}, {"small screens", smallScreens}, {"packets", packets}, {"sent dialogs", sentDialogs}, {"wording", wording}} {
		t.Run(part.name, func(t *testing.T) {
			b.T = t
			part.run(t, b)
			b.Ask("Page.navigate", object{"url": "about:blank"}, nil) // or it would hold its connections
		})
	}
}

// dashboard is what people do in a browser: a wrong token and a right one, the cluster, a VM with its
// copies, numbers and failovers, something that hurts and is asked for twice, the console,
// news that come by themselves, keys, and the way out. No policy is violated and nothing
// of a name becomes markup.
func dashboard(t *testing.T, b *browser) {
	f := newFake(t)
	b.Size(1180, 900, "light")
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/"}, nil)
	logIn := func(token string) {
		b.Until("document.readyState == 'complete' && !!document.querySelector('#token')")
		b.Eval(fmt.Sprintf("document.querySelector('#token').value = %q", token))
		b.Click("#login")
	}
	logIn("tandem-api.wrong.token")
	b.Until("/not known/.test(document.querySelector('[role=alert]').textContent)")
	b.Shot("login")
	logIn(f.tokens[client.Operate])

	b.Until("document.querySelectorAll('.vm').length == 5 && document.querySelectorAll('.host').length == 4")
	b.Until("/live/.test(document.querySelector('.link').textContent)")
	b.Until("document.querySelector('[data-vm=web] .pill').textContent == '● protected' && /%.*MiB.*MB.s.*Mbit.s.*lag .*ms/s.test(document.querySelector('[data-vm=web]').textContent)")
	b.Until("document.querySelector('[data-vm=web] .spark path').getAttribute('d').split('L').length > 30")
	b.Until("document.querySelector('.sums').innerText.replace(/\\s+/g, ' ').includes('1 of 3')")
	b.Until("[...document.querySelectorAll('.vm h3')].some(e => e.textContent == '<b>old</b>') && !document.querySelector('main b b')")
	if cookie := b.Eval("document.cookie"); cookie != "" {
		t.Errorf("scripts can read %v", cookie)
	}
	b.Shot("overview-light")
	b.Key("/")
	for _, c := range "host1" {
		b.Key(string(c))
	}
	b.Until("document.activeElement.id == 'filter' && document.querySelectorAll('.vm').length == 2")
	b.Eval("document.activeElement.value = ''; document.activeElement.dispatchEvent(new Event('input')); document.activeElement.blur()")

	b.Eval("location.hash = '#/vm/web'")
	b.Until("/host2/.test(document.querySelector('.copy.primary').textContent) && /host3.*protected/.test(document.querySelector('.copy.backup').textContent)")
	b.Until("document.querySelectorAll('.plot .line').length >= 8 && document.querySelectorAll('.plot line.mark').length >= 4")
	b.Until("/went live in epoch 2, with a pause of 18\\.0 ms/.test(document.querySelector('.incidents')?.textContent) && document.querySelectorAll('rect.reign').length == 3")
	b.Until("/^\\d+ %$/.test(document.querySelector('.plot.cpu .value').textContent) && /read .* · written/.test(document.querySelector('.plot.disk .value').textContent)")
	b.Until("document.querySelectorAll('.snapshot').length == 2 && /the disk is full/.test(document.querySelector('.snapshot').textContent) && document.querySelector('[id=delete-1]').disabled")
	for i, parts := range []int{1: 1, 4: 2} { // days without the VM are a gap
		if parts == 0 {
			continue
		}
		b.Click(fmt.Sprintf("#range-%d", i))
		b.Until(fmt.Sprintf("document.querySelectorAll('.plot.cpu .line').length == %d && /protected for 99.90 %% of its running time, .* answered for 100 %%/.test(document.querySelector('.figures-of').textContent)", parts))
		b.Shot(fmt.Sprintf("range-%d", i))
	}
	b.Click("#range-0")
	b.Click("#do-console")
	b.Until("/riscv64 riscv64/.test(document.querySelector('.terminal').textContent) && document.activeElement.id == 'typed'")
	for _, k := range []string{"l", "s", "Enter"} {
		b.Key(k)
	}
	b.Until("/# ls/.test(document.querySelector('.terminal').textContent)")
	b.Shot("vm-light")
	b.Size(1180, 900, "dark")
	b.Shot("vm-dark")
	b.Size(400, 860, "dark")
	b.Until("document.documentElement.scrollWidth <= 400")
	b.Shot("vm-400")
	b.Size(1180, 900, "light")
	b.Click("#console-close")

	b.Click("#do-ft")
	b.Until("document.activeElement.id == 'ask-no'")
	b.Shot("ask")
	b.Click("#ask-no")
	b.Until("!document.querySelector('dialog')")
	if f.did() != nil {
		t.Errorf("done without a yes: %q", f.did())
	}
	b.Click("#do-ft")
	b.Click("#ask-yes")
	b.Until("document.querySelector('.head .pill').textContent.includes('disabled') && document.querySelector('#do-ft').textContent == 'Enable FT'")
	b.Click("#do-move")
	b.Choose("#ask-to", "host3")
	b.Click("#ask-yes")
	b.Until("/web will not be protected until/.test(document.querySelector('dialog')?.textContent)")
	b.Click("#ask-yes")
	b.Until("/is moving to host3/.test(document.querySelector('#toasts').textContent)")
	b.Click("#do-shutdown")
	b.Click("#ask-yes")
	b.Until("/web was asked to shut down/.test(document.querySelector('#toasts').textContent)")
	want := append(disks(b), `PATCH /v1/nodes/host1 {"evacuation":"evacuate"}`)
	b.Key("g")
	b.Click("#evacuate-host1")
	b.Click("#ask-yes")
	b.Until("/host1 is being evacuated/.test(document.querySelector('#toasts').textContent)")
	want = append([]string{`PATCH /v1/vms/web {"ft":false}`, `POST /v1/vms/web/move {"role":"primary","to":"host3"}`, `POST /v1/vms/web/shutdown `}, want...)
	if !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
	f.mu.Lock()
	if f.typed != "ls\r" {
		t.Errorf("typed %q", f.typed)
	}
	f.mu.Unlock()
	f.remove("batch")
	b.Until("document.querySelectorAll('.vm').length == 4")
	b.Size(1180, 900, "dark")
	b.Shot("overview-dark")
	b.Size(400, 860, "light")
	b.Until("document.documentElement.scrollWidth <= 400")
	b.Shot("overview-400")
	b.Click("#logout")
	logIn(f.tokens[client.View])
	b.Until("document.querySelectorAll('.vm').length >= 4 && document.querySelector('#evacuate-host1').disabled")

	f.mu.Lock()
	clear(f.known)
	f.mu.Unlock()
	f.hub.Publish("event", object{"vm": "web"}) // whoever reads is looked at soon; a request finds out at once
	b.Until("!!document.querySelector('#token')")
	for _, line := range b.Said() {
		if !strings.Contains(line, "status of 401") && !strings.HasPrefix(line, "verbose") { // Chromium tells of each answer, and gives advice
			t.Errorf("the page's console: %s", line)
		}
	}
}

// admin is what takes more than an operator: a VM is made, though its first name is taken; it
// goes back to a snapshot, is cloned from it, and gets others by schedule; a snapshot, a VM and
// a host that is down are removed, the host only if somebody vouches for that.
func admin(t *testing.T, b *browser) {
	f := newFake(t)
	f.nodes[2]["state"], f.nodes[2]["standing"], f.nodes[2]["gone"] = "down", "down", true
	b.Size(1180, 900, "light")
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/"}, nil)
	b.Until("document.readyState == 'complete' && !!document.querySelector('#token')")
	b.Eval(fmt.Sprintf("document.querySelector('#token').value = %q", f.tokens[client.Admin]))
	b.Click("#login")
	b.Until("document.querySelectorAll('.vm').length == 5")
	b.Click("#create")
	fill := func(values ...string) {
		for i := 0; i < len(values); i += 2 {
			b.Eval(fmt.Sprintf("document.querySelector('#new-%s').value = %q", values[i], values[i+1]))
		}
	}
	b.Choose("#new-storage", "shared")
	b.Choose("#new-link", "switch")
	fill("name", "web", "image", "debian", "disk", "/dev/sda")
	b.Click("#ask-yes")
	b.Until("document.querySelector('#new-disk').matches(':invalid')")
	fill("disk", "nbd://10.0.0.9/shop", "size", "8", "port", "5432")
	b.Click("#ask-yes")
	b.Until("/a VM web already/.test(document.querySelector('dialog [role=alert]').textContent)")
	b.Shot("create")
	fill("name", "shop")
	b.Click("#ask-yes")
	b.Until("location.hash == '#/vm/shop'")
	b.Eval("location.hash = '#/vm/web'")
	b.Click("[id=back-1]") // which pulls the plug, and says so
	b.Until("/since the snapshot is lost/.test(document.querySelector('dialog').textContent)")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	b.Click("[id=clone-1]")
	fill("name", "trial")
	b.Click("#ask-yes")
	b.Until("location.hash == '#/vm/trial'")
	b.Eval("location.hash = '#/vm/web'")
	b.Click("#schedule")
	b.Eval("document.querySelector('#ask-every').value = 4")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	b.Click("#do-size")
	b.Eval("document.querySelector('#ask-cpus').value = 4")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	b.Click("#do-service")
	b.Eval("document.querySelector('#ask-port').value = ''")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	b.Click("[id=delete-1]")
	b.Click("#ask-yes")
	b.Until("/snapshot 1 was deleted/.test(document.querySelector('#toasts').textContent)")
	b.Click("#do-delete")
	b.Click("#ask-yes")
	b.Until("location.hash == '#/'")
	b.Click("#remove-host3")
	b.Click("#ask-yes")
	b.Until("document.querySelector('#ask-off').matches(':invalid')")
	b.Click("#ask-off")
	b.Click("#ask-yes")
	b.Until("/host3 was removed/.test(document.querySelector('#toasts').textContent)")
	spec := `"image":"debian","cpus":1,"memory":1073741824,"disks":["nbd://10.0.0.9/shop","empty","empty"],"disk_sizes":[8589934592],"network":"switch:10.0.0.9:7077","service_port":5432}}`
	if want := []string{`POST /v1/vms {"name":"web","ft":true,"start":true,"spec":{` + spec, `POST /v1/vms {"name":"shop","ft":true,"start":true,"spec":{` + spec,
		`POST /v1/vms/web/snapshots/1/restore?force=yes {"stop":true,"start":true}`, `POST /v1/vms/web/clone {"name":"trial","start":true,"snapshot":"1"}`,
		`PUT /v1/vms/web/schedule {"every_seconds":14400,"keep":7}`, `PATCH /v1/vms/web {"cpus":4,"memory":1073741824}`, `PATCH /v1/vms/web {"service_port":0}`,
		`DELETE /v1/vms/web/snapshots/1?force=yes `, `DELETE /v1/vms/web?force=yes `, `PATCH /v1/nodes/host3 {"dead":true}`, `DELETE /v1/nodes/host3 `}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}

// disks does to a VM's drives and memory what can be done there, and returns what that
// asks for. What is not an address or a fitting size is not sent.
func disks(b *browser) []string {
	answer := func(button, field, wrong, right string) {
		b.Click(button)
		if field == "#ask-disk" {
			b.Choose("#ask-storage", "shared")
		}
		for _, value := range []string{wrong, right} {
			b.Until("!!document.querySelector('" + field + "')")
			b.Eval(fmt.Sprintf("document.querySelector(%q).value = %q", field, value))
			if value == wrong {
				b.Click("#ask-yes")
				b.Until(fmt.Sprintf("document.querySelector(%q).matches(':invalid')", field))
			}
		}
		b.Shot("ask" + strings.ReplaceAll(button, "#", "-"))
		b.Click("#ask-yes")
		b.Until("!document.querySelector('dialog')")
	}
	answer("#attach-1", "#ask-disk", "/dev/sda", "nbd://10.0.0.9/data")
	answer("#resize-0", "#ask-size", "2", "8")
	answer("#do-memory", "#ask-size", "4096", "512")
	starve(b)
	answer("#move-0", "#ask-disk", "", "nbd://10.0.0.8:10809/web")
	b.Until("/10.0.0.8.*43 %/.test(document.querySelector('.disks').textContent) && !document.querySelector('#move-0')")
	for _, scheme := range []string{"light", "dark"} {
		b.Size(1180, 900, scheme)
		b.Shot("disks-" + scheme)
		b.Size(400, 860, scheme)
		b.Until("document.documentElement.scrollWidth <= 400")
		b.Shot("disks-400-" + scheme)
	}
	b.Size(1180, 900, "light")
	b.Click("#stay")
	b.Until("/stays where it is: it was told to stay/.test(document.querySelector('#toasts').textContent) && !!document.querySelector('#move-0')")
	b.Click("#detach-0")
	b.Until("document.activeElement.id == 'ask-no'")
	b.Click("#ask-yes")
	b.Until("/disk 0 of web is detached/.test(document.querySelector('#toasts').textContent)")
	return []string{`POST /v1/vms/web/attach {"disk":"nbd://10.0.0.9/data","slot":1}`, `POST /v1/vms/web/resize {"slot":0,"bytes":8589934592}`,
		`POST /v1/vms/web/memory {"bytes":536870912}`, `POST /v1/vms/web/memory {"bytes":67108864,"force":true}`, `POST /v1/vms/web/disk-move {"slot":0,"disk":"nbd://10.0.0.8:10809/web"}`,
		`DELETE /v1/vms/web/disk-move `, `POST /v1/vms/web/detach {"slot":0}`}
}

// screen sends what programs do, and looks at the lines that are seen then, with what the
// terminal answers.
func screen(t *testing.T, b *browser) {
	srv := httptest.NewServer(Handler())
	defer srv.Close()
	b.Ask("Page.navigate", object{"url": srv.URL + "/"}, nil)
	b.Until("document.readyState == 'complete'")
	lines := func(from, to int) string {
		var s string
		for i := from; i <= to; i++ {
			s += fmt.Sprintf("%d\r\n", i)
		}
		return s
	}
	for _, c := range []struct{ in, want string }{
		{"hello\r\nworld", "hello|world"},
		{"abc\bX\r\n\tY", "abX|        Y"},
		{"abcdef\x1b[3D\x1b[K", "abc"},
		{"abcdef\r\x1b[2P", "cdef"},
		{"abcdef\r\x1b[2@", "  abcdef"},
		{"abc\x1b[1;31mred\x1b[0m \x1b[38;5;1mx\x1b[38;2;1;2;3my", "abcred xy"},
		{"one\r\ntwo\r\nthree\x1b[2;1H\x1b[L", "one||two|three"},
		{"one\r\ntwo\r\nthree\x1b[1;1H\x1b[M", "two|three"},
		{"one\r\ntwo\x1b[2J\x1b[HX", "X"},
		{"a\x1b7bcd\x1b8X", "aXcd"},
		{"shell\x1b[?1049h\x1b[Heditor\x1b[?1049l!", "shell!"},
		{"\x1b]0;C:\\x\x07a\x1b]0;title\x1b\\b", "ab"},
		{"\x1b(Ba\x1b[?2004hb\x1b[>cc", "abc"},
		{"x\x1b[6n\x1b[c", "x>\x1b[1;2R\x1b[?1;2c"},
		{strings.Repeat("w", 81), strings.Repeat("w", 80) + "|w"},
		{strings.Repeat("w", 80) + "\r\nx", strings.Repeat("w", 80) + "|x"},
		{"\x1b[2;4r\x1b[4;1Ha\nb\n\x1b[r", "|a| b"},
		{"\xc3\xa9\xe2\x82\xac\xff\x00.", "é€\ufffd."},
		{"\x1b[999;999Hq\x1b[99999999999999999999C\x1b[;;;;;m", strings.Repeat("|", 23) + strings.Repeat(" ", 79) + "q"},
		{lines(1, 30), "1|2|3|4|5|6|7|8|9|10|11|12|13|14|15|16|17|18|19|20|21|22|23|24|25|26|27|28|29|30"},
	} {
		got := b.Eval(fmt.Sprintf(`import("/screen.js").then(({Screen}) => {
			const e = document.createElement("div"), said = [];
			const s = new Screen(e, (t) => said.push(t));
			s.write(Uint8Array.from(%s, (c) => c.charCodeAt(0)));
			s.draw();
			return [...e.children].flatMap((p) => [...p.children]).map((l) => l.textContent.replace(/\u200b/, "").trimEnd()).join("|").replace(/\|+$/, "") + (said.length ? ">" + said.join("") : "");
		})`, latin(c.in)))
		if got != c.want {
			t.Errorf("%q:\n got %q\nwant %q", c.in, got, c.want)
		}
	}
}

// latin is a string of JavaScript whose characters are the bytes of s.
func latin(s string) string {
	out := make([]rune, len(s))
	for i := range len(s) {
		out[i] = rune(s[i])
	}
	b, _ := json.Marshal(string(out))
	return string(b)
}

// did is what was asked for.
func (f *fake) did() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.asked
}

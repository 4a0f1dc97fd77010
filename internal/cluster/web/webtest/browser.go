// SPDX-License-Identifier: Apache-2.0

// Package webtest drives the dashboard in a real browser.
package webtest

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"tandem/internal/base/tooltest"
)

// Browser is one page of a Chromium without a window, asked over its DevTools protocol.
type Browser struct {
	T       *testing.T
	conn    *websocket.Conn
	Session string // of the window that the methods act on
	at      object // of the mouse

	mu      sync.Mutex
	next    int
	waiting map[int]chan reply
	log     []string // what the console of the page says: violations of the policy too
}

type object = map[string]any

type reply struct {
	Result json.RawMessage
	Error  *struct{ Message string }
}

// patience bounds each wait; what is waited for comes at once on an idle machine.
const patience = 3 * time.Minute

// New starts a browser with command, and reaches it with dial. So it can run in a network namespace.
func New(t *testing.T, command func(string, ...string) *exec.Cmd, dial func(network, address string) (net.Conn, error)) *Browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		tooltest.Missing(t, "chromium is not installed: make tools")
	}
	dir := t.TempDir()
	cmd := command(path, "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--disable-extensions", "--mute-audio", "--ignore-certificate-errors", "--lang=en",
		"--user-data-dir="+filepath.Join(dir, "user"), "--remote-debugging-port=0", "--remote-debugging-address=127.0.0.1", "about:blank")
	out, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	url := make(chan string, 1)
	var read sync.WaitGroup
	read.Go(func() {
		for in := bufio.NewScanner(out); in.Scan(); {
			if u, ok := strings.CutPrefix(in.Text(), "DevTools listening on "); ok {
				url <- u
			}
		}
	})
	t.Cleanup(func() { cmd.Process.Kill(); read.Wait(); cmd.Wait() })
	b := &Browser{T: t, waiting: map[int]chan reply{}}
	select {
	case u := <-url:
		if b.conn, _, err = (&websocket.Dialer{NetDial: dial}).Dial(u, nil); err != nil {
			t.Fatal(err)
		}
	case <-time.After(patience):
		t.Fatal("chromium does not say where it listens")
	}
	t.Cleanup(func() { b.conn.Close() })
	go b.read()
	b.OpenWindow()
	return b
}

// OpenWindow opens another window, which the browser's methods then act on. It shares the cookies of the others.
func (b *Browser) OpenWindow() {
	var target struct{ TargetID, SessionID string }
	b.Session = ""
	b.Ask("Target.createTarget", object{"url": "about:blank", "newWindow": true}, &target)
	b.Ask("Target.attachToTarget", object{"targetId": target.TargetID, "flatten": true}, &target)
	b.Session = target.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		b.Ask(domain+".enable", nil, nil)
	}
}

func (b *Browser) read() {
	for {
		var m struct {
			ID     int
			Method string
			Params struct {
				Entry            struct{ Text, Level, URL string }
				ExceptionDetails struct{ Exception struct{ Description string } }
			}
			reply
		}
		if b.conn.ReadJSON(&m) != nil {
			return
		}
		b.mu.Lock()
		switch {
		case m.Method == "Log.entryAdded":
			b.log = append(b.log, m.Params.Entry.Level+": "+m.Params.Entry.Text+" "+m.Params.Entry.URL)
		case m.Method == "Runtime.exceptionThrown":
			b.log = append(b.log, "exception: "+m.Params.ExceptionDetails.Exception.Description)
		case b.waiting[m.ID] != nil:
			b.waiting[m.ID] <- m.reply
			delete(b.waiting, m.ID)
		}
		b.mu.Unlock()
	}
}

func (b *Browser) try(method string, params, result any) error {
	b.mu.Lock()
	b.next++
	got := make(chan reply, 1)
	b.waiting[b.next] = got
	q := object{"id": b.next, "method": method}
	if params != nil {
		q["params"] = params
	}
	if b.Session != "" {
		q["sessionId"] = b.Session
	}
	err := b.conn.WriteJSON(q)
	b.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case r := <-got:
		if r.Error != nil {
			return errors.New(r.Error.Message)
		}
		if result == nil {
			return nil
		}
		return json.Unmarshal(r.Result, result)
	case <-time.After(patience):
		return fmt.Errorf("chromium does not answer %s", method)
	}
}

// Ask sends a command of the protocol.
func (b *Browser) Ask(method string, params, result any) {
	b.T.Helper()
	if err := b.try(method, params, result); err != nil {
		b.T.Fatalf("%s: %v", method, err)
	}
}

// Eval evaluates an expression in the page.
func (b *Browser) Eval(expression string) any {
	b.T.Helper()
	var r struct {
		Result           struct{ Value any }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	b.Ask("Runtime.evaluate", object{"expression": expression, "returnByValue": true, "awaitPromise": true}, &r)
	if r.ExceptionDetails != nil {
		return r.ExceptionDetails.Exception.Description
	}
	return r.Result.Value
}

// Until waits until an expression is true.
func (b *Browser) Until(expression string) {
	b.T.Helper()
	for end := time.Now().Add(patience); b.Eval(expression) != true; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			b.T.Fatalf("never: %s\nit says %v\nthe page: %v\nits console: %q", expression, b.Eval(expression), b.Eval("document.body.innerText"), b.Said())
		}
	}
}

// Said is what the page's console says.
func (b *Browser) Said() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.log)
}

// Click clicks on an element with the mouse, after it has opened the element's tab.
func (b *Browser) Click(selector string) {
	b.T.Helper()
	b.Until(fmt.Sprintf("!!document.querySelector(%q) && !document.querySelector(%[1]q).disabled", selector))
	if tab, hidden := b.Eval(fmt.Sprintf("document.querySelector(%q).closest('.panel[hidden]')?.getAttribute('aria-labelledby')", selector)).(string); hidden {
		b.Click("#" + tab)
	}
	for end := time.Now().Add(patience); time.Now().Before(end); {
		if b.Hold(selector); b.Release() { // or else a toast has come between
			return
		}
	}
	b.T.Fatalf("%s gets no click", selector)
}

// Hold presses the mouse button on an element, as soon as nothing covers that.
func (b *Browser) Hold(selector string) {
	b.T.Helper()
	for end := time.Now().Add(patience); !b.press(selector); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			b.T.Fatalf("the mouse does not reach %s\nthe page: %v\nits console: %q", selector, b.Eval("document.body.innerText"), b.Said())
		}
	}
}

// press is one try of hold. It gives up if the element is covered, or moves away before the mouse arrives.
func (b *Browser) press(selector string) bool {
	b.T.Helper()
	at, found := b.Eval(fmt.Sprintf(`(() => {
		const e = document.querySelector(%q), toast = document.querySelector('.toast');
		e.scrollIntoView({ block: 'center' });
		const box = e.getClientRects()[0], at = [box.x + box.width / 2, box.y + box.height / 2], top = document.elementFromPoint(...at);
		if (top.closest('.toast')) toast.remove();
		window.mouse = {};
		for (const type of ['pointerdown', 'click']) addEventListener(type, (event) => (mouse[type] = e.contains(event.target)), { capture: true, once: true });
		return e.contains(top) && at;
	})()`, selector)).([]any)
	if !found {
		return false
	}
	b.at = object{"x": at[0], "y": at[1]}
	b.Mouse("mouseMoved", 0)
	b.Mouse("mousePressed", 1)
	if b.Eval("mouse.pointerdown") == true {
		return true
	}
	b.at = object{"x": 1, "y": 1}
	b.Mouse("mouseReleased", 0)
	return false
}

// Release lets the button go, and reports whether the element of hold has got a click.
func (b *Browser) Release() bool {
	b.T.Helper()
	b.Mouse("mouseReleased", 0)
	return b.Eval("mouse.click") == true
}

// Mouse sends an event at the place of the last press.
func (b *Browser) Mouse(event string, buttons int) {
	b.T.Helper()
	q := object{"type": event, "x": b.at["x"], "y": b.at["y"], "buttons": buttons}
	if event != "mouseMoved" {
		q["button"], q["clickCount"] = "left", 1
	}
	b.Ask("Input.dispatchMouseEvent", q, nil)
}

// Key presses a key, which makes text if it is a character.
func (b *Browser) Key(key string) {
	b.T.Helper()
	down := object{"type": "keyDown", "key": key, "windowsVirtualKeyCode": 0}
	if len(key) == 1 {
		down["text"] = key
	}
	if key == "Enter" {
		down["text"], down["windowsVirtualKeyCode"] = "\r", 13
	}
	b.Ask("Input.dispatchKeyEvent", down, nil)
	b.Ask("Input.dispatchKeyEvent", object{"type": "keyUp", "key": key}, nil)
}

// Size sets the page's width and its scheme of colours.
func (b *Browser) Size(width, height int, scheme string) {
	b.Ask("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}, nil)
	b.Ask("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// Shot keeps a picture of the whole page in $TANDEM_SHOTS, for people who look.
func (b *Browser) Shot(name string) {
	b.T.Helper()
	dir := os.Getenv("TANDEM_SHOTS")
	if dir == "" {
		return
	}
	var r struct{ Data string }
	b.Ask("Page.captureScreenshot", object{"captureBeyondViewport": true, "format": "png", "optimizeForSpeed": true}, &r)
	png, err := base64.StdEncoding.DecodeString(r.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644)
	}
	if err != nil {
		b.T.Error(err)
	}
}

// Choose picks an option of a menu.
func (b *Browser) Choose(selector, value string) {
	b.T.Helper()
	b.Until(fmt.Sprintf("!!document.querySelector(%q)", selector))
	b.Eval(fmt.Sprintf("{ const e = document.querySelector(%q); e.value = %q; e.dispatchEvent(new Event('change')) }", selector, value))
}

// Shows waits until the text of an element matches a regular expression.
func (b *Browser) Shows(selector, pattern string) {
	b.T.Helper()
	b.Until(fmt.Sprintf("new RegExp(%q, 's').test(document.querySelector(%q)?.textContent)", pattern, selector))
}

// Fill sets the fields of a dialog, given as pairs of a name and a value.
func (b *Browser) Fill(pairs ...string) {
	b.T.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		b.Choose("#ask-"+pair[0], pair[1])
	}
}

// Submit confirms a dialog, and waits until it has closed.
func (b *Browser) Submit() {
	b.T.Helper()
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
}

// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/machine/event"
	"tandem/internal/services/viewer/viewertest"
)

// screen connects a page with the guest that is the primary now.
func (f *fake) screen(w http.ResponseWriter, r *http.Request) {
	if s, err := api.Socket(w, r); err == nil {
		f.mu.Lock()
		g := f.guest
		f.mu.Unlock()
		g.Serve(s)
	}
}

// display uses the screen of a VM with firmware: it sees the pixels, types, clicks, presses
// Ctrl-Alt-Del, and follows a failover. Other VMs have no screen.
func display(t *testing.T, b *browser) {
	down, up := viewertest.Down, viewertest.Up
	f := newFake(t)
	first, second := viewertest.New(t, viewertest.Pattern(640, 480, 1)), viewertest.New(t, viewertest.Pattern(800, 600, 2))
	f.mu.Lock()
	f.guest = first
	f.mu.Unlock()
	f.visitWithFirmware(b, client.Operate, "db")
	b.Click("#tab-console")
	b.Until("!!document.querySelector('#do-console') && document.querySelector('#do-screen').offsetParent == null")
	b.Eval("location.hash = '#/vm/web/console'")
	b.Until("!!document.querySelector('#do-screen').offsetParent")
	b.Key("s")
	const pixel = "document.querySelector('#display').getContext('2d').getImageData(200, 100, 1, 1).data.join()"
	b.Until(pixel + " == '200,100,1,255' && document.activeElement.id == 'display'")
	first.Show(viewertest.Pattern(640, 480, 9))
	b.Until(pixel + " == '200,100,9,255'")
	b.Shot("display")

	key := func(kind, code string) { b.Ask("Input.dispatchKeyEvent", object{"type": kind, "code": code}, nil) }
	for code, want := range map[string]uint16{"KeyG": 0x22, "Tab": 0x0f, "ShiftRight": 0x36, "ScrollLock": 0x46, "NumpadDecimal": 0x53, "Delete": 0xe053} {
		key("keyDown", code)
		key("keyUp", code)
		first.Expect(t, down(want), up(want))
	}
	at := b.Eval("(r => [r.left + r.width / 4, r.top + r.height * 3 / 4])(document.querySelector('#display').getBoundingClientRect())").([]any)
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		b.Ask("Input.dispatchMouseEvent", object{"type": kind, "x": at[0], "y": at[1], "button": "right", "clickCount": 1}, nil)
	}
	click := first.Take(t, 2)
	if p := click[0].(event.Pointer); (p.X+512)>>10 != 16 || (p.Y+512)>>10 != 48 || p.Buttons != event.ButtonRight || click[1].(event.Pointer).Buttons != 0 {
		t.Errorf("the click is %v", click)
	}
	b.Click("#display-cad")
	first.Expect(t, down(0x1d), down(0x38), down(0xe053), up(0xe053), up(0x38), up(0x1d))

	f.mu.Lock()
	f.guest = second
	f.mu.Unlock()
	first.Kill()
	b.Until(pixel + " == '200,100,2,255' && document.querySelector('#display').width == 800")
	key("keyDown", "KeyA")
	b.Click("#display-close")
	second.Expect(t, down(0x1e), up(0x1e))
}

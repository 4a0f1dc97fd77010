// SPDX-License-Identifier: Apache-2.0

package vnc

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"image/color"
	"image/png"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/base/tooltest"
	"tandem/internal/machine/event"
	"tandem/internal/services/viewer"
	"tandem/internal/services/viewer/viewertest"
	"tandem/internal/services/vnc/vnctest"
)

var down, up, pattern = viewertest.Down, viewertest.Up, viewertest.Pattern

// start runs a server on loopback until the test ends, and returns its address.
func start(t *testing.T, s *Server) *net.TCPAddr {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- s.Serve(t.Context(), ln) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return ln.Addr().(*net.TCPAddr)
}

func dial(t *testing.T, s *Server) net.Conn {
	conn, err := net.DialTCP("tcp", nil, start(t, s))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// Each version of the protocol has its own handshake, with and without a password.
func TestHandshakes(t *testing.T) {
	for _, c := range []struct{ version, password, offer, result string }{
		{"003", "", "00000001", ""}, {"005", "secret", "00000002", "00000000"}, {"889", "", "00000001", ""},
		{"007", "", "0101", ""}, {"007", "secret", "0102", "00000000"},
		{"008", "", "0101", "00000000"}, {"008", "secret", "0102", "00000000"},
	} {
		v := vnctest.New(t, dial(t, &Server{Name: "web", Password: c.password, Dial: viewertest.New(t, pattern(80, 70, 0)).Dial}))
		v.Bytes(12)
		v.Send([]byte("RFB 003." + c.version + "\n"))
		offer := v.Bytes(len(c.offer) / 2)
		if len(offer) == 2 {
			v.Send(offer[1])
		}
		if c.password != "" {
			v.Send(response(c.password, [16]byte(v.Bytes(16))))
		}
		result := v.Bytes(len(c.result) / 2)
		if name := v.Init(); hex.EncodeToString(offer) != c.offer || hex.EncodeToString(result) != c.result || name != "web" || v.Width != 80 || v.Height != 70 {
			t.Errorf("%+v: offer %x, result %x, %q of %dx%d", c, offer, result, name, v.Width, v.Height)
		}
	}
}

// A client with a wrong password, or one that chooses to give none, never reaches the VM.
func TestPassword(t *testing.T) {
	t.Parallel()
	for security, want := range map[uint8]string{securityNone: "was not offered", securityPassword: "the password is wrong"} {
		conn := dial(t, &Server{Password: "secret", Dial: func(context.Context) (net.Conn, error) {
			t.Error("the VM was dialed")
			return nil, io.EOF
		}})
		v := vnctest.New(t, conn)
		v.Bytes(12)
		v.Send([]byte("RFB 003.008\n"), security)
		v.Bytes(2)
		if security == securityPassword {
			v.Send(response("secreT", [16]byte(v.Bytes(16))))
		}
		if rest, _ := io.ReadAll(conn); !bytes.HasPrefix(rest, []byte{0, 0, 0, 1}) || !strings.Contains(string(rest), want) {
			t.Errorf("security type %d: %q", security, rest)
		}
	}
}

// Pixels arrive in the format that the client has asked for.
func TestPixelFormats(t *testing.T) {
	v := vnctest.Connect(t, dial(t, &Server{Dial: viewertest.New(t, pattern(256, 130, 0x40)).Dial}))
	rgb565 := pixelFormat{Bits: 16, Depth: 16, TrueColor: 1, Max: [3]uint16{31, 63, 31}, Shift: [3]uint8{11, 5, 0}}
	bigEndian := func(f pixelFormat) pixelFormat { f.BigEndian = 1; return f }
	for _, c := range []struct {
		format pixelFormat
		want   string // red 0xff, green 0x80, blue 0x40
	}{
		{nativeFormat, "4080ff00"}, {bigEndian(nativeFormat), "00ff8040"}, {rgb565, "08fc"}, {bigEndian(rgb565), "fc08"},
		{pixelFormat{Bits: 8, Depth: 6, TrueColor: 1, Max: [3]uint16{3, 3, 3}, Shift: [3]uint8{4, 2, 0}}, "39"},
		{pixelFormat{Bits: 8, Depth: 8}, "67"},
	} {
		v.Send(uint32(setPixelFormat), c.format)
		v.PixelSize = int(c.format.Bits / 8)
		if v.Update(false); hex.EncodeToString(v.Pixel(0xff, 0x80)) != c.want {
			t.Errorf("%+v: %x, want %s", c.format, v.Pixel(0xff, 0x80), c.want)
		}
	}
	if got := hex.EncodeToString(v.Colors[6*0x67:][:6]); got != "ffff92485555" {
		t.Errorf("the color map has %s", got)
	}
}

// A client follows a change of size if it can, and otherwise sees the top left of the screen.
func TestResize(t *testing.T) {
	g := viewertest.New(t, pattern(100, 100, 1))
	s := &Server{Dial: g.Dial}
	follows, fixed := vnctest.Connect(t, dial(t, s), desktopSize, extendedKeys), vnctest.Connect(t, dial(t, s))
	if follows.Update(false); !slices.Contains(follows.Encodings, extendedKeys) {
		t.Errorf("extended key events were not accepted: %v", follows.Encodings)
	}
	fixed.Update(false)
	next := pattern(150, 80, 2)
	g.Show(next)
	follows.Update(true)
	if follows.Update(true); !bytes.Equal(follows.Pix, next.Pix) {
		t.Errorf("after the change the client has %dx%d other pixels", follows.Width, follows.Height)
	}
	if fixed.Update(true); !bytes.Equal(fixed.Pixel(99, 79), []byte{2, 79, 99, 0}) || !bytes.Equal(fixed.Pixel(99, 80), make([]byte, 4)) {
		t.Errorf("a client of a fixed size has %v above %v", fixed.Pixel(99, 79), fixed.Pixel(99, 80))
	}
}

// Keysyms, physical keys and the pointer reach the guest, and nothing stays down when the client leaves.
func TestInput(t *testing.T) {
	g := viewertest.New(t, pattern(128, 128, 0))
	conn := dial(t, &Server{Dial: g.Dial})
	v := vnctest.Connect(t, conn)
	v.Type("a?é\n")
	g.Expect(t, down(0x1e), up(0x1e), down(leftShift), down(0x35), up(leftShift), up(0x35), down(0x1c), up(0x1c))
	v.Key(0xffe2, true) // on a German keyboard, / is Shift+7
	v.Type("/Z")
	g.Expect(t, down(rightShift), up(rightShift), down(0x35), down(rightShift), up(0x35), down(0x2c), up(0x2c))
	v.Send(uint8(cutText), [3]byte{}, uint32(2), []byte("hi"))
	v.Send(uint8(qemuMessage), uint8(0), uint16(1), uint32(0), uint32(0xc8))
	v.Send(uint8(pointerEvent), uint8(event.ButtonRight|wheelDown), uint16(64), uint16(9999))
	conn.Close()
	g.Expect(t, down(0xe048), event.Pointer{X: 33024, Y: 65535, Buttons: event.ButtonRight, Wheel: -1},
		up(0xe048), up(rightShift), event.Pointer{X: 33024, Y: 65535})
}

// A client's connection outlives the primary, and ends with a report when there is no other.
func TestFailover(t *testing.T) {
	var primary atomic.Pointer[viewertest.Guest]
	first, second := viewertest.New(t, pattern(100, 100, 1)), viewertest.New(t, pattern(100, 100, 2))
	primary.Store(first)
	reported := make(chan error, 1)
	find := viewer.Dial(func(ctx context.Context) (net.Conn, error) { return primary.Load().Dial(ctx) })
	v := vnctest.Connect(t, dial(t, &Server{Dial: find.Retrying(200 * time.Millisecond), Report: func(_ net.Addr, err error) { reported <- err }}))
	v.Update(false)
	v.Key(0xffe3, true)
	first.Expect(t, down(0x1d))
	primary.Store(second)
	first.Kill()
	if v.Update(true); v.Pixel(99, 99)[0] != 2 {
		t.Error("the client does not see the new primary's screen")
	}
	v.Type("c")
	second.Expect(t, down(0x1d), down(0x2e), up(0x2e))
	second.Kill()
	if err := <-reported; !strings.Contains(err.Error(), "the guest is dead") {
		t.Errorf("reported: %v", err)
	}
}

// The client of gtk-vnc, which prefers ZRLE, sees every pixel.
func TestStandardClient(t *testing.T) {
	if _, err := exec.LookPath("gvnccapture"); err != nil {
		tooltest.Missing(t, "gvnccapture is not installed: make tools")
	}
	want := pattern(201, 150, 7)
	addr, file := start(t, &Server{Dial: viewertest.New(t, want).Dial}), filepath.Join(t.TempDir(), "screen.png")
	out, err := exec.CommandContext(t.Context(), "gvnccapture", "--debug", fmt.Sprintf("127.0.0.1:%d", addr.Port-5900), file).CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("type=16")) {
		t.Fatalf("%v: %s", err, out)
	}
	b, _ := os.ReadFile(file)
	got, err := png.Decode(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	for i := range want.Width * want.Height {
		x, y, p := i%want.Width, i/want.Width, want.Pix[4*i:]
		if c := color.RGBAModel.Convert(got.At(x, y)); c != (color.RGBA{p[2], p[1], p[0], 0xff}) {
			t.Fatalf("pixel %d,%d is %v", x, y, c)
		}
	}
}

// No bytes from a client crash the server or keep it from returning.
func FuzzClient(f *testing.F) {
	hello := []byte("RFB 003.008\n\x01\x01")
	request := appendValues(nil, uint8(updateRequest), uint8(0), [4]uint16{60, 60, 0xffff, 0xffff})
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Add(appendValues(hello, uint8(setEncodings), uint8(0), uint16(2), zrleEncoding, desktopSize, request))
	f.Add(appendValues(slices.Clone(hello), uint32(setPixelFormat), pixelFormat{Bits: 32, BigEndian: 1}, request))
	f.Add(appendValues(slices.Clone(hello), uint32(setPixelFormat), pixelFormat{Bits: 8, TrueColor: 1, Shift: [3]uint8{200}}, request))
	f.Add(appendValues(slices.Clone(hello), uint8(qemuMessage), [3]byte{}, uint64(0x80), uint8(pointerEvent), [5]byte{255, 255, 255, 255, 255}, uint8(cutText), [3]byte{}, ^uint32(0)))
	f.Fuzz(func(t *testing.T, input []byte) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, near) }()
		go func() {
			_, _ = near.Write(input)
			time.Sleep(50 * time.Millisecond) // for an update in the format that was asked for
			near.Close()
		}()
		s := &Server{Dial: viewertest.New(t, pattern(70, 70, 0)).Dial}
		_ = s.serve(t.Context(), far)
	})
}

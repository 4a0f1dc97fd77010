// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bufio"
	"bytes"
	"image/png"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/internal/services/vnc/vnctest"
)

// Typewriter returns a directory with a disk, whose boot sector clears the screen and then prints
// ">" and every character that is typed.
func Typewriter(t *testing.T) string {
	return BootSectorDisk(t, []byte{
		0xb8, 0x03, 0x00, 0xcd, 0x10, // text mode
		0xb4, 0x01, 0xb9, 0x00, 0x20, 0xcd, 0x10, // no cursor
		0xb0, '>',
		0xb4, 0x0e, 0x31, 0xdb, 0xcd, 0x10, // print AL
		0xb4, 0x00, 0xcd, 0x16, // wait for a key
		0xeb, 0xf4, // back to printing
	})
}

// BootSectorDisk returns a directory with disk.raw, whose boot sector has the code.
func BootSectorDisk(t *testing.T, code []byte) string {
	t.Helper()
	disk := make([]byte, 1<<20)
	copy(disk, code)
	copy(disk[510:], []byte{0x55, 0xaa})
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "disk.raw"), disk, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// shape numbers the distinct characters of a text screen in the order of their appearance, and leaves
// out blanks: the shape of ">abab" is "01212".
func shape(v *vnctest.Client) string {
	var glyphs []string
	var out []byte
	width, height := v.Width/80, v.Height/25
	for cell := range 80 * 25 {
		var glyph []byte
		for i := range width * height {
			glyph = append(glyph, v.Pixel(cell%80*width+i%width, cell/80*height+i/width)...)
		}
		if len(bytes.Trim(glyph, "\x00")) == 0 {
			continue
		}
		if !slices.Contains(glyphs, string(glyph)) {
			glyphs = append(glyphs, string(glyph))
		}
		out = append(out, byte('0'+slices.Index(glyphs, string(glyph))))
	}
	return string(out)
}

// Sees follows the screen until it has a shape.
func Sees(t *testing.T, v *vnctest.Client, want string) {
	t.Helper()
	for len(v.Pix) != v.Width*v.Height*v.PixelSize || shape(v) != want {
		v.Update(true)
	}
}

// View starts tandem screen on a Unix socket, and connects a VNC client that follows changes of size.
func View(t *testing.T, socket string, args ...string) *vnctest.Client {
	t.Helper()
	Start(t, append([]string{"screen", "--listen", socket}, args...)...).Expect("Connect a VNC client")
	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	return vnctest.Connect(t, conn, -223)
}

// SameScreenshot checks that tandem screenshot shows what a VNC client sees.
func SameScreenshot(t *testing.T, v *vnctest.Client, args ...string) {
	t.Helper()
	out, stderr, _ := Tandem(t, append([]string{"screenshot", "--output", "-"}, args...)...)
	shot, err := png.Decode(strings.NewReader(out))
	if err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	for i := range v.Width * v.Height {
		x, y := i%v.Width, i/v.Width
		if r, g, b, _ := shot.At(x, y).RGBA(); !bytes.Equal(v.Pixel(x, y), []byte{byte(b), byte(g), byte(r), 0}) {
			t.Fatalf("the screenshot differs at %d,%d", x, y)
		}
	}
}

func TypesOnScreen(t *testing.T, flags ...string) {
	t.Helper()
	dir := Typewriter(t)
	vm := exec.CommandContext(t.Context(), Binary(t), append([]string{"run", "--firmware", "bios", "--memory", "64M", "--network", "none",
		"--disk", filepath.Join(dir, "disk.raw")}, flags...)...)
	stdout, _ := vm.StdoutPipe()
	stderr, _ := vm.StderrPipe()
	if err := vm.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = vm.Wait() })
	var name string
	for lines := bufio.NewScanner(stderr); name == "" && lines.Scan(); {
		t.Log(lines.Text())
		_, name, _ = strings.Cut(lines.Text(), "tandem screen ")
	}
	if name == "" {
		t.Fatal("tandem run has not said how to see its screen")
	}
	if _, err := bufio.NewReader(stdout).ReadString('>'); err != nil { // the firmware's cursor has the same shape
		t.Fatal(err)
	}
	v := View(t, filepath.Join(dir, "vnc"), name)
	Sees(t, v, "0")
	v.Type("aA!a")
	Sees(t, v, "01231")
	SameScreenshot(t, v, name)
}

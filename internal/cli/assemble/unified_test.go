// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
)

// unifiedKernel returns a unified kernel image with a minimal RISC-V kernel.
func unifiedKernel(initrd, args string) string {
	le := binary.LittleEndian
	kernel := make([]byte, 64)
	copy(kernel[56:], "RSC\x05")
	le.PutUint64(kernel[8:], 2<<20) // its offset in memory
	file := make([]byte, 512)
	copy(file, "MZ")
	file[0x3c] = 0x40
	copy(file[0x40:], "PE\x00\x00\x64\x50\x03") // 64-bit RISC-V, three sections
	for i, s := range [][2]string{{".linux", string(kernel)}, {".initrd", initrd}, {".cmdline", args}} {
		header := file[0x58+40*i:]
		copy(header, s[0])
		le.PutUint32(header[8:], uint32(len(s[1])))
		le.PutUint32(header[16:], uint32(len(s[1])))
		le.PutUint32(header[20:], uint32(len(file)))
		file = append(file, s[1]...)
	}
	return string(file)
}

// A unified kernel image boots with its own command line and initrd, unless flags override them.
func TestUnifiedKernel(t *testing.T) {
	file := func(content string) string {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		return name
	}
	full, bare := file(unifiedKernel("built in", "root=/dev/sda2 ro\n\x00")), file(unifiedKernel("", ""))
	img := &image.Image{Initrd: file("of the image")}
	const builtIn = "root=/dev/vda2 ro console=ttyS0"
	for _, c := range []struct {
		what                 string
		flags                client.Spec
		img                  *image.Image
		args                 string // from the image and --append
		wantArgs, wantInitrd string
	}{
		{"alone", client.Spec{Kernel: full}, nil, "", builtIn, "built in"},
		{"with flags", client.Spec{Kernel: full, Initrd: file("given")}, nil, "rw", builtIn + " rw", "given"},
		{"with firmware", client.Spec{Kernel: full, Firmware: file("firmware")}, nil, "", builtIn, "built in"},
		{"with an image", client.Spec{Kernel: full, Initrd: img.Initrd}, img, "root=/dev/vda", builtIn + " root=/dev/vda", "built in"},
		{"with an image and --initrd", client.Spec{Kernel: full, Initrd: file("given")}, img, "", builtIn, "given"},
		{"with only a kernel in it", client.Spec{Kernel: bare, Initrd: img.Initrd}, img, "rw", "rw", "of the image"},
	} {
		var out VM
		out.Config.RAM, out.Config.Append = 64<<20, c.args
		v := Settings{Spec: vmspec.Parse(c.flags)}
		if err := v.boot(&out, c.img); err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		segments := out.Config.Boot.Segments
		if initrd := string(segments[len(segments)-1].Data); out.Config.Append != c.wantArgs || initrd != c.wantInitrd {
			t.Errorf("%s: command line %q and initrd %q, want %q and %q", c.what, out.Config.Append, initrd, c.wantArgs, c.wantInitrd)
		}
	}
}

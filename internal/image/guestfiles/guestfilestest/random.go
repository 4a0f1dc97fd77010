// SPDX-License-Identifier: Apache-2.0

package guestfilestest

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"tandem/internal/image/tree"
)

// RandomTree makes a directory with random files. All such trees draw on the same few names.
func RandomTree(t testing.TB, dir string, seed uint64) {
	t.Helper()
	(&grower{TB: t, Rand: rand.New(rand.NewPCG(seed, 0))}).directory(dir, 3)
}

type grower struct {
	testing.TB
	*rand.Rand
	files []string
}

var randomNames = []string{"a", "b", "-rf", "M\xfcller", "Größe", "two\nlines ", `$(x) '"\*|`, strings.Repeat("n", 99), strings.Repeat("l", 255)}

func (g *grower) directory(dir string, depth int) {
	Check(g, os.Mkdir(dir, 0o700))
	for _, name := range randomNames {
		switch path, kind := dir+"/"+name, g.IntN(10); {
		case kind < 2 && depth > 0:
			g.directory(path, depth-1)
		case kind < 6:
			g.file(path)
		case kind == 6 && len(g.files) > 0:
			Check(g, os.Link(g.files[g.IntN(len(g.files))], path))
		case kind == 7:
			Check(g, os.Symlink(randomNames[g.IntN(len(randomNames))], path))
		case kind == 8:
			Check(g, unix.Mkfifo(path, 0o640))
		}
	}
	g.attributes(dir, tree.AccessACL, tree.DefaultACL)
}

// file writes data and holes, whose lengths are often near a multiple of 512.
func (g *grower) file(path string) {
	f, err := os.Create(path)
	Check(g, err)
	size := int64(0)
	for range g.IntN(8) {
		length := max(512*g.IntN(12)+[]int{-1, 0, 1, g.IntN(512)}[g.IntN(4)], 0)
		if g.IntN(2) == 0 {
			_, err := f.WriteAt(bytes.Repeat([]byte{byte(1 + g.IntN(255))}, length), size)
			Check(g, err)
		}
		size += int64(length)
	}
	Check(g, f.Truncate(size))
	Check(g, f.Close())
	g.files = append(g.files, path)
	g.attributes(path, tree.AccessACL)
}

func (g *grower) attributes(path string, acls ...string) {
	Check(g, os.Chown(path, g.IntN(3)*1500000, g.IntN(3)))
	Check(g, unix.Chmod(path, g.Uint32N(0o10000)))
	sometimes := func(name string, words ...uint32) {
		if value, _ := binary.Append(nil, binary.LittleEndian, words); g.IntN(3) == 0 {
			Check(g, unix.Setxattr(path, name, value, 0))
		}
	}
	sometimes("user.DOSATTRIB", g.Uint32(), 0)
	sometimes("security.NTACL", 4, g.Uint32())
	for _, name := range acls {
		entry := func(tag uint32) uint32 { return tag | g.Uint32N(8)<<16 }
		sometimes(name, 2, entry(1), 0, entry(2), 1000, entry(4), 0, entry(8), 70000, entry(16), 0, entry(32), 0)
	}
	when := unix.NsecToTimespec(g.Int64N(4e18))
	Check(g, unix.UtimesNano(path, []unix.Timespec{when, when}))
}

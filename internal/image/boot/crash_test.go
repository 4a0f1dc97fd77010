// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"tandem/internal/image/tree"
)

// liveDisk is a file system that Linux has mounted. Its file is always as after a power cut.
type liveDisk struct {
	*testing.T
	dir     string
	devices []*io.SectionReader
}

func onLiveDisks(t *testing.T, test func(*liveDisk)) {
	for _, mkfs := range []string{"mkfs.ext4", "mkfs.xfs", "mkfs.xfs -m bigtime=0 -l su=256k"} {
		t.Run(mkfs, func(t *testing.T) {
			const size = 320 << 20
			top := t.TempDir()
			d := &liveDisk{T: t, dir: top}
			d.sh(fmt.Sprintf("truncate -s %d disk && PATH=$PATH:/sbin %s -q disk && mkdir mounted", size, mkfs))
			if out, err := exec.Command("mount", "-o", "loop", top+"/disk", top+"/mounted").CombinedOutput(); err != nil {
				t.Skipf("this needs root, a loop device and the file system's driver: %s", out)
			}
			t.Cleanup(func() { d.dir = top; d.sh("umount mounted") })
			file, err := os.Open(top + "/disk")
			d.check(err)
			defer file.Close()
			d.dir, d.devices = top+"/mounted", []*io.SectionReader{io.NewSectionReader(file, 0, size)}
			test(d)
		})
	}
}

func (d *liveDisk) check(err error) {
	if d.Helper(); err != nil {
		d.Fatal(err)
	}
}

func (d *liveDisk) sh(script string) {
	d.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = d.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		d.Fatalf("%s: %v: %s", script, err, out)
	}
}

// scribble changes a file, which gets up to a few hundred extents.
func (d *liveDisk) scribble(rng *rand.Rand, name string) {
	f, err := os.OpenFile(d.dir+name, os.O_WRONLY|os.O_CREATE|rng.IntN(2)*os.O_TRUNC, 0o600)
	d.check(err)
	for range 1 << rng.IntN(10) {
		_, err := f.WriteAt(fmt.Append(nil, rng.Uint64()), rng.Int64N(400)*8192)
		d.check(err)
	}
	d.check(f.Close())
}

// What was synced is found, although it is only in the journal, and its blocks have held directories and inodes before.
func TestReadPathAfterPowerCut(t *testing.T) {
	onLiveDisks(t, func(d *liveDisk) {
		rng := rand.New(rand.NewPCG(1, 2))
		for round := range 20 {
			names, file := rng.IntN(400), fmt.Sprint("/file", rng.IntN(3))
			d.sh("rm -rf many; for i in $(seq 16); do touch filler; sync filler; done") // a log with stripes of 256 KiB wraps around
			d.scribble(rng, file)
			d.sh(fmt.Sprintf("mkdir many; cd many; seq -f a-name-that-takes-some-room-%%g %d | xargs -r touch; ln -s ..%s link; sync -f .", names, file))
			want, err := os.ReadFile(d.dir + file)
			d.check(err)
			if got, err := ReadPath(d.devices, "/many/link", 4<<20); err != nil || !bytes.Equal(got.Content, want) {
				d.Fatalf("round %d: the file differs, and has %d bytes of %d: %v", round, len(got.Content), len(want), err)
			}
			if got, err := ReadPath(d.devices, "/many", 0); err != nil || bytes.Count(got.Content, []byte("\n")) != names+1 {
				d.Fatalf("round %d: the directory lacks its %d names: %v", round, names+1, err)
			}
		}
	})
}

// A trail shows each change that was taken back, and nothing that has happened beside the path.
func TestTrail(t *testing.T) {
	onLiveDisks(t, func(d *liveDisk) {
		d.sh("mkdir -p 0/a 1/a 2/a 3/a 4/a; echo one | tee 0/a/x 1/a/x 2/a/x 3/a/x; sync -f .")
		cases := []string{"cat a/x; touch a/y", "echo two >a/x; echo one >a/x", "mv a/x a/y; mv a/y a/x", "mv a b; mv b a", "touch a/x; rm a/x"}
		trail := func(i int) tree.Trail {
			found, _ := ReadPath(d.devices, fmt.Sprintf("/%d/a/x", i), 100)
			return found.Trail
		}
		time.Sleep(1100 * time.Millisecond) // a stamp of ext4 has whole seconds
		for i, script := range cases {
			before := trail(i)
			d.sh(fmt.Sprintf("cd %d; %s; fsfreeze -f ..; fsfreeze -u ..", i, script)) // which empties the journal
			if !before.Undisturbed(before) || before.Undisturbed(trail(i)) != (i == 0) {
				d.Errorf("%s: %v, and then %v", script, before, trail(i))
			}
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package putback

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/image/guestfiles"
	gt "tandem/internal/image/guestfiles/guestfilestest"
)

// guest is a mounted disk, which is the root of its commands. Its archive is copies of that disk.
type guest struct {
	*testing.T
	disk, dir string
	moments   map[time.Time]string
	writing   func()       // comes between the comparison and the writes
	running   func() error // comes before each command
}

func newGuest(t *testing.T, mkfs string) *guest {
	g := &guest{T: t, moments: map[time.Time]string{}, writing: func() {}, running: func() error { return nil }}
	g.disk, g.dir = gt.Mounted(t, mkfs, "rw")
	g.shell("mkdir usr proc dev srv; ln -s usr/bin usr/lib usr/lib64 .; mknod dev/null c 1 3")
	return g
}

func (g *guest) shell(script string) { g.Helper(); gt.Shell(g, g.dir, script) }

func (g *guest) Run(_ context.Context, command string, input []byte) (Exit, error) {
	if err := g.running(); err != nil {
		return Exit{}, err
	}
	cmd := exec.Command("unshare", "--mount", "sh", "-ec", `mount --bind -o ro /usr usr; mount -t proc proc proc; exec unshare --root . sh -c "$0"`, command)
	cmd.Dir, cmd.Stdin = g.dir, bytes.NewReader(input)
	output, _ := cmd.CombinedOutput() // the status tells
	return Exit{cmd.ProcessState.ExitCode(), output, time.Now()}, nil
}

func (g *guest) Files(_ context.Context, m client.Moment) (*guestfiles.Client, io.Closer, error) {
	if g.moments[m.Time] == "" {
		g.moments[m.Time] = fmt.Sprint(g.disk, len(g.moments))
		g.shell("cp --sparse=always " + g.disk + " " + g.moments[m.Time])
	}
	files := gt.Open(g, "", g.moments[m.Time])
	files.Time = m.Time
	return files, io.NopCloser(nil), nil
}

func (*guest) Show(context.Context, string, string) {}
func (*guest) Progress(client.Progress)             {}
func (g *guest) Writing(context.Context) error      { g.writing(); return nil }

// job returns a Job that goes back to the present.
func (g *guest) job(path client.GuestName) *Job {
	g.shell("sync -f .")
	j := &Job{PutBackRequest: client.PutBackRequest{Moment: client.Moment{Time: time.Now()}, Path: path}, VM: g, Observer: g}
	_, _, _ = g.Files(g.Context(), j.Moment) // it does not fail
	return j
}

func (g *guest) succeeds(j *Job) {
	g.Helper()
	if err := j.Run(g.Context()); err != nil || len(j.Report.Warnings) > 0 {
		g.Fatalf("%v: %q", err, j.Report.Warnings)
	}
}

func (g *guest) fails(j *Job, why string) {
	g.Helper()
	if err := j.Run(g.Context()); err == nil || !strings.Contains(fmt.Sprint(err, j.Report.Warnings), why) {
		g.Fatalf("%v: %q", err, j.Report.Warnings)
	}
}

func (g *guest) manifest() map[string]string { return gt.Manifest(g, g.dir+"/srv") }

func (g *guest) has(want map[string]string) {
	g.Helper()
	if diff := cmp.Diff(want, g.manifest()); diff != "" {
		g.Fatal(diff)
	}
}

// Any tree becomes any other, and the moment in the report undoes that. A dry run changes nothing.
func TestRandomTrees(t *testing.T) {
	all := []string{"mkfs.ext4", "mkfs.xfs", "mkfs.btrfs"}
	if tier.IsShort() {
		all = all[:1]
	}
	for i, mkfs := range all {
		t.Run(mkfs, func(t *testing.T) {
			g := newGuest(t, mkfs)
			grow := func(first int) {
				for n := range 6 {
					gt.RandomTree(t, fmt.Sprint(g.dir, "/srv/", n), uint64(100*i+first+n))
				}
			}
			grow(0)
			gt.Fill(t, g.dir+"/srv")
			j, past := g.job("/srv"), g.manifest()
			g.shell("rm -r srv/*")
			grow(50)
			present := g.manifest()
			j.DryRun, j.RemoveAdded = true, true
			g.succeeds(j)
			g.has(present)
			j.DryRun = false
			g.succeeds(j)
			g.has(past)
			j.Time, j.Report = j.Report.Undo, client.PutBackReport{}
			g.succeeds(j)
			g.has(present)
		})
	}
}

// Only what differs is written, also if its size and date were kept. Links are joined again, and added files stay.
func TestOnlyDifferences(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("cd srv; for f in same hidden mode linked; do echo one >$f; done; ln linked gone; ln mode mode2; touch -d 2020-01-01 *")
	j, past := g.job("/srv"), g.manifest()
	g.shell("cd srv; echo two >hidden; touch -r same hidden; chmod 777 mode; touch mode added; rm gone; ls -i same mode linked >../inodes")
	g.succeeds(j)
	g.shell("cd srv; ls -i same mode linked | cmp - ../inodes; test -e added")
	past["/added"] = g.manifest()["/added"]
	if g.has(past); j.Report.Bytes != 8 || j.Report.Restore != 4 || j.Report.Added != 1 {
		t.Errorf("%+v", j.Report)
	}
}

// A file gets back the directories above it, and can be removed again.
func TestMissingParents(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("mkdir -p srv/a/b; chown 7 srv/a; echo one | tee srv/a/b/wanted srv/a/other")
	j := g.job("/srv/a/b/wanted")
	g.shell("rm -r srv/a")
	g.succeeds(j)
	g.shell("grep one srv/a/b/wanted; test $(stat -c %u srv/a) = 7; test ! -e srv/a/other")
	j.Time, j.Report, j.RemoveAdded = j.Report.Undo, client.PutBackReport{}, true
	g.succeeds(j)
	g.shell("test ! -e srv/a/b/wanted")
}

// A path that is a link means the link if that differs, and otherwise what it leads to.
func TestPathIsLink(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("echo one >srv/file; ln -s file srv/link")
	j := g.job("/srv/link")
	g.shell("echo two >srv/file; rm srv/link")
	for _, want := range []string{"two", "one"} {
		again := *j
		g.succeeds(&again)
		g.shell("grep " + want + " srv/link")
	}
}

// Nothing is written through a link, over a change that the archive lacks, over added files, or into a mount that it does not know.
func TestRefusals(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("mkdir srv/dir secret; echo one | tee srv/dir/file srv/busy srv/retyped srv/plain")
	j := g.job("/srv")
	g.shell("cd srv; rm dir/file retyped plain; echo two >busy; mkdir retyped; touch retyped/added")
	g.writing = func() { g.shell("rmdir srv/dir; ln -s ../secret srv/dir; echo three >>srv/busy") }
	g.fails(j, "/srv/busy: it has just changed")
	g.shell("test ! -e secret/file; grep three srv/busy; test -e srv/retyped/added; grep one srv/plain; test ! -e srv/" + stageName)
	j.Path, j.Report = "/srv/dir/file", client.PutBackReport{}
	g.fails(j, "/srv/dir is a symlink now")
	j.Path = "/proc"
	g.fails(j, "not in /etc/fstab")
}

// A full disk, and a guest that is lost in the middle of a file, leave each file whole. The next run completes the work.
func TestInterruptions(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("echo one | tee srv/a srv/z; seq 1500000 >srv/big")
	j, past := g.job("/srv"), g.manifest()
	g.shell("echo two | tee srv/a srv/big srv/z; fallocate -l 3M room; fallocate -l 1G filler || rm room")
	const halfway = "grep one srv/a; grep two srv/big; grep two srv/z; "
	g.fails(j, "is full")
	g.shell(halfway + "rm filler; test ! -e srv/" + stageName)
	undo := j.Report.Undo
	for _, losses := range []int{1, 2} { // the second is that of the cleaning up
		left := losses
		g.running = func() error {
			if _, err := os.Stat(g.dir + "/srv/" + stageName); err != nil || left == 0 {
				return nil
			}
			left--
			return errors.New("lost")
		}
		g.fails(j, "lost")
		g.shell(halfway + fmt.Sprintf("test $(ls -A srv | wc -l) = %d", 2+losses))
	}
	g.succeeds(j)
	if g.has(past); j.Report.Undo != undo {
		t.Error("the moment that undoes the work has moved")
	}
}

// resumed returns the Job that another daemon makes of a task's record.
func resumed(j *Job) *Job {
	return &Job{PutBackRequest: j.PutBackRequest, VM: j.VM, Observer: j.Observer, Report: client.PutBackReport{PutBackSummary: j.Report.PutBackSummary}}
}

// A resumed run does the rest, but keeps all that was saved since the moment of its undo.
func TestResumeKeepsNewWork(t *testing.T) {
	tier.Long(t)
	g := newGuest(t, "mkfs.ext4")
	g.shell("cd srv; echo one | tee damaged edited intact deleted private")
	j := g.job("/srv")
	g.shell("cd srv; mkdir dir; echo two | tee damaged edited ransom dir/ransom; rm deleted")
	j.RemoveAdded, g.writing = true, func() { g.running = func() error { return errors.New("lost") } }
	g.fails(j, "lost")
	g.writing, g.running = func() {}, func() error { return nil }
	const saved = "edited intact deleted new dir/new"
	g.shell("cd srv; chmod 600 private; echo three | tee " + saved)
	for _, again := range []*Job{resumed(j), j} {
		g.fails(again, "/srv/intact: it was saved after")
		g.shell("cd srv; for f in " + saved + "; do grep three $f; done; test $(stat -c %a private) = 600; grep one damaged; test ! -e ransom; test ! -e dir/ransom")
	}
}

// A resumed run does not follow the link that it has put back.
func TestResumeKeepsItsPath(t *testing.T) {
	tier.Long(t)
	g := newGuest(t, "mkfs.ext4")
	g.shell("echo one >srv/file; ln -s file srv/link")
	j := g.job("/srv/link")
	g.shell("echo two >srv/file; rm srv/link")
	g.succeeds(j)
	g.succeeds(resumed(j))
	g.shell("grep two srv/link")
}

// A path is refused if a link on its way has moved, also behind another link or during the work.
func TestMovedLinks(t *testing.T) {
	tier.Long(t)
	g := newGuest(t, "mkfs.ext4")
	g.shell("cd srv; mkdir v1 v2; echo one >v1/file; ln -s v1 current; ln -s v1 gone; ln -s /srv/current alias; ln -s ../srv/v1/ steady; ln -s loop loop")
	j := g.job("")
	g.shell("cd srv; echo two | tee v1/file v2/file; ln -sfn v2 current; rm gone")
	before := g.manifest()
	for name, why := range map[client.GuestName]string{"current/file": "/srv/current no longer leads to v1", "alias": "/srv/current no", "gone/file": "/srv/gone no", "loop": "too many"} {
		j.Path = "/srv/" + name
		g.fails(j, why)
	}
	g.has(before)
	j.Path, g.writing = "/srv/steady/file", func() { g.shell("ln -sfn v2 srv/steady") }
	g.fails(j, "/srv/steady no")
	if g.shell("grep one srv/v1/file; grep two srv/v2/file"); j.Report.Path != "/srv/v1/file" {
		t.Errorf("the undo would go to %s", j.Report.Path)
	}
}

func (g *guest) open(name string, flag int) *os.File {
	f, err := os.OpenFile(g.dir+"/srv/"+name, flag, 0)
	if err != nil {
		g.Fatal(err)
	}
	g.Cleanup(func() { _ = f.Close() })
	return f
}

// Files that are open or mapped for writing stop the work before its first write, unless it is forced. Readers do not.
func TestOpenFiles(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("cd srv; echo one | tee log mapped read")
	j, past := g.job("/srv"), g.manifest()
	g.shell("cd srv; echo two | tee log mapped read added")
	g.open("log", os.O_WRONLY)
	g.open("added", os.O_RDWR)
	g.open("read", os.O_RDONLY)
	f := g.open("mapped", os.O_RDWR)
	mapping, err := syscall.Mmap(int(f.Fd()), 0, 4, syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Munmap(mapping) }()
	before := g.manifest()
	j.RemoveAdded = true
	g.fails(j, "have 3 of the files open")
	if g.has(before); !j.Report.Undo.IsZero() || !strings.Contains(j.Report.Warnings[0], fmt.Sprint("process ", os.Getpid())) {
		t.Errorf("%+v", j.Report)
	}
	j.Force, g.writing = true, func() { g.shell("echo three >>srv/log") }
	if err := j.Run(t.Context()); err != nil || len(j.Report.Warnings) != 3 {
		t.Fatalf("%v: %q", err, j.Report.Warnings)
	}
	g.has(past)
}

// A file stays if it is opened after the comparison, or is then saved with its old size and date.
func TestLateWriters(t *testing.T) {
	g := newGuest(t, "mkfs.ext4")
	g.shell("cd srv; echo one | tee opened saved")
	j := g.job("/srv")
	g.shell("cd srv; echo two | tee opened saved; touch -r opened saved")
	g.writing = func() { g.open("opened", os.O_WRONLY); g.shell("cd srv; echo new >saved; touch -r opened saved") }
	g.fails(j, "/srv/opened: it is open for writing")
	g.shell("grep two srv/opened; grep new srv/saved")
}

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
	"tandem/test/lab"
)

// The backup of a Debian guest takes a snapshot while a client writes to its database. The
// pair stays together and the client goes on. From the snapshot the guest goes on by itself:
// its database has what was acknowledged before, and nothing of later; its disk is sound.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	img, err := image.Open(lab.Guest(t))
	if err != nil {
		t.Fatal(err)
	}
	s, err := stage.New(t.Context(), stage.Options{Tandem: lab.Binary(t), Guest: &stage.Guest{Image: img}, Memory: "256M", VMs: []string{"db"}, Ports: []int{lab.RedisPort}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	defer func() {
		if t.Failed() {
			t.Log(s.Diagnostics())
		}
	}()
	primary, err := s.Primary("db")
	if err != nil {
		t.Fatal(err)
	}
	client := lab.Database(t, s.Addr("db", lab.RedisPort))
	_, _ = client.Ask("CONFIG SET save \"1 1\"")   // the disk is written to all the time
	_, _ = client.Ask("CONFIG SET appendfsync no") // and waited for by nobody
	backup, err := s.Backup(primary)
	if err != nil {
		t.Fatal(err)
	}
	lab.Until(t, "protected", primary.Protected)
	load := lab.StartWriter(client)
	lab.Until(t, "some writes", func() bool { return load.Answers() > 2*lab.WriterKeys || load.Failed() != nil })
	usual, began, least := load.Gap(), time.Now(), load.Answers()
	if _, diag, code := lab.Tandem(t, "replica", "ctl", primary.Control(), "snapshot"); code != 0 {
		t.Fatalf("exit %d: %s", code, diag)
	}
	most := load.Answers() + 1 // may be in the guest without its answer
	name := ""
	lab.Until(t, "a snapshot", func() bool {
		st, err := backup.Status()
		if err != nil || st.Snapshot == nil {
			return false
		}
		if name = st.Snapshot.Name; st.Snapshot.Error != "" {
			t.Fatalf("given up: %s", st.Snapshot.Error)
		}
		return name != ""
	})
	st, err := primary.Status()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("whole after %.1f s; longest wait of the client %v, before %v; %d writes meanwhile; the guest waited for its backup: %v",
		time.Since(began).Seconds(), load.Gap(), usual, load.Answers()-least, st.Waited)
	if !primary.Protected() {
		t.Fatalf("not protected any more")
	}
	if _, err := load.End(); err != nil {
		t.Fatalf("the client: %v", err)
	}
	primary.Kill()
	backup.Kill()
	goesOn(t, filepath.Join(s.Snapshots("db"), name), least, most)
}

// goesOn starts a guest from a snapshot, whose database had between least and most writes.
func goesOn(t *testing.T, snapshot string, least, most int) {
	t.Helper()
	ports, err := child.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	disk := filepath.Join(t.TempDir(), "disk")
	vm := lab.Start(t, "run", "--snapshot", snapshot, "--disk", disk, "--forward", fmt.Sprint(ports[0], ":", lab.RedisPort))
	c := lab.Database(t, ports[0])
	newest, values := 0, make([]int, lab.WriterKeys)
	var requests []byte
	for k := range values {
		requests = fmt.Appendf(requests, "GET w%d\r\n", k)
	}
	lab.Must(c.C.Write(requests))
	for k := range values {
		v, err := c.Value()
		if _, bad := fmt.Sscanf(v, "v%d", &values[k]); err != nil || bad != nil {
			t.Fatalf("key %d holds %q, %v", k, v, err)
		}
		newest = max(newest, values[k])
	}
	if n := newest + 1; n < least || n > most {
		t.Errorf("%d writes, want %d to %d", n, least, most)
	}
	for k, v := range values {
		if v%lab.WriterKeys != k || v <= newest-lab.WriterKeys {
			t.Errorf("key %d holds write %d, the newest is %d", k, v, newest)
		}
	}
	_, _ = c.Ask("CONFIG SET save \"\"") // no new save of its own; one may be under way
	lab.Until(t, "a save", func() bool {
		s, err := c.Ask("SAVE")
		return s == "+OK" || err != nil
	})
	vm.Ask("sync; echo errors=$(cat /sys/fs/ext4/vda/errors_count)", "errors=0")
	if code := vm.PowerOff(); code != 0 {
		t.Errorf("exit %d", code)
	}
	exec.Command("e2fsck", "-p", disk).Run() // the journal
	if out, err := exec.Command("e2fsck", "-fn", disk).CombinedOutput(); err != nil {
		t.Errorf("e2fsck: %v\n%s", err, out)
	}
	if st, err := os.Stat(snapshot + ".disk0"); err != nil || st.Size() == 0 {
		t.Errorf("the snapshot's own disk: %v", err)
	}
}

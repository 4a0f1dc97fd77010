// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

const keptContent = "the guest's memory"

var keptMade = time.Unix(1e9, 0)

// tableIn is that of a daemon which has just started.
func tableIn(run string) *Table {
	tb := &Table{local: &local.Host{}, procs: map[string]*process{}}
	tb.local.Run, tb.local.Log = run, slog.New(slog.DiscardHandler)
	tb.local.System = system.Linux{}
	tb.adopt()
	return tb
}

// endCopy has a process end, and leave what the daemon holds of its memory.
func endCopy(t *testing.T, tb *Table, p *process) {
	p.notes, tb.procs[p.VM] = filepath.Join(tb.local.Run, local.NotesDir, p.VM), p
	if err := os.MkdirAll(p.notes, 0o700); err != nil {
		t.Fatal(err)
	}
	tb.keepMemory(p)
	t.Cleanup(p.Holder.end)
}

func tableWithKept(t *testing.T) *Table {
	fd, err := unix.MemfdCreate("guest", unix.MFD_CLOEXEC)
	if err == nil {
		_, err = unix.Write(fd, []byte(keptContent))
	}
	if err != nil {
		t.Fatal(err)
	}
	tb := tableIn(t.TempDir())
	endCopy(t, tb, &process{VM: "db", Made: keptMade, remains: remains{memory: os.NewFile(uintptr(fd), "guest")}})
	if !tb.procs["db"].Holder.exists() {
		t.Fatal("nothing keeps the memory")
	}
	return tb
}

func isKeptMemory(f *os.File) bool {
	defer f.Close()
	b, _ := io.ReadAll(f)
	return string(b) == keptContent
}

func endsWithin(k memoryHolder, patience time.Duration) bool {
	for end := time.Now().Add(patience); k.exists() && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	return !k.exists()
}

// The memory outlives the daemon, and also a backup that ends before its clone is complete.
func TestKeptMemorySurvives(t *testing.T) {
	tb := tableWithKept(t)
	for attempt := range 2 {
		tb = tableIn(tb.local.Run)
		k, next := tb.procs["db"].Holder, &process{VM: "db", Made: keptMade, Role: observe.RoleBackup}
		if !isKeptMemory(tb.succeed(next)) || !endsWithin(k, time.Minute) {
			t.Fatalf("backup %d does not get the memory, or its holder stays", attempt)
		}
		endCopy(t, tb, next)
	}
}

// Neither a primary nor a new VM of the same name gets the memory, and both free it.
func TestKeptMemoryIsForBackups(t *testing.T) {
	for _, next := range []*process{{VM: "db", Made: keptMade, Role: observe.RolePrimary}, {VM: "db", Made: keptMade.Add(1), Role: observe.RoleBackup}} {
		tb := tableWithKept(t)
		if tb.succeed(next) != nil || !endsWithin(tb.procs["db"].Holder, time.Minute) {
			t.Errorf("a %s of %v gets the memory, or leaves it kept", next.Role, next.Made)
		}
	}
}

// The memory stays only while a backup may come, and the host has room for it.
func TestFreeKept(t *testing.T) {
	const size = 1 << 30
	for name, c := range map[string]struct {
		vm    registry.VM
		free  int64
		stays bool
	}{
		"a backup may come":  {registry.VM{Name: "db", Made: keptMade, Power: true, FT: true}, size, true},
		"the room is needed": {registry.VM{Name: "db", Made: keptMade, Power: true, FT: true}, size - 1, false},
		"the VM is off":      {registry.VM{Name: "db", Made: keptMade, FT: true}, size, false},
		"it needs no backup": {registry.VM{Name: "db", Made: keptMade, Power: true}, size, false},
		"it was made again":  {registry.VM{Name: "db", Made: keptMade.Add(1), Power: true, FT: true}, size, false},
		"it was deleted":     {registry.VM{Name: "web"}, size, false},
	} {
		tb, patience := tableWithKept(t), time.Minute
		tb.freeKeptMemory(&registry.Snapshot{VMs: []registry.VM{c.vm}, States: map[string]registry.State{"db": {Memory: size}}}, c.free)
		if c.stays {
			patience = 100 * time.Millisecond
		}
		if endsWithin(tb.procs["db"].Holder, patience) == c.stays {
			t.Errorf("%s: the memory stays: %v", name, !c.stays)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package paper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/internal/cli/stage"
)

// load is work for a guest.
type load struct {
	name   string
	modes  []string
	warm   string // a script before it, so that its programs are in memory, and translated
	tidy   string // one behind each turn, so that it leaves nothing to be done in another VM's
	after  string // and one behind all of them
	script string // says begin, and end with the pieces of work that were done; empty: nothing is
	piece  string // or one piece of work, to be done again and again: see turns
}

// in says whether the load is measured in a mode: another binary's pair does them all.
func (l load) in(mode string) bool {
	return mode == against || slices.Contains(l.modes, mode)
}

// loads are the rows. The paper's pairs had 0.95 of the speed and a log of 3 Mbit/s when compiling, and 0.5 to 1.5 Mbit/s when idle.
// Its databases had 0.94 to 0.99 and 12 to 18 Mbit/s, or 0.93 to 0.95 and 3 to 8 Mbit/s when the backup read the disk itself.
var loads = []load{
	{name: "idle", modes: []string{readsLog}, warm: "killall -STOP postgres", after: "killall -CONT postgres"},
	{name: "compile", modes: []string{alone, readsLog}, warm: pass, piece: pass},
	{name: "pgbench", modes: modes, warm: readAll + bin + "/pgbench -n -T 5 -c 4 -d postgres\n" + writeBack, tidy: writeBack, script: pgbench},
}

func names() (list []string) {
	for _, l := range loads {
		list = append(list, l.name)
	}
	return list
}

// A pass compiles the smaller ones of the benchmark programs, which takes some 5 s.
const pass = `for f in kernel matmul memory nbody text; do gcc -O2 -c -o /var/tmp/out.o /root/src/$f.c || exit 1; done`

// Clients are in the guest too: no network has a part in it.
const pgbench = `echo begin
` + bin + `/pgbench -n -T SECONDS_ -c 4 -d postgres >/run/pgbench.out 2>&1 || { cat /run/pgbench.out; exit 1; }
echo end $(sed -n 's/^number of transactions actually processed: \([0-9]*\).*/\1/p' /run/pgbench.out)`

const (
	bin           = "/usr/lib/postgresql/*/bin"
	readAll       = "cat /var/lib/postgresql/*/main/base/*/* >/dev/null\n" // as a server has long done that has the memory for it
	writeBack     = bin + "/psql -q -d postgres -c CHECKPOINT; sync"
	untilPostgres = "until " + bin + "/pg_isready -q; do sleep 0.2; done"
	// scale makes a database of 300 MB.
	scale = 20
)

// run lets a guest do the work and returns how much it was and how long it took.
func (l *load) run(ctx context.Context, sh *stage.Shell, seconds int) (work float64, took time.Duration, err error) {
	if l.script == "" {
		start := time.Now()
		err := sleep(ctx, time.Duration(seconds)*time.Second)
		return 0, time.Since(start), err
	}
	var start time.Time
	err = sh.Lines(ctx, strings.ReplaceAll(l.script, "SECONDS_", fmt.Sprint(seconds)), func(line string) {
		switch n, ok := strings.CutPrefix(line, "end "); {
		case line == "begin":
			start = time.Now()
		case ok:
			took = time.Since(start)
			fmt.Sscan(n, &work)
		}
	})
	if err == nil && (work == 0 || start.IsZero()) {
		err = errors.New("no work was done: give it more --seconds")
	}
	return work, took, err
}

// guest has a compiler and something to compile, and PostgreSQL with pgbench's tables.
// autovacuum would come at some time or other in each run.
func guest(programs string) (r stage.Recipe, err error) {
	var prepare strings.Builder
	sources, _ := filepath.Glob(filepath.Join(programs, "*.[ch]"))
	if len(sources) == 0 {
		return r, fmt.Errorf("no C files in %s: run it in tandem's source, or name the folder with --programs", programs)
	}
	prepare.WriteString("set -e; mkdir -p /root/src\n")
	for _, path := range sources {
		b, err := os.ReadFile(path)
		if err != nil {
			return r, err
		}
		fmt.Fprintf(&prepare, "cat >/root/src/%s <<'END_OF_SOURCE'\n%s\nEND_OF_SOURCE\n", filepath.Base(path), b)
	}
	prepare.WriteString(untilPostgres + `
start-stop-daemon -S -c postgres -x /usr/bin/psql -- -v ON_ERROR_STOP=1 -c "CREATE ROLE root SUPERUSER LOGIN" -c "ALTER SYSTEM SET autovacuum = off"
` + bin + `/pgbench -i -I dtGvp -s ` + fmt.Sprint(scale) + ` -d postgres
` + bin + `/psql -d postgres -c CHECKPOINT
`)
	return stage.Recipe{Name: "bench-ft", Packages: []string{"postgresql", "gcc", "libc6-dev"}, Size: 4 << 30, Prepare: prepare.String()}, nil
}

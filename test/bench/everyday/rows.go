// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"time"
)

// The groups of rows.
const (
	short      = "short"
	login      = "login"
	apt        = "apt"
	kernel     = "kernel"
	reboot     = "reboot"
	containers = "containers"
)

var groups = []string{short, login, apt, kernel, reboot, containers}

// row is a command of the guest's shell.
type row struct {
	name    string // if that is not the command
	command string
	times   int // for how many runs the mean is taken; a row with several gets as many beforehand
}

// setUps come before the rows of their groups. The container's image has some of the guest's own files, so no registry is needed.
var setUps = map[string]string{
	containers: `tar -C / -c bin lib lib64 usr/lib64 usr/bin/true usr/bin/sleep usr/lib/x86_64-linux-gnu | docker import - bench
		docker save -o /var/tmp/bench.tar bench; docker rmi bench`,
}

var rows = map[string][]row{
	short: {
		{"", "/bin/true", 100},
		{"", "sh -c 'echo a | grep a'", 30},
		{"", "ls -l /etc", 30},
		{"", "perl -Mstrict -e 1", 30},
		{"", "dpkg -s bash", 10},
		{"", "systemctl --version", 10},
		{"", "redis-cli --version", 10},
		{"", "python3 -c pass", 10},
	},
	apt:    {{"", "apt-get -s remove nginx-light", 10}},
	kernel: {{"set up a kernel's package", `dpkg-reconfigure "linux-image-$(uname -r)"`, 1}},
	containers: {
		{"docker load", "docker load -i /var/tmp/bench.tar", 1},
		{"docker run", "docker run --rm bench true", 3},
		{"docker run --detach", "docker run --detach --name idle bench sleep infinity", 1},
		{"docker exec", "docker exec idle true", 5},
	},
}

// script prints the microseconds of all runs of each row. The guest's clock follows the host's.
func script(group string) string {
	var s strings.Builder
	fmt.Fprintf(&s, "set -e; export LC_ALL=C; exec 3>&1 >/dev/null\n%s\n", setUps[group])
	for _, r := range rows[group] {
		loop := fmt.Sprintf("for ((i = 0; i < %d; i++)); do %s; done", r.times, r.command)
		if r.times > 1 {
			fmt.Fprintln(&s, loop)
		}
		fmt.Fprintf(&s, "began=${EPOCHREALTIME/.}; %s; echo $((${EPOCHREALTIME/.} - began)) >&3\n", loop)
	}
	return "{\n" + s.String() + "} </dev/null\n"
}

func measureGroup(ctx context.Context, sh shell, group string, note recorder) error {
	output, err := sh.run(ctx, script(group))
	if err != nil {
		return fmt.Errorf("the rows %q: %w", group, err)
	}
	in, logs := strings.NewReader(output), 0.0
	for _, r := range rows[group] {
		var took time.Duration
		if _, err := fmt.Fscan(in, &took); err != nil {
			return fmt.Errorf("%s has no time in %q", r.command, output)
		}
		took = took * time.Microsecond / time.Duration(r.times)
		logs += math.Log(float64(took))
		note.time(cmp.Or(r.name, r.command), took)
	}
	if group == short {
		note.time("geomean of short commands", time.Duration(math.Exp(logs/float64(len(rows[group])))))
	}
	return nil
}

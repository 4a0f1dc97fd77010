// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"os"
	"os/exec"
	"strings"
	"time"

	"tandem/internal/image"
	"tandem/test/lab"
)

// dockerHost runs the sshd and the dockerd of a server's image in namespaces, on this host's kernel. That takes seconds, and no VM.
type dockerHost struct {
	*lab.Lab
	name  string // of its network namespace in the lab
	image string
	init  *exec.Cmd
}

// enterImage mounts the disk $1 on $2, and becomes its init. The mounts and the loop device end with the namespace.
const enterImage = `mount -o loop "$1" "$2"; cd "$2"
	mount -t tmpfs run run; mount -t tmpfs dev dev; mkdir run/sshd dev/pts dev/shm run/before
	cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev; ln -s pts/ptmx dev/ptmx
	for pair in proc:proc sysfs:sys cgroup2:sys/fs/cgroup devpts:dev/pts; do mount -t ${pair%:*} none ${pair#*:}; done
	pivot_root . run/before; umount --lazy /run/before; mount --make-rshared /; hash -r
	ssh-keygen -A; /usr/sbin/sshd
	[ ! -e /usr/lib/tandem/compose ] || /usr/lib/tandem/compose note
	dockerd --cgroup-parent "$3" >/var/log/dockerd.log 2>&1 &
	while :; do sleep 3600; done`

// removeCgroups takes away what Docker has left in this host's tree.
const removeCgroups = `mount -t cgroup2 none "$1"; [ ! -d "$1/$2" ] || find "$1/$2" -depth -type d -delete`

func (h *dockerHost) powerOn() {
	h.T.Helper()
	h.init = exec.Command("ip", "netns", "exec", h.NS(h.name), "unshare", "--mount", "--pid", "--ipc", "--uts", "--cgroup", "--fork", "--kill-child",
		"env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-ec", enterImage, "sh", image.DiskPath(h.image), h.Path(h.name), "/"+h.NS(h.name))
	h.init.Stderr = os.Stderr
	h.Must(h.init.Start())
	h.T.Cleanup(h.powerOff)
	h.Until("Docker on "+h.name, 5*time.Minute, func() bool { return h.ssh("root", "docker info").Run() == nil })
}

// powerOff kills all its processes, and waits until its disk is free.
func (h *dockerHost) powerOff() {
	if h.init == nil {
		return
	}
	_ = h.init.Process.Kill()
	_ = h.init.Wait()
	h.init = nil
	h.Until("the end of "+h.name, 5*time.Minute, func() bool {
		loops, err := exec.Command("losetup", "--associated", image.DiskPath(h.image)).Output()
		return err == nil && len(loops) == 0 && exec.Command("unshare", "--mount", "--cgroup", "sh", "-ec", removeCgroups, "sh", h.Path(h.name), h.NS(h.name)).Run() == nil
	})
}

func (h *dockerHost) ssh(user, script string) *exec.Cmd {
	return h.InWorld(h.Path("bin", "ssh"), user+"@"+h.Address(h.name), "set -e; "+script)
}

// run returns what a script prints, which must succeed.
func (h *dockerHost) run(user, script string) string {
	h.T.Helper()
	var said strings.Builder
	cmd := h.ssh(user, script)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		h.T.Fatalf("on %s: %s: %v\n%s%s", h.name, script, err, out, &said)
	}
	return strings.TrimSpace(string(out))
}

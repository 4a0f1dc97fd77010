// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// patience bounds each boot and each script.
const patience = 10 * time.Minute

// shell is a command that runs its input with the guest's bash, as root.
type shell []string

// overSSH logs in to a guest at an address, which may have a port.
func overSSH(address, key string) shell {
	return shell{"ssh", "-F", "none", "-i", key, "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes", "-o", "StrictHostKeyChecking=no",
		"-o", "UserKnownHostsFile=/dev/null", "-o", "LogLevel=error", "ssh://root@" + address, "bash"}
}

// chroot runs the programs of a disk on the host. Its mounts end with its namespaces.
func chroot(disk string) shell {
	return shell{"unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-ec", `mount -o loop,ro,noload "$0" /mnt
		mount -t proc proc /mnt/proc; mount -t tmpfs dev /mnt/dev; mknod /mnt/dev/null c 1 3; mknod /mnt/dev/urandom c 1 9
		exec env -i PATH=/usr/sbin:/usr/bin HOME=/root chroot /mnt bash`, disk}
}

func (sh shell) run(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var said strings.Builder
	cmd := exec.CommandContext(ctx, sh[0], sh[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(script), &said
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s%s", sh[0], err, output, &said)
	}
	return string(output), nil
}

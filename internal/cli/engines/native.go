// SPDX-License-Identifier: Apache-2.0

package engines

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
)

// measureNative runs the guest's own Redis as processes of the host.
func measureNative(ctx context.Context, o Options, img *image.Image) (map[string]float64, error) {
	dir, err := os.MkdirTemp("", "tandem-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	command, err := stage.Unpack(img, dir, "/usr/bin/redis-server")
	if err != nil {
		return nil, err
	}
	addrs, err := child.FreeAddrs(o.CPUs)
	if err != nil {
		return nil, err
	}
	config := filepath.Join(dir, "redis.conf") // everybody can read a command line
	if err := os.WriteFile(config, []byte("requirepass "+password+"\n"), 0o600); err != nil {
		return nil, err
	}
	for _, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr)
		p, err := child.Start("redis", filepath.Join(dir, port+".log"), command[0], slices.Concat(command[1:], serverArgs(port, dir), []string{"--bind", host, "--include", config})...)
		if err != nil {
			return nil, err
		}
		defer p.Kill()
	}
	return measure(ctx, addrs, o.Duration)
}

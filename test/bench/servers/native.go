// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"tandem/internal/base/child"
	"tandem/test/bench/pin"
)

// nativeEngine runs a server in the chroot, pinned to one core.
type nativeEngine struct {
	root   chroot
	dir    string
	server *child.Process
}

func (n *nativeEngine) host() string { return "127.0.0.1" }

func (n *nativeEngine) start(_ context.Context, server string, ended func(error)) error {
	log := filepath.Join(n.dir, server+".log")
	return pin.OnCPU(0, func() error {
		p, err := child.Start(server, log, "chroot", string(n.root), "/usr/bin/env", "-i", "/bin/sh", "-c", serveScript, "serve.sh", server)
		if err != nil {
			return err
		}
		n.server = p
		go func() {
			<-p.Done()
			ended(fmt.Errorf("%s has ended: %s", server, tailOfFile(log)))
		}()
		return nil
	})
}

func (n *nativeEngine) stop(context.Context) error { return n.server.Signal(syscall.SIGTERM) }

func (n *nativeEngine) usage() (usage, error) {
	cpu, err := treeCPUTime(os.DirFS("/proc"), n.server.PID())
	return usage{thread: cpu, total: cpu}, err
}

func (n *nativeEngine) interrupts(context.Context) (uint64, error) { return 0, nil }

func (n *nativeEngine) close() {
	if n.server != nil {
		n.server.Kill()
	}
}

func tailOfFile(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return tail(string(b))
}

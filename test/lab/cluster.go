// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// NewCluster makes a lab with a store and a switch for a VM named web, whose database
// answers at 127.0.0.1:6379 of the world, and a cluster of all hosts.
func NewCluster(t *testing.T, img string, hosts ...string) (*Lab, map[string]*exec.Cmd) {
	t.Helper()
	l := New(t, hosts...)
	return l, l.MakeCluster(img, hosts...)
}

func (l *Lab) MakeCluster(img string, hosts ...string) map[string]*exec.Cmd {
	l.T.Helper()
	l.Serve(img)
	l.Start(World, l.secured("switch", "--listen", "10.99.0.1:7077", "--lease", "web=10.77.0.2", "--forward", "127.0.0.1:6379:10.77.0.2:6379")...)
	return l.FormCluster(hosts...)
}

// FormCluster starts the daemons of hosts, and joins them.
func (l *Lab) FormCluster(hosts ...string) map[string]*exec.Cmd {
	l.T.Helper()
	daemons := map[string]*exec.Cmd{}
	for _, h := range hosts {
		daemons[h] = l.StartDaemon(h)
	}
	l.Found(Network, hosts...)
	return daemons
}

// Serve starts the store, or starts it again.
func (l *Lab) Serve(img string) {
	l.T.Helper()
	l.Store = l.Start(World, l.secured("store", "--listen", "10.99.0.1:10809", "--export", "web="+filepath.Join(img, "disk.raw"), "--state", l.Dir)...)
}

func (l *Lab) secured(args ...string) []string {
	if l.TLS != "" {
		args = append(args, "--tls", l.TLS)
	}
	return args
}

// Elsewhere is a host other than one.
func Elsewhere(host string, hosts []string) string {
	return hosts[(slices.Index(hosts, host)+1)%len(hosts)]
}

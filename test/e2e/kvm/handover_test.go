// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package kvm

import (
	"fmt"
	"slices"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// A handover on KVM loses and doubles no frame, on two cards and in three VLANs.
func TestKVMHandoverLosesNoFrame(t *testing.T) {
	tier.Long(t)
	bed := lab.NewKVMHost(t)
	guest := bed.File("echo", func() string { return lab.EchoGuest(t) })
	if bed.CountInstructions(); !bed.ForTaps() {
		return
	}
	l := lab.New(t)
	flags := []string{"--engine", "kvm", "--kernel", guest, "--memory", "16M", "--name", "echo", "--tls", lab.Authority(t, "echo"), "--arbiter", t.TempDir(), "--timeout", "9s"}
	address := func(n int) string { return fmt.Sprint("127.0.0.1:", 7000+n) }
	start := func(n int, role ...string) *control.Client {
		name := fmt.Sprint("copy", n)
		l.Start(lab.World, slices.Concat([]string{"replica"}, role, flags, lab.EchoCards(name),
			[]string{"--listen", address(n), "--control", l.Path(name + ".sock"), "--console", l.Path(name + ".console")})...)
		return control.NewClient(l.Path(name + ".sock"))
	}
	primary := start(0, "primary")
	client := l.NewEchoClient()
	for n := range tier.Rounds(3) {
		backup := start(n+1, "backup", "--dial", address(n))
		l.Until("the VM is protected", lab.Patience, func() bool { s, _ := primary.Status(); return s.State == control.Protected })
		client.LosesNothing("A handover on KVM", func() { l.Must(primary.Switch()) })
		primary = backup
	}
}

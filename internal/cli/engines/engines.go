// SPDX-License-Identifier: Apache-2.0

// Package engines is tandem bench. It runs the same Redis servers on this host and in a VM on each engine, with and
// without a backup, and measures them with the same clients.
package engines

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
)

// Options say what is measured.
type Options struct {
	Tandem   string // the binary
	Mirror   string
	Engines  []string
	CPUs     int           // of the VM, which runs a server for each
	Duration time.Duration // of one round of a load
	MaxDelay time.Duration // of a protected VM on KVM
	Progress image.Progress
	Say      func(string) // what is done next
}

// Result is what one way of running the servers has reached.
type Result struct {
	Engine    string             `json:"engine"` // or Native
	Protected bool               `json:"protected"`
	Rates     map[string]float64 `json:"requests_per_second"` // by the name of the Load
}

// Native stands for the host itself.
const Native = "native"

// Guest is the recipe of the VM.
var Guest = stage.Recipe{Name: "bench-engines", Arch: image.AMD64, Packages: []string{"redis-server"}, Size: 1 << 30,
	Prepare: "rm /etc/tandem/services/redis* /etc/tandem/ready/redis*"}

const (
	vmName    = "bench"
	firstPort = 7001
	timeout   = 10 * time.Minute
)

// Run measures the host, and then each engine.
func Run(ctx context.Context, o Options) ([]Result, error) {
	recipe := Guest
	recipe.Mirror = o.Mirror
	guest, err := recipe.Make(ctx, o.Tandem, o.Progress)
	if err != nil {
		return nil, err
	}
	o.Say("measuring the host")
	rates, err := measureNative(ctx, o, guest.Image)
	if err != nil {
		return nil, fmt.Errorf("run Redis on the host: %w", err)
	}
	results := []Result{{Engine: Native, Rates: rates}}
	for _, engine := range o.Engines {
		both, err := measureEngine(ctx, o, guest, engine)
		if err != nil {
			return nil, fmt.Errorf("engine %s: %w", engine, err)
		}
		results = append(results, both...)
	}
	return results, nil
}

// password keeps the other users of this host out of the servers.
var password = rand.Text()

// serverArgs are those of a Redis server that keeps its files in dir.
func serverArgs(port, dir string) []string {
	return []string{"--port", port, "--dir", dir, "--appenddirname", port, "--save", "", "--appendfsync", "always"}
}

// measureEngine boots a VM, measures it, gives it a backup, and measures it again.
func measureEngine(ctx context.Context, o Options, guest *stage.Guest, engine string) (results []Result, err error) {
	var ports []int
	for i := range o.CPUs {
		ports = append(ports, firstPort+i)
	}
	s, err := stage.New(ctx, stage.Options{Tandem: o.Tandem, Guest: guest, Memory: "512M", VMs: []string{vmName}, Ports: ports,
		Replicated: true, Timeout: 9 * time.Second, // a busy host must not look like a failure
		Flags: []string{"--engine", engine, "--cpus", strconv.Itoa(o.CPUs), "--max-delay", o.MaxDelay.String(), "--append", "quiet", "--hang-timeout", "10m"}})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	o.Say("booting a VM with --engine " + engine)
	primary, addrs, err := boot(ctx, s, ports)
	if err != nil {
		return nil, fmt.Errorf("%w%s", err, s.Diagnostics())
	}
	for _, protected := range []bool{false, true} {
		if protected {
			o.Say("giving it a backup")
			err = protect(ctx, s, primary)
		}
		result := Result{Engine: engine, Protected: protected}
		if err == nil {
			o.Say("measuring it")
			result.Rates, err = measure(ctx, addrs, o.Duration)
		}
		if err == nil && primary.Protected() != protected {
			err = errors.New("the VM has lost its backup meanwhile: run the benchmark when the host is less busy")
		}
		if err != nil {
			return nil, fmt.Errorf("%w%s", err, s.Diagnostics())
		}
		results = append(results, result)
	}
	return results, nil
}

// boot starts the VM and its servers, and returns their addresses on the host.
func boot(ctx context.Context, s *stage.Stage, ports []int) (primary *stage.Copy, addrs []string, err error) {
	if primary, err = s.Primary(vmName); err != nil {
		return nil, nil, err
	}
	err = child.Until(ctx, timeout, "the VM starts", func() bool { _, err := primary.Status(); return err == nil || primary.Ended() })
	if err != nil || primary.Ended() {
		return nil, nil, cmp.Or(err, errors.New("the VM has not started"))
	}
	sh, err := s.Shell(ctx, vmName)
	if err != nil {
		return nil, nil, err
	}
	defer sh.Close()
	for _, port := range ports {
		args := strings.Join(serverArgs(strconv.Itoa(port), "/var/lib/redis"), "' '")
		if out, err := sh.Run(ctx, "redis-server --daemonize yes --requirepass "+password+" '"+args+"'"); err != nil {
			return nil, nil, fmt.Errorf("start Redis: %w: %s", err, out)
		}
		addrs = append(addrs, s.Addr(vmName, port))
	}
	return primary, addrs, nil
}

func protect(ctx context.Context, s *stage.Stage, primary *stage.Copy) error {
	backup, err := s.Backup(primary)
	if err != nil {
		return err
	}
	err = child.Until(ctx, timeout, "the VM is protected", func() bool { return primary.Protected() || backup.Ended() })
	if backup.Ended() {
		return errors.New("the backup has ended")
	}
	return err
}

// SPDX-License-Identifier: Apache-2.0

// Package network measures a guest's network with and without a backup: iperf3 of
// Debian in both directions, and pings, through a tap and through the switch.
//
//	iperf3, ping ─ 1 Gbit/s ─ br0 ── tap ──► guest: iperf3 -s     alone, or
//	iperf3, ping ──────────── br0 ── tap ──► guest: iperf3 -s     with a backup
//	iperf3 ──── forward ── tandem switch ──► guest: iperf3 -s
//
// The first is the network of the paper (§4.2); the others go as fast as they can.
//
// All of it runs on this machine, in a network namespace of its own, so it must be
// root. Each round measures each row once, alternately alone and with a backup.
// Pings go to a VM with a backup and to one without by turns.
// The VM that is alone runs beside a second one that is as busy as a backup would be:
// contention for processors is not the price of fault tolerance. Each copy keeps to one of
// them, as on a host of its own.
package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
	"tandem/test/bench/pin"
	"tandem/test/bench/results"
)

type options struct {
	tandem   string
	rounds   int
	seconds  int
	networks []string
	modes    []string
	keep     string
	beside   bool
}

const inside = "TANDEM_NETBENCH"

// Set is the name of this benchmark.
const Set = "network"

// Run measures, and prints the results.
func Run(ctx context.Context, args []string, out io.Writer) error {
	var o options
	f := pflag.NewFlagSet("bench --set "+Set, pflag.ContinueOnError)
	f.String("set", Set, "what to run")
	f.StringVar(&o.tandem, "tandem", "bin/tandem", "the tandem to measure")
	f.IntVar(&o.rounds, "rounds", 3, "how often each row is measured")
	f.IntVar(&o.seconds, "seconds", 5, "of one measurement; 0 for pings alone")
	f.StringSliceVar(&o.networks, "networks", []string{gigabit, "tap", "switch"}, "networks to measure")
	f.StringSliceVar(&o.modes, "modes", []string{alone, paired}, "alone, and pair for a VM with a backup")
	f.StringVar(&o.keep, "keep", "", "folder for the diagnostics of all processes")
	f.BoolVar(&o.beside, "beside", true, "let the VM that is alone run beside a second one")
	if err := f.Parse(args); err != nil {
		return err
	}
	for _, tool := range []string{o.tandem, "iperf3", "ping", "ip", "tc"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w: make build, or apt-get install iperf3 iputils-ping iproute2", err)
		}
	}
	if o.seconds == 0 {
		o.modes = []string{paired}
	}
	g, err := recipe.Make(ctx, o.tandem, image.NewProgress(os.Stderr))
	if err != nil {
		return err
	}
	if os.Getenv(inside) == "" {
		return again(ctx)
	}
	if err := makeNetwork(); err != nil {
		return err
	}
	w := results.New(out, Set)
	for range o.rounds {
		for _, network := range o.networks {
			for _, mode := range o.modes {
				if err := measure(ctx, o, g, network, mode, w); err != nil {
					return fmt.Errorf("%s, %s: %w", network, mode, err)
				}
			}
		}
	}
	return nil
}

// again runs this program once more, in namespaces of its own.
func again(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, os.Args[1:]...)
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	err = cmd.Run()
	if errors.Is(err, unix.EPERM) {
		return fmt.Errorf("make namespaces: %w: run as root", err)
	}
	return err
}

// The guests' network. The second VM is there only to be busy.
const (
	hostAddr   = "10.77.0.1"
	guestAddr  = "10.77.0.2"
	besideAddr = "10.77.0.3"
	port       = 5201
)

func makeNetwork() error {
	err := unix.Mount("none", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	if err == nil {
		err = unix.Mount("sysfs", "/sys", "sysfs", 0, "")
	}
	if err != nil {
		return err
	}
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		return err
	}
	br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
	addr, _ := netlink.ParseAddr(hostAddr + "/24")
	if err := errors.Join(netlink.LinkAdd(br), netlink.AddrAdd(br, addr), netlink.LinkSetUp(br)); err != nil {
		return err
	}
	return makeClients()
}

// gigabit is a tap whose clients are hosts of their own, each at the end of a link of 1 Gbit/s
// in both directions: one for each VM.
const gigabit = "gigabit"

var clients = [2]string{"client", "client2"}

func makeClients() error {
	err := os.MkdirAll("/run/netns", 0o755)
	if err == nil {
		err = unix.Mount("netns", "/run/netns", "tmpfs", 0, "")
	}
	const rate = "root tbf rate 1gbit burst 256kb latency 20ms"
	for i, host := range clients {
		for _, line := range []string{
			"ip netns add HOST",
			"ip link add HOST type veth peer name eth0 netns HOST",
			"ip link set HOST master br0 up",
			fmt.Sprintf("ip -n HOST addr add 10.77.0.%d/24 dev eth0", 4+i),
			"ip -n HOST link set eth0 up",
			"tc qdisc add dev HOST " + rate,
			"tc -n HOST qdisc add dev eth0 " + rate,
		} {
			line = strings.ReplaceAll(line, "HOST", host)
			if err == nil {
				err = command(context.Background(), "", strings.Fields(line)...).Run()
			}
			if err != nil {
				return fmt.Errorf("%s: %w", line, err)
			}
		}
	}
	return nil
}

// command is run on a host of the network, or on this one.
func command(ctx context.Context, host string, args ...string) *exec.Cmd {
	if host != "" {
		args = append([]string{"ip", "netns", "exec", host}, args...)
	}
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

var recipe = stage.Recipe{Name: "network", Packages: []string{"iperf3"}, Size: 1 << 30,
	Prepare: `printf '#!/bin/sh\nexec iperf3 -s\n' >/etc/tandem/services/iperf3; chmod +x /etc/tandem/services/iperf3`}

// The modes: without a backup, and with one.
const (
	alone  = "alone"
	paired = "pair"
)

// The VM that is measured, and the one beside it.
const (
	first  = "vm"
	second = "vm2"
)

// world is what one measurement runs in.
type world struct {
	*stage.Stage
	o       options
	primary *stage.Copy // of the first VM
}

func measure(ctx context.Context, o options, g *stage.Guest, network, mode string, out *results.Writer) error {
	setup := stage.Options{Tandem: o.tandem, Guest: g, Memory: "512M", VMs: []string{first, second}, Ports: []int{port}, Timeout: 2 * time.Second}
	if network != "switch" {
		setup.Bridge = &stage.Bridge{Name: "br0", Addresses: map[string]netip.Prefix{first: netip.MustParsePrefix(guestAddr + "/24"), second: netip.MustParsePrefix(besideAddr + "/24")}}
	}
	s, err := stage.New(ctx, setup)
	if err != nil {
		return err
	}
	defer s.Close()
	if o.keep != "" {
		defer func() { _ = s.Keep(o.keep, network+"-"+mode) }() // the measurement counts without it
	}
	w, host := &world{Stage: s, o: o}, ""
	if err := w.start(ctx, mode); err != nil {
		return err
	}
	if network == gigabit {
		host = clients[0]
	}
	if network != "switch" && mode == paired {
		time.Sleep(settle)
		byTurns, err := pings(ctx, host)
		if err != nil {
			return err
		}
		for _, mode := range []string{alone, paired} {
			if times := slices.Sorted(slices.Values(byTurns[mode])); len(times) > 0 {
				out.Add(network+" ping", mode, results.Figures{"p50-sec": times[len(times)/2]})
			}
		}
	}
	if o.seconds == 0 {
		return nil
	}
	for _, dir := range []struct {
		name string
		more []string
	}{{"receive", nil}, {"transmit", []string{"-R"}}} {
		before := w.primary.CPUTime()
		v, err := w.iperf(ctx, host, mode, dir.more)
		spent := w.primary.CPUTime() - before
		if err != nil {
			return err
		}
		// The second figure is what a busy host would allow: the data for a second of the primary's CPU time.
		out.Add(network+" "+dir.name, mode, results.Figures{"Mbit/s": v, "Mbit/cpu-sec": v * float64(o.seconds) / spent.Seconds()})
	}
	return nil
}

// start runs the copies, each on a processor of its own, until the guests answer.
func (w *world) start(ctx context.Context, mode string) error {
	vms := []string{first}
	err := pin.OnCPU(0, func() (err error) { w.primary, err = w.Primary(first); return err })
	if err == nil && mode == paired {
		err = pin.OnCPU(1, func() error { _, err := w.Backup(w.primary); return err })
	}
	if err == nil && w.hasSecond(mode) {
		vms = append(vms, second)
		err = pin.OnCPU(1, func() error { _, err := w.Primary(second); return err })
	}
	if err != nil {
		return err
	}
	silent := func(vm string) bool {
		_, err := iperf(ctx, "", w.target(vm, "-n", "100K", "--connect-timeout", "1000"))
		return err != nil
	}
	return child.Until(ctx, 3*time.Minute, "the guests answer", func() bool { return !slices.ContainsFunc(vms, silent) && (mode == alone || w.primary.Protected()) })
}

// target returns the arguments with which iperf3 reaches a VM.
func (w *world) target(vm string, more ...string) []string {
	address, number, _ := strings.Cut(w.Addr(vm, port), ":")
	return append([]string{"-c", address, "-p", number}, more...)
}

// hasSecond says whether the second VM runs: as busy as the first that is alone, or for
// pings beside those to a pair.
func (w *world) hasSecond(mode string) bool { return mode == paired || w.o.beside }

// iperf measures the first VM, while the second is as busy, if there is one.
func (w *world) iperf(ctx context.Context, host, mode string, args []string) (float64, error) {
	if mode == alone && w.o.beside {
		from := host
		if host != "" {
			from = clients[1]
		}
		ctx, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _ = iperf(ctx, from, append(w.target(second, args...), "-t", fmt.Sprint(w.o.seconds+2)))
		}()
		defer func() { cancel(); <-done }()
		time.Sleep(time.Second)
	}
	// The server may still be busy with the end of the last test.
	for try := 1; ; try++ {
		v, err := iperf(ctx, host, append(w.target(first, args...), "-t", fmt.Sprint(w.o.seconds)))
		if err == nil || try == 3 || ctx.Err() != nil {
			return v, err
		}
		time.Sleep(2 * time.Second)
	}
}

// iperf returns what arrived, in Mbit/s.
func iperf(ctx context.Context, host string, args []string) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 60*time.Second)
	defer cancel()
	out, err := command(ctx, host, append(append([]string{"iperf3"}, args...), "-J")...).Output()
	var result struct {
		End struct {
			Received struct {
				Bits float64 `json:"bits_per_second"`
			} `json:"sum_received"`
		} `json:"end"`
		Error string `json:"error"`
	}
	if e := json.Unmarshal(out, &result); e != nil && err == nil {
		err = e
	}
	if err == nil && result.Error != "" { // some releases end with 0 all the same
		err = errors.New(result.Error)
	}
	if err != nil {
		return 0, fmt.Errorf("iperf3: %w", err)
	}
	return result.End.Received.Bits / 1e6, nil
}

// settle is how long the guests are given to come to rest after their boot.
const settle = 5 * time.Second

// pings returns round trips in seconds, to the pair and to the VM that is alone by turns.
func pings(ctx context.Context, host string) (times map[string][]float64, err error) {
	times = map[string][]float64{}
	for turn := 0; turn < 20 && err == nil; turn++ {
		for mode, addr := range map[string]string{paired: guestAddr, alone: besideAddr} {
			var more []float64
			more, err = ping(ctx, host, addr)
			times[mode] = append(times[mode], more...)
		}
	}
	return times, err
}

// ping returns round trips in seconds. With less than 10 ms from one to the next ping would
// wait busily, and take a processor from the copies.
func ping(ctx context.Context, host, addr string) (all []float64, err error) {
	out, err := command(ctx, host, "ping", "-c", "30", "-i", "0.02", addr).Output()
	if err != nil {
		return nil, fmt.Errorf("ping: %w: %s", err, out[max(0, len(out)-200):])
	}
	for line := range strings.Lines(string(out)) {
		if _, t, ok := strings.Cut(line, "time="); ok {
			var ms float64
			if _, err := fmt.Sscan(t, &ms); err == nil {
				all = append(all, ms/1e3)
			}
		}
	}
	return all, nil
}

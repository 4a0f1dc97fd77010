// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/base/proxy"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/ocf"
	"tandem/internal/cluster/uplink"
	"tandem/internal/host"
	"tandem/internal/host/kvm"
	"tandem/internal/image"
)

// Folders of the daemon.
const (
	stateFolder = "/var/lib/tandem"
	runFolder   = "/run/tandem"
)

// hostReserve is memory that a host keeps for itself, if nothing else was said.
const hostReserve = 1 << 30

// leastLANTimeout lets one probe of the LAN be lost.
const leastLANTimeout = 3 * time.Second

func nodeCommand() *cobra.Command {
	opt := local.Options{}
	var memory string
	var bounds confineFlag
	var lanProbe []net.IP
	c := &cobra.Command{
		Use:   "node",
		Short: "Run this host's daemon, which runs VMs and keeps them protected",
		Long: "Runs the VMs on this host, and gives a VM a new backup after a failure. Each copy of a VM is a\n" +
			"separate process, so you can restart the daemon while VMs keep running. On a host that is not in a\n" +
			"cluster yet, the daemon waits for tandem cluster init or tandem cluster join.",
		Args: args(0, 0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if opt.Memory, err = offered(memory); err != nil {
				return err
			}
			if opt.CPUs < 0 || opt.CPUs > cluster.MaxCPUs {
				return usageError{fmt.Errorf("--cpus %d: give 1 to %d, or leave it out", opt.CPUs, cluster.MaxCPUs)}
			}
			if err := bounds.check(); err != nil {
				return err
			}
			if opt.LAN.Timeout < leastLANTimeout {
				return usageError{fmt.Errorf("--lan-timeout %v: choose at least %v", opt.LAN.Timeout, leastLANTimeout)}
			}
			for _, ip := range lanProbe {
				if ip.To4() == nil {
					return usageError{fmt.Errorf("--lan-probe %v: give an IPv4 address, because the probe uses ARP", ip)}
				}
				opt.LAN.Targets = append(opt.LAN.Targets, netip.AddrFrom4([4]byte(ip.To4())))
			}
			opt.NeedUser, opt.Confine = c.Flags().Changed("user"), string(bounds)
			return runNode(c.Context(), opt)
		},
	}
	f := c.Flags()
	f.StringVar(&opt.State, "state", stateFolder, "directory for data that survives a reboot: certificates, etcd and console output")
	f.StringVar(&opt.Run, "run", runFolder, "directory for runtime data: sockets and process records")
	f.StringVar(&opt.Metrics, "metrics", "", "HOST:PORT on which to publish Prometheus metrics without authentication; default: none")
	f.StringVar(&opt.API, "api", "", "HOST:PORT on which to serve the HTTP API and the dashboard with TLS; default: the Unix socket only")
	f.StringVar(&opt.APICert, "api-cert", "", "PEM file with a certificate for --api that browsers trust; default: the host's certificate from the cluster's CA")
	f.StringVar(&opt.APIKey, "api-key", "", "PEM file with the private key for --api-cert")
	f.DurationVar(&opt.CertificateLife, "certificate-life", local.DefaultCertificateLife, "validity period of the host certificates that this host issues")
	f.IPSliceVar(&lanProbe, "lan-probe", nil, "IPv4 addresses on the VMs' LAN of which one must answer through the bridge; default: any machine on that LAN")
	f.DurationVar(&opt.LAN.Timeout, "lan-timeout", uplink.DefaultTimeout, "how long the LAN may be silent before VMs move to a host that reaches it; at least 3s")
	f.StringVar(&opt.CheckCommand, "check-command", "", "shell command that succeeds while this server can reach the guests' clients, such as a test of its BGP session; while it fails, VMs avoid this server")
	f.BoolVar(&opt.NoTestFrames, "no-test-frames", false, "send no test frames through the VMs' taps, for switch ports that limit the number of MAC addresses")
	addSecondAddress(f, &opt)
	f.StringVar(&opt.AddressAgents, "address-agents", ocf.DefaultPrograms, "directory of the programs that tandem address set may choose")
	f.StringVar(&memory, "memory", "", "memory available to VMs; default: all but 1G")
	f.IntVar(&opt.CPUs, "cpus", 0, "CPUs available to VMs, each of which takes four vCPUs; default: all of this host's")
	f.StringVar(&opt.User, "user", local.DefaultUser, "user that VM processes run as, if the daemon runs as root and the user exists; empty for root")
	bounds.add(f)
	f.Lookup("confine").Usage = "sandbox VM processes (see docs/SECURITY.md): auto (as far as the kernel allows), on (refuse to run otherwise) or off"
	return c
}

func witnessCommand() *cobra.Command {
	opt := local.Options{Witness: true}
	var token string
	var join client.JoinRequest
	c := &cobra.Command{
		Use:   "witness",
		Short: "Run a witness, the third vote for the quorum of a two-host cluster",
		Long: "A witness is an etcd member that runs no VMs. Its vote lets a cluster of two hosts keep its quorum\n" +
			"when one host fails, without the risk of split brain. It needs a join token only for its first\n" +
			"start. Any small machine will do, as long as it fails independently of the two hosts.",
		Example: "  tandem witness --token - --name w1 --address 10.0.0.9",
		Args:    args(0, 0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if token == "" {
				return runNode(c.Context(), opt)
			}
			if join.Token, err = joinToken(c, token); err != nil {
				return err
			}
			ctx, stop := context.WithCancel(c.Context())
			defer stop()
			joined := make(chan error, 1)
			go func() {
				err := joinWitness(ctx, opt.Run, join)
				if err != nil {
					stop()
				}
				joined <- err
			}()
			err = runNode(ctx, opt)
			select {
			case j := <-joined:
				return errors.Join(j, err)
			default:
				return err
			}
		},
	}
	f := c.Flags()
	f.StringVar(&opt.State, "state", stateFolder, "directory for certificates and etcd data")
	f.StringVar(&opt.Run, "run", runFolder, "directory for the Unix socket")
	f.StringVar(&opt.Metrics, "metrics", "", "HOST:PORT on which to publish Prometheus metrics without authentication; default: none")
	f.StringVar(&token, "token", "", "join token, for the first start; - asks for it or reads it from standard input, which hides it from other users")
	addMember(f, &join.Name, &join.Address, &join.Port, &join.Domain, &join.Labels)
	addSecondAddress(f, &opt)
	return c
}

func addSecondAddress(f *pflag.FlagSet, opt *local.Options) {
	f.Func("second-address", "this machine's `IP` address on a second network between the cluster's machines, which is used when the first fails", func(text string) error {
		ip, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil || ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" {
			return errors.New("give one of this machine's IP addresses, without a port or a prefix length")
		}
		opt.SecondAddress = ip.Unmap()
		return nil
	})
}

// joinWitness joins, unless this host is a member already.
func joinWitness(ctx context.Context, run string, join client.JoinRequest) error {
	daemon := client.NewClient(run)
	for {
		i, err := daemon.Info(ctx)
		if err == nil && i.Name != "" {
			return nil
		}
		if err == nil {
			return daemon.Join(ctx, join)
		}
		if !async.Sleep(ctx, pollEvery) {
			return err
		}
	}
}

func runNode(ctx context.Context, opt local.Options) (err error) {
	if err := proxy.Confine(); err != nil {
		return err
	}
	if opt.Executable, err = os.Executable(); err != nil {
		return err
	}
	images, err := image.DefaultStore()
	if err != nil {
		return err
	}
	opt.Images, opt.Versions, opt.Program, opt.Log = images.Dir, machineVersions(), readBuild().String(), diagnostics()
	opt.Guests = translatedGuests()
	if has, err := kvm.Probe(); err == nil {
		opt.CPUModel, opt.ScalesTSC = has.String(), has.ScalesTSC
	} else if kvm.HasHardware() {
		opt.Log.Info("this host runs no VMs with --engine kvm", "err", err)
	}
	if err := host.Prioritize(); err != nil {
		opt.Log.Info("could not raise this daemon's priority: busy VMs and other processes may delay its etcd", "err", err)
	}
	ended := make(chan struct{})
	defer close(ended)
	context.AfterFunc(ctx, func() {
		select {
		case <-ended:
		case <-time.After(daemonStopTime):
			opt.Log.Error("the daemon did not stop in time, and exits without cleaning up; its VMs keep running", "after", daemonStopTime)
			os.Exit(1)
		}
	})
	return node.Serve(ctx, opt)
}

// daemonStopTime bounds the stop of a daemon that is stuck, for example without file descriptors. systemd would wait far longer.
const daemonStopTime = time.Minute

// offered is the memory for VMs.
func offered(flag string) (int64, error) {
	if flag != "" {
		m, err := sizeOf("memory", flag)
		return int64(m), err
	}
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, fmt.Errorf("could not read the host's memory size: %w: give it with --memory", err)
	}
	for in := bufio.NewScanner(strings.NewReader(string(b))); in.Scan(); {
		if f := strings.Fields(in.Text()); len(f) > 1 && f[0] == "MemTotal:" {
			kb, err := strconv.ParseInt(f[1], 10, 64)
			if err == nil && kb<<10 > hostReserve {
				return kb<<10 - hostReserve, nil
			}
		}
	}
	return 0, errors.New("this host has too little memory to reserve 1G for itself: set the memory for VMs with --memory")
}

// addMember adds the flags by which a host describes itself.
func addMember(f *pflag.FlagSet, name, address *string, port *int, domain *string, labels *[]string) {
	host, _ := os.Hostname()
	f.StringVar(name, "name", host, "this host's name in the cluster")
	f.StringVar(address, "address", "", "IP address at which the other hosts reach this host")
	f.IntVar(port, "port", client.DefaultPort, "first of three TCP ports: for etcd clients, for etcd peers and for joining")
	f.StringVar(domain, "domain", "", "failure domain; give the same name to hosts that can fail together, such as those in one rack")
	f.StringArrayVar(labels, "label", nil, "label that VMs can require of their hosts; may be repeated")
}

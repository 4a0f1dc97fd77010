// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/internal/image"
	"tandem/test/lab"
	"tandem/test/result"
)

// startCallServices starts SIPp, which answers calls and echoes what arrives at its two media ports, and a Modbus server.
const startCallServices = "echo 4194304 >/proc/sys/net/core/rmem_default; " +
	"sipp -sn uas -i " + lab.LANGuest + " -p 5060 -mi " + lab.LANGuest + " -min_rtp_port 6000 -rtp_echo -nostdin >/dev/null & " +
	`python3 -c 'from pymodbus import server, datastore as d; server.StartTcpServer(d.ModbusServerContext(d.ModbusSlaveContext()), address=("", 502))' &`

// callSite is two servers with a guest that takes calls and Modbus polls.
type callSite struct {
	*lab.Lab
	image  string
	modbus net.Conn // one connection lasts through all faults
	raised int      // how often false alarms have raised the timeout
}

func newCallSite(t *testing.T) *callSite {
	lab.Binary(t)
	dir, err := lab.CachedImage(image.AMD64, "call-amd64", "sip-tester,python3-pymodbus", "--unpack-only", "--size", "512M")
	if err != nil {
		t.Fatal(err)
	}
	return &callSite{Lab: lab.NewTwoServers(t, lab.LANNetwork), image: lab.CopyImage(t, dir)}
}

func (s *callSite) startVM(failoverTime string) *lab.Console {
	s.Create("db", s.image, "--disk", "replicated", "--timeout", "300ms", "--failover-time", failoverTime)
	s.Until("the guest runs", lab.Patience, func() bool { return s.IsRunning("a", "db") })
	con := s.Console("a", "db")
	con.Expect(lab.Ready)
	con.TypeLine(startCallServices)
	s.connectModbus()
	return con
}

// keepFailoverTime undoes the longer timeout that false alarms give a VM, so that a call measures the setting that it names.
func (s *callSite) keepFailoverTime(failoverTime string) {
	s.Until("the VM has its own timeout", lab.Patience, func() bool {
		if !slices.ContainsFunc(s.VM("a", "db").Conditions, func(c client.Condition) bool { return c.Kind == condition.FalseAlarms }) {
			return true
		}
		s.raised++
		for _, value := range []string{"1s", failoverTime} { // another setting starts a new count
			s.Ask("a", "set", "db", "--failover-time", value)
			time.Sleep(2 * time.Second)
		}
		return false
	})
}

func (s *callSite) connectModbus() {
	s.Until("the Modbus server listens", 5*time.Minute, func() bool {
		var err error
		s.modbus, err = s.Dial(lab.LANGuest + ":502")
		return err == nil
	})
	s.T.Cleanup(func() { s.modbus.Close() })
}

func (s *callSite) dialUDP(port string) (conn net.Conn) {
	s.Must(s.Inside(lab.World, func() (err error) {
		conn, err = net.Dial("udp", lab.LANGuest+":"+port)
		return err
	}))
	s.Must(conn.(*net.UDPConn).SetReadBuffer(4 << 20))
	return conn
}

// callFigures are what the clients have seen in some calls.
type callFigures struct {
	udp, tcp            []time.Duration // the longest pause of each call
	sent, lost, doubled int
}

func (f callFigures) String() string {
	spread := func(all []time.Duration) string {
		return fmt.Sprintf("%d ms (at most %d)", slices.Sorted(slices.Values(all))[len(all)/2].Milliseconds(), slices.Max(all).Milliseconds())
	}
	return fmt.Sprintf("datagrams paused for %s and Modbus for %s; %d of %d datagrams were lost and %d doubled", spread(f.udp), spread(f.tcp), f.lost, f.sent, f.doubled)
}

func (f callFigures) longest() time.Duration { return slices.Max(slices.Concat(f.udp, f.tcp)) }

// call lets something happen in the middle of a call, beside 1,000 datagrams a second and the Modbus polls.
func (s *callSite) call(f *callFigures, happen func()) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(s.T.Context())
	defer stop()
	var voice, numbered streamResult
	audio, video := s.dialUDP("6000"), s.dialUDP("6002")
	clients.Go(func() { voice = streamRTP(ctx, audio, 20*time.Millisecond) })
	clients.Go(func() { numbered = streamRTP(ctx, video, time.Millisecond) })
	clients.Go(func() {
		polls, err := pollModbus(ctx, s.modbus)
		if f.tcp = append(f.tcp, polls.longest); err != nil {
			s.T.Error("Modbus:", err)
		}
	})
	clients.Go(func() {
		if out, err := s.InWorld("sipp", "-sn", "uac", "-i", "10.99.0.1", "-m", "1", "-d", "4000", "-nostdin", "-timeout", "60s", "-timeout_error", lab.LANGuest).CombinedOutput(); err != nil {
			s.T.Errorf("the call was dropped: %v\n%s", err, out)
		}
	})
	time.Sleep(time.Second)
	happen()
	time.Sleep(time.Second)
	stop()
	clients.Wait()
	f.udp = append(f.udp, numbered.longest)
	f.sent, f.lost, f.doubled = f.sent+voice.sent+numbered.sent, f.lost+voice.lost+numbered.lost, f.doubled+voice.doubled+numbered.doubled
}

func (s *callSite) report(format string, args ...any) {
	s.T.Logf(format, args...)
	s.Must(result.Add(fmt.Sprintf(format, args...)))
}

// callFaults take the primary's host, and return the host that has lost power, if any.
var callFaults = []struct {
	name     string
	lossless bool
	do       func(l *lab.Lab, primary string) (off string)
}{
	{"no fault", true, func(*lab.Lab, string) string { return "" }},
	{"a move", true, func(l *lab.Lab, primary string) string {
		l.Ask("w", "migrate", "db", "--to", lab.OtherServer(primary))
		return ""
	}},
	{"a killed primary", false, func(l *lab.Lab, primary string) string { killCopy(l, primary); return "" }},
	{"a power cut at the primary", false, func(l *lab.Lab, primary string) string { l.CutPower(primary); return primary }},
	{"a power cut at the backup", false, func(l *lab.Lab, primary string) string {
		l.CutPower(lab.OtherServer(primary))
		return lab.OtherServer(primary)
	}},
}

// No call and no Modbus connection ends with a move, a kill or a power cut, and a move loses and doubles no datagram.
func TestCall(t *testing.T) {
	tier.Trial(t)
	for name, failoverTime := range map[string]string{"default": "0", "50ms": "50ms"} {
		t.Run(name, func(t *testing.T) {
			s := newCallSite(t)
			s.startVM(failoverTime)
			s.Protected("db")
			s.call(&callFigures{}, func() {}) // the JIT translates the services
			var cold callFigures              // a new backup's JIT has to do that too
			var longest time.Duration
			for _, fault := range callFaults {
				var f callFigures
				for range tier.Rounds(5) {
					s.Protected("db")
					s.call(&cold, func() {})
					s.keepFailoverTime(failoverTime)
					primary, off := s.Protected("db").Primary.Node, ""
					if s.call(&f, func() { off = fault.do(s.Lab, primary) }); off != "" {
						s.ClearAway(off)
						s.PowerOn(off)
					}
					s.Until("a backup runs", lab.Patience, func() bool { return off == "" || s.VM(off, "db").Protected })
				}
				longest = max(longest, f.longest())
				t.Logf("%s: %v.", fault.name, f)
				if fault.lossless && f.lost+f.doubled > 0 {
					t.Errorf("%s must lose and double nothing", fault.name)
				}
			}
			t.Logf("The first call after a fault: %v.", cold)
			s.report("With the %s failover time, the longest pause was %d ms, and false alarms raised the timeout %d times.", name, max(longest, cold.longest()).Milliseconds(), s.raised)
			t.Log(s.Ask("a", "events", "db"))
		})
	}
}

// A busy guest keeps its calls and its connection through all false alarms of a short failover time, which are counted.
func TestFalseAlarms(t *testing.T) {
	tier.Trial(t)
	s := newCallSite(t)
	s.startVM("50ms").TypeLine("while sleep 8; do timeout 2 sh -c 'while :; do :; done'; done &")
	first, during := s.Protected("db").Epoch, tier.Duration(time.Hour)
	var f callFigures
	for end := time.Now().Add(during); time.Now().Before(end) && !t.Failed(); {
		s.call(&f, func() { time.Sleep(10 * time.Second) })
	}
	s.report("There were %d false alarms in %v: %v.", s.Protected("db").Epoch-first, during, f)
}

// The same guest and clients survive QEMU's live migration on the same bridges, whose figures stand beside those of TestCall.
func TestCallOnQEMU(t *testing.T) {
	tier.Trial(t)
	s := newCallSite(t)
	for _, host := range []string{"a", "b"} {
		s.IP("-n", s.NS(host), "tuntap", "add", "q0", "mode", "tap", "vnet_hdr")
		s.IP("-n", s.NS(host), "link", "set", "q0", "master", "br0", "up")
	}
	host := "a"
	running := s.startQEMU(host)
	s.Until("the guest has booted", 5*time.Minute, func() bool {
		return regexp.MustCompile(lab.Ready).Match(lab.Must(os.ReadFile(s.Path(host, "qemu.log"))))
	})
	lab.Must(io.WriteString(running.keys, startCallServices+"\n"))
	s.connectModbus()
	s.call(&callFigures{}, func() {})
	var f callFigures
	for range tier.Rounds(5) {
		host = lab.OtherServer(host)
		to := "tcp:" + s.Address(host) + ":4444"
		next := s.startQEMU(host, "-incoming", to)
		s.call(&f, func() {
			lab.Must(io.WriteString(running.monitor, "migrate "+to+"\nquit\n"))
			s.Must(running.cmd.Wait())
		})
		running = next
	}
	s.report("QEMU, a move: %v.", f)
}

type qemuGuest struct {
	cmd     *exec.Cmd
	keys    io.Writer
	monitor net.Conn
}

func (s *callSite) startQEMU(host string, more ...string) (q qemuGuest) {
	socket, log := s.Path(host, "qemu.sock"), lab.Must(os.Create(s.Path(host, "qemu.log")))
	defer log.Close()
	q.cmd = exec.CommandContext(s.T.Context(), "ip", append([]string{"netns", "exec", s.NS(host), "qemu-system-x86_64", "-accel", "tcg", "-m", "256", "-nodefaults", "-display", "none",
		"-serial", "stdio", "-monitor", "unix:" + socket + ",server,nowait", "-kernel", s.image + "/kernel", "-initrd", s.image + "/initrd",
		"-append", "root=/dev/vda rw console=ttyS0 tandem.ip=" + lab.LANGuest + "/24", "-drive", "if=virtio,format=raw,file=" + s.image + "/disk.raw",
		"-netdev", "tap,id=n,ifname=q0,script=no,downscript=no", "-device", "virtio-net-pci,netdev=n,romfile="}, more...)...)
	q.keys, q.cmd.Stdout, q.cmd.Stderr = lab.Must(q.cmd.StdinPipe()), log, log
	s.Must(q.cmd.Start())
	s.Until("QEMU's monitor listens", lab.Patience, func() bool {
		var err error
		q.monitor, err = net.Dial("unix", socket)
		return err == nil
	})
	s.T.Cleanup(func() { q.monitor.Close() })
	return q
}

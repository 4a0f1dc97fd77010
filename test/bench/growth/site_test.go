// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package growth

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/crane"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"golang.org/x/sys/unix"

	"tandem/client"
)

// The usual size.
const (
	usualVMs       = 10
	usualSnapshots = 10   // of db
	usualEvents    = 20   // of db; the cluster keeps ten times as many
	usualRuns      = 3    // of old in the archive, each with a base and its log
	usualFiles     = 1000 // in a container's image, and on the disk of old
)

// site is a cluster of one server. Its VM db has the snapshots and the events, old has the archive, and busy runs.
type site struct {
	scale  int
	dir    string // the working directory of the commands
	daemon *exec.Cmd
	http   http.Client
}

const createFlags = " --kernel $DIR/kernel --memory 64M --disk replicated,size=1M"

func newSite(b *testing.B, scale, port int) *site {
	dir, err := os.MkdirTemp("", "tdm") // b.TempDir is too long for a socket
	must(b, err)
	b.Cleanup(func() { os.RemoveAll(dir) })
	s := &site{scale: scale, dir: dir}
	s.http.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "run", client.Socket))
	}}
	must(b, cmp.Or(os.WriteFile(filepath.Join(dir, "kernel"), sleepingKernel(), 0o644), os.Mkdir(filepath.Join(dir, "archive"), 0o755),
		writeContainer(filepath.Join(dir, "container"), scale*usualFiles)))
	s.daemon = s.command("exec tandem node --run $DIR/run --state $DIR/state --memory 8G --user=")
	must(b, s.daemon.Start())
	b.Cleanup(func() {
		for _, vm := range []string{"busy", "db", "old"} { // copies outlive their daemon
			_, _, _ = s.run("tandem stop --yes " + vm)
		}
		_ = s.daemon.Process.Signal(syscall.SIGTERM)
		_ = s.daemon.Wait()
	})
	s.must(b, "until test -S run/"+client.Socket+"; do sleep 0.1; done; tandem cluster init --name a --address 127.0.0.1 --port "+fmt.Sprint(port))
	s.fill(b)
	return s
}

func (s *site) fill(b *testing.B) {
	key := regexp.MustCompile(`TANDEM-KEY[A-Z0-9-]+`).FindString(s.must(b, "tandem archive add nas $DIR/archive"))
	s.must(b, "echo "+key+" >key && tandem archive confirm nas --key-file key")
	s.must(b, "tandem create db"+createFlags+" && tandem create busy --start"+createFlags)
	s.must(b, "tandem image pull oci:container files --size 128M && tandem create old --archive nas --kernel $DIR/kernel --memory 64M --disk replicated,size=128M")
	s.must(b, "dd if=images/files/disk.raw of=$(ls state/disks/old/*.raw) bs=64K conv=notrunc,sparse") // the guest never reads these files
	repeat := func(count int, script string) {
		for i := range count {
			s.must(b, fmt.Sprintf("i=%d; %s", i, script))
		}
	}
	repeat(s.scale*usualRuns, "tandem start old && until tandem info old | grep '^history.*would be lost' | grep -qv 'base is being'; do sleep 0.1; done; tandem stop old --yes")
	repeat(s.scale*usualSnapshots, "tandem snapshot create db")
	repeat(s.scale*usualEvents, "tandem set db --start-order $i")
	repeat(s.scale*usualVMs-3, "tandem create vm$i --kernel $DIR/kernel --memory 64M")
}

// sleepingKernel is a RISC-V Image that only waits for interrupts.
func sleepingKernel() []byte {
	const wfi, jumpBack = 0x10500073, 0xffdff06f
	image, _ := binary.Append(nil, binary.LittleEndian, []uint64{jumpBack<<32 | wfi, 2 << 20, 4096, 0, 2, 0})
	return append(append(image, "RISCV\x00\x00\x00RSC\x05"...), make([]byte, 4036)...)
}

// writeContainer writes an OCI layout with one image.
func writeContainer(dir string, files int) error {
	content := map[string][]byte{}
	for i := range files {
		content[fmt.Sprintf("d%d/f%d", i%10, i)] = []byte(fmt.Sprint(i))
	}
	image, err := crane.Image(content)
	if err != nil {
		return err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return err
	}
	config.OS, config.Architecture, config.Config = "linux", "amd64", v1.Config{Cmd: []string{"/d0/f0"}}
	if image, err = mutate.ConfigFile(image, config); err != nil {
		return err
	}
	return crane.SaveOCI(image, dir)
}

// command prepares a line of the shell, in which tandem is the program that is measured.
func (s *site) command(script string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", strings.ReplaceAll(script, "tandem ", `"$TANDEM" `))
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "DIR="+s.dir, "TANDEM_RUN="+s.dir+"/run", "TANDEM_IMAGES="+s.dir+"/images")
	return cmd
}

func (s *site) run(script string) (output string, cpu time.Duration, _ error) {
	cmd := s.command(script)
	text, err := cmd.CombinedOutput()
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w: %.300s", script, err, text)
	}
	return string(text), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

func (s *site) must(b *testing.B, script string) string {
	b.Helper()
	output, _, err := s.run(script)
	must(b, err)
	return output
}

func (s *site) get(path string) ([]byte, error) {
	resp, err := s.http.Get("http://localhost" + path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %w", path, client.Problem(resp))
	}
	return io.ReadAll(resp.Body)
}

// daemonCPU reads the daemon's CPU clock, whose number clock_getcpuclockid(3) makes in the same way.
func (s *site) daemonCPU(b *testing.B) time.Duration {
	var t unix.Timespec
	must(b, unix.ClockGettime(int32(^s.daemon.Process.Pid<<3|2), &t))
	return time.Duration(t.Nano())
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

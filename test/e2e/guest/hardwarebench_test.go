// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/test/lab"
)

// modelLoad is a row of TestMeasureModels. run returns its throughput in MB/s.
type modelLoad struct {
	name string
	run  func(p *lab.Replicas, sh *stage.Shell, length time.Duration) float64
}

var modelLoads = []modelLoad{
	{"random reads, 4 KiB x 32", fioRate("randread", "4k", 32)},
	{"random writes, 4 KiB x 32", fioRate("randwrite", "4k", 32)},
	{"sequential reads, 1 MiB x 4", fioRate("read", "1m", 4)},
	{"sequential writes, 1 MiB x 4", fioRate("write", "1m", 4)},
	{"TCP to the guest", streamRate("sh -c 'exec dd of=/dev/null bs=256k 2>&1'", func(c net.Conn, b []byte) (int, error) { return c.Write(b) })},
	{"TCP from the guest", streamRate("dd if=/dev/zero bs=256k", func(c net.Conn, b []byte) (int, error) { return io.ReadFull(c, b) })},
}

// TestMeasureModels prints the throughput of each model beside virtio's, without and with a backup. The disk is on a
// store, and the card is on a switch. Each load runs for ten seconds.
func TestMeasureModels(t *testing.T) {
	tier.Trial(t)
	rates := map[string][]float64{}
	var rows []string
	for _, models := range [][2]string{{"virtio", "virtio"}, {"nvme", "e1000e"}, {"sata", "e1000e"}} {
		t.Run(models[0], func(t *testing.T) {
			p, sh := withModels(t, models[0], models[1])
			for i, mode := range []string{"alone", "protected"} {
				p.Grow(1 + i)
				for _, l := range modelLoads {
					row := l.name + ", " + mode
					if rates[row] = append(rates[row], l.run(p, sh, 10*time.Second)); len(rates[row]) == 1 {
						rows = append(rows, row)
					}
				}
			}
		})
	}
	var table strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&table, "\n| %s |", row)
		for _, rate := range rates[row] {
			fmt.Fprintf(&table, " %.0f (%.0f%%) |", rate, 100*rate/rates[row][0])
		}
	}
	t.Logf("\n| MB/s | virtio | NVMe, e1000e | SATA, e1000e |\n|---|---|---|---|%s", &table)
}

func fioRate(pattern, block string, depth int) func(*lab.Replicas, *stage.Shell, time.Duration) float64 {
	return func(p *lab.Replicas, sh *stage.Shell, length time.Duration) float64 {
		out, err := sh.Run(p.T.Context(), fmt.Sprintf("fio --output-format=json --name=m --filename=/var/tmp/m --size=256m --overwrite=1 --direct=1 --ioengine=libaio "+
			"--rw=%s --bs=%s --iodepth=%d --time_based --runtime=%.0f", pattern, block, depth, length.Seconds()))
		p.Must(err)
		type side struct {
			Rate float64 `json:"bw_bytes"`
		}
		var report struct{ Jobs [1]struct{ Read, Write side } }
		p.Must(json.Unmarshal([]byte(out), &report))
		return (report.Jobs[0].Read.Rate + report.Jobs[0].Write.Rate) / 1e6
	}
}

// streamRate connects to a program in the guest, and moves data for a time.
func streamRate(program string, move func(net.Conn, []byte) (int, error)) func(*lab.Replicas, *stage.Shell, time.Duration) float64 {
	return func(p *lab.Replicas, sh *stage.Shell, length time.Duration) float64 {
		_, err := sh.Run(p.T.Context(), fmt.Sprintf("busybox nc -l -p %d -e %s </dev/null >/dev/null 2>&1 &\n"+
			"until busybox netstat -ltn | grep -q :%[1]d; do sleep 0.1; done", streamPort, program))
		p.Must(err)
		c, err := net.Dial("tcp", p.S.Addr(lab.ReplicasVM, streamPort))
		p.Must(err)
		defer c.Close()
		buffer, total, began := make([]byte, 1<<20), 0, time.Now()
		for time.Since(began) < length {
			n, err := move(c, buffer)
			p.Must(err)
			total += n
		}
		return float64(total) / time.Since(began).Seconds() / 1e6
	}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// Messages of the recorder's stream, as docs/internals/formats.md specifies them.
var (
	streamSnapshot = "B\x10\x00\x00\x00" + strings.Repeat("\x00", 16) + "C\x00\x00\x00\x00"
	streamFailure  = "F\x04\x00\x00\x00gone"
	streamOff      = "E\x03\x00\x00\x00off"
)

// scriptedCluster answers each request for a recorder with the next stream, and refuses it for "".
// The VM is off once the streams have run out.
type scriptedCluster struct {
	streams   []string
	failsOver bool // before each look at the VM
	epoch     uint64
}

func (s *scriptedCluster) VM(context.Context, string) (v client.VMInfo, _ error) {
	if s.failsOver {
		s.epoch++
	}
	v.Power, v.Epoch = len(s.streams) > 0, s.epoch
	return v, nil
}

func (s *scriptedCluster) Record(context.Context, string, time.Duration) (net.Conn, error) {
	stream := s.streams[0]
	if s.streams = s.streams[1:]; stream == "" {
		return nil, errors.New("no primary")
	}
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		_, _ = io.WriteString(theirs, stream) // the client may close first
	}()
	return ours, nil
}

// A recording continues in a new file after its recorder has failed, and gives up only if that keeps
// happening without a failover.
func TestRecordingContinues(t *testing.T) {
	failed := streamSnapshot + streamFailure
	many := []string{failed, failed, failed, failed, failed, failed}
	for name, c := range map[string]struct {
		cluster scriptedCluster
		files   int
		why     string
		fails   bool
	}{
		"a failover":              {scriptedCluster{streams: []string{failed, "", streamFailure, streamSnapshot + streamOff}}, 2, "off", false},
		"a lost host":             {scriptedCluster{streams: []string{streamSnapshot, streamSnapshot}}, 2, "the VM was powered off", false},
		"many failovers":          {scriptedCluster{streams: many, failsOver: true}, 6, "the VM was powered off", false},
		"many failures":           {scriptedCluster{streams: many}, maxBrief, "5 recorders in a row have failed: gone", true},
		"a first refusal":         {scriptedCluster{streams: []string{"", failed}}, 0, "no primary", true},
		"a first failure":         {scriptedCluster{streams: []string{streamFailure, streamSnapshot + streamOff}}, 1, "off", false},
		"no first snapshot":       {scriptedCluster{streams: []string{streamFailure, streamFailure, failed}}, 0, "nothing was recorded: gone", true},
		"a stream that is faulty": {scriptedCluster{streams: []string{streamSnapshot + streamSnapshot, failed}}, 1, "invalid data", true},
	} {
		path := filepath.Join(t.TempDir(), "flight")
		r := recording{cluster: &c.cluster, vm: "web", path: path, news: io.Discard}
		last, err := r.run(t.Context())
		if err != nil {
			last.Why = err.Error()
		}
		files, _ := filepath.Glob(path + "*")
		if (err != nil) != c.fails || !strings.Contains(last.Why, c.why) || len(files) != c.files {
			t.Errorf("%s: it ended with %q (error: %v), and left %q", name, last.Why, err != nil, files)
		} else if c.files > 0 && (last.File != files[c.files-1] || len(last.Earlier) != c.files-1) {
			t.Errorf("%s: it reports %s after %q, and left %q", name, last.File, last.Earlier, files)
		}
	}
}

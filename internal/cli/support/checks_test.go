// SPDX-License-Identifier: Apache-2.0

package support

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"
	"time"
)

// No text of a check reaches a bundle, from a record or from an event that quotes it, and JSON stays JSON.
func TestChecksAreLeftOut(t *testing.T) {
	spec := map[string][]string{"checks": {`tcp:1,send="]`, `tcp:6379,send=AUTH hunter2\r\n`}, "check_commands": {`redis-cli -a "hunter2" ping`}}
	flat, _ := json.Marshal(spec)
	for _, v := range []any{spec, "change the settings " + string(flat), string(flat[:45]), `--check "tcp:0,send=hunter2": give a port`} {
		text, _ := json.MarshalIndent(map[string]any{"a": v, "name": "db"}, "", "  ")
		got := New(io.Discard, "x", time.Now()).redact(text)
		if bytes.Contains(got, []byte("hunter2")) || !json.Valid(got) || !bytes.Contains(got, []byte(`"db"`)) {
			t.Errorf("%s became %s", text, got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
)

// The code of an answer decides whether the daemon lacks a route or wants a confirmation, and its text does not.
func TestCodesDecide(t *testing.T) {
	const text = "there is no GET /v1/vms: it is needed" + unconfirmedText
	for _, code := range []Reason{NoSuch("route"), NoSuch("VM"), NeedsConfirmation} {
		_, err := NewClientOver(refusing{Error: text, Code: code}).VMs(t.Context())
		if _, asks := Unconfirmed(err); errors.Is(err, ErrOlder) != (code == NoSuch("route")) || asks != (code == NeedsConfirmation) {
			t.Errorf("%s: %v", code, err)
		}
	}
}

// refusing gives the same answer to every request.
type refusing ProblemBody

func (p refusing) RoundTrip(*http.Request) (*http.Response, error) {
	body, err := json.Marshal(p)
	return &http.Response{StatusCode: http.StatusNotFound, Body: io.NopCloser(bytes.NewReader(body))}, err
}

// FuzzToken shows that a text is refused, or a token that stays itself when it is
// printed again.
func FuzzToken(f *testing.F) {
	f.Add(JoinToken{Join: []string{"10.0.0.1:7372"}, Fingerprint: strings.Repeat("0a", 32), Secret: "s"}.String())
	f.Add("tandem1.e30")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseJoinToken(text)
		if err != nil {
			return
		}
		if again, err := ParseJoinToken(token.String()); err != nil || again.String() != token.String() {
			t.Errorf("%v becomes %v, %v", token, again, err)
		}
	})
}

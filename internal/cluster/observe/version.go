// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
)

// VersionOf identifies all that an operator has set for a VM. Unlike the record's revision, it stays when the VM moves or restarts.
func VersionOf(s *registry.Snapshot, v registry.VM) string {
	settings := []any{v.Made, v.Spec, v.FT, s.Template(v)}
	if r := s.Schedule(v); r != nil {
		schedule := ScheduleOf(*r)
		settings = append(settings, schedule.Every, schedule.Keep)
	}
	if verification := VerificationOf(s, v); verification != nil {
		settings = append(settings, verification.Every, verification.Rate)
	}
	text, _ := json.Marshal(settings) // all of them were read from JSON
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// CheckVersion refuses a request that was made from another version of a VM.
func CheckVersion(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	if was := api.IfMatch(ctx); was == "" || was == VersionOf(s, v) {
		return nil
	}
	return client.Failure{Code: http.StatusPreconditionFailed, Reason: client.Outdated,
		Err: fmt.Errorf("%s was changed after you had looked at it, so nothing was done: look at it again, and then repeat your change", v.Name)}
}

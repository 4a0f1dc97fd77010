// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
	"time"

	"tandem/internal/image"
	"tandem/test/bench/results"
)

//go:embed stack.sh
var stackScript string

// checkPeriod is the default for Docker's health checks, and for the check that a cluster makes of a Compose project.
const checkPeriod = 30 * time.Second

func (c *contender) stackImage(ctx context.Context) (*image.Image, error) {
	dir := filepath.Join(c.images, "stack")
	if err := runAloud(ctx, "sh", "-ec", stackScript, dir); err != nil {
		return nil, err
	}
	return c.image(ctx, "stack", "--compose", filepath.Join(dir, "compose.yaml"), "--load", filepath.Join(dir, "web.tar"))
}

// measureStack measures the rows of a guest with a Compose project.
func measureStack(ctx context.Context, v *vm, note recorder) error {
	if err := v.awaitBoot(ctx, "first boot with five containers", note); err != nil {
		return err
	}
	if err := measureGroup(ctx, v.shell, containers, note); err != nil {
		return err
	}
	// A unit stands in for the cluster's check, because a login would cost more than that. Its first run is left out.
	if _, err := v.run(ctx, fmt.Sprintf(`until check-containers; do sleep 2; done; sync
		systemd-run sh -c 'sleep 10; while check-containers; do sleep %.0f; done'`, checkPeriod.Seconds())); err != nil {
		return err
	}
	before := v.process.CPUTime()
	select {
	case <-ctx.Done():
	case <-time.After(checkPeriod):
		note("five idle containers with checks", results.Figures{"cores": float64(v.process.CPUTime()-before) / float64(checkPeriod)})
	}
	_, err := v.run(ctx, "check-containers")
	return err
}

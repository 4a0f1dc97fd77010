// SPDX-License-Identifier: Apache-2.0

package server

import (
	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

func checkpointsOf(r *replica.Replica) *control.Checkpoints {
	cfg, n := r.Machine().Config(), r.Stats().Checkpoints
	if !cfg.Checkpoints {
		return nil
	}
	c := &control.Checkpoints{Count: n.Count, Paused: seconds(n.Paused), Waited: seconds(n.Waited), LongestPause: seconds(n.LongestPause),
		Rested: seconds(n.Rested), LinkLimits: n.LinkLimits, Compared: n.Compared, Changed: n.Changed, Bytes: n.Bytes, Swept: n.Swept, WholeMemory: n.WholeMemory}
	if cfg.CPU.Exists() {
		c.CPUModel, c.Threads = cfg.CPU.String(), cfg.Harts
	}
	return c
}

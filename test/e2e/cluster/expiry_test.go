// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

// As a daemon's clock nears the end of a token and then of the CA, its status warns. A new token ends the first warning, and the cluster
// replaces its CA by itself.
func TestExpiryWarnings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const day = 24 * time.Hour
	l := lab.New(t, "a")
	l.FormCluster("a")
	l.Ask("a", "cluster", "token", "create", "--name", "backup", "--role", "view", "--expires", "30d")

	back := l.StepClock("a", 24*day)
	l.AwaitWarning("a", condition.TokenExpiring, true)
	l.Ask("a", "cluster", "token", "create", "--name", "backup", "--role", "view", "--expires", "3650d")
	l.AwaitWarning("a", condition.TokenExpiring, false)
	back()

	l.StepClock("a", (3650-179)*day)
	l.AwaitWarning("a", condition.CAExpiring, true)
	l.StepClock("a", (3650-79)*day)
	l.AwaitWarning("a", condition.CAExpiring, false)
}

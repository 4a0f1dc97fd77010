// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"strings"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// Meaning is all that follows from a kind of condition.
type Meaning struct {
	Kind     client.ConditionKind
	Severity client.Severity
	Status   Status       // that it gives a VM, if it costs the VM its protection
	Affects  Question     // the answers that it makes no, or else unknown
	Doubt    client.Doubt // why they are unknown
	Traits   Trait
	Message  notify.Kind // that tells of it
	Means    string      // for the manual
	Remedy   string      // with {vm}, {subject} and {host}

	// Supersedes leaves out the findings that have all of these traits, because they mean nothing beside this one.
	Supersedes Trait
}

// Status is a VM's protection in the released words.
type Status string

// The statuses.
const (
	StatusProtected   Status = "protected"
	StatusCrashed     Status = "not protected: guest crashed"
	StatusNotRunning  Status = "not protected: not running"
	StatusStoreDown   Status = "not protected: store down"
	StatusDiskDown    Status = "not protected: disk down"
	StatusDriveDown   Status = "not protected: drive down"
	StatusSwitchDown  Status = "not protected: switch down"
	StatusBridgeDown  Status = "not protected: bridge down"
	StatusUplinkDown  Status = "not protected: uplink down"
	StatusDisabled    Status = "not protected: disabled"
	StatusNoArbiter   Status = "not protected: no arbiter"
	StatusNeedsBackup Status = "not protected: needs backup"
	StatusServiceDown Status = "not protected: service down"
	StatusUnproven    Status = "not protected: unproven"
	StatusStarting    Status = "not protected: starting"
	StatusNoWitness   Status = "not protected: no witness" // the best one in a cluster of two
)

// Question is a set of the two questions about a VM.
type Question uint8

// The questions.
const (
	Guest    Question = 1 << iota // does the guest answer?
	Failover                      // would a failover work?
)

// Trait is a set of further properties.
type Trait uint8

// The traits.
const (
	InGuest   Trait = 1 << iota // a backup runs the same guest, so it may be no better off
	Outside                     // it can make a check fail, and a reboot of the guest would not help
	Transient                   // it ends by itself
	OfCluster                   // it is never about one VM
	Obvious                     // the status says as much as the summary
	Probed                      // it comes from asking the guest, which takes a primary that runs
)

// Is reports whether the kind has a trait.
func (m Meaning) Is(t Trait) bool { return m.Traits&t != 0 }

const alsoReported = "If clients are not served, the status also has a critical condition that says so."

// Effect says what a kind of condition means for the clients.
func (m Meaning) Effect() string {
	switch {
	case m.Kind == NoQuorum:
		return "The VMs here keep running, but a VM that loses its other copy meanwhile stops answering clients."
	case m.Kind == NoBackup, m.Kind == FTOff:
		return "The loss of the VM's server would interrupt its clients. " + alsoReported
	case m.Affects&Guest != 0 && m.Doubt == "":
		return "Clients are not served."
	case m.Affects&Guest != 0:
		return "It is not known whether clients are served."
	case m.Affects != 0 && m.Doubt == "":
		return "A failover may not work. " + alsoReported
	case m.Affects != 0:
		return "Clients are not affected, but it is not known whether a failover would work."
	}
	return alsoReported
}

// Advice is the remedy for any VM and any host.
func (m Meaning) Advice() string {
	return strings.NewReplacer("{vm}", "VM", "{subject}", "NAME", "{host}", "HOST").Replace(m.Remedy)
}

var ranks = func() map[client.ConditionKind]int {
	all := map[client.ConditionKind]int{}
	for at, m := range Table {
		all[m.Kind] = at
	}
	return all
}()

func rank(kind client.ConditionKind) int { return ranks[kind] }

// Of returns the meaning of a kind. It is empty for a kind of a later release.
func Of(kind client.ConditionKind) Meaning {
	if at, known := ranks[kind]; known {
		return Table[at]
	}
	return Meaning{}
}

// Accepted reports whether a condition is a doubt that nobody has to resolve. Muting a known fault accepts nothing:
// the VM does not become protected by that. Nor does it by a mute of the whole VM.
func Accepted(c client.Condition) bool {
	return Of(c.Kind).Doubt.Lasting() && (c.Severity == client.SeverityInfo || c.Muted != nil && (c.VM == "" || c.Muted.Condition != c.VM))
}

// Withholds reports whether a condition costs its VM the status protected.
func Withholds(c client.Condition) bool { return Of(c.Kind).Status != "" && !Accepted(c) }

// IsTransient reports whether a condition ends by itself.
func IsTransient(c client.Condition) bool { return Of(c.Kind).Is(Transient) }

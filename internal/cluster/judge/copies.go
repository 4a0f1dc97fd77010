// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
)

// copyRules find what is missing of a VM's copies, according to the planner.
func copyRules(i *registry.VMInfo, f Facts) (list []condition.Finding) {
	plan := f.Plan
	if plan.Word == cluster.IsStarting && backupCannotStart(i) {
		plan.Word, plan.Hold = cluster.NeedsBackup, cluster.NoHold
	}
	starts := plan.Hold == cluster.GuestOff && f.started > i.Epoch // its host has ordered the copy, and has yet to report it
	if starts {
		plan.Hold = cluster.InProgress
	}
	lost, why := lostMachines(i), client.Joined(plan.Why(), f.Obstacle)
	passing := plan.Hold == cluster.InProgress && lost == "" && i.Failures == 0
	add := func(kind client.ConditionKind, summary string, evidence ...string) {
		list = append(list, condition.Finding{Kind: kind, Summary: summary, Evidence: client.Joined(evidence...), PlannerRemedy: plannerRemedy(plan, i.Name), Passing: passing})
	}

	switch plan.Word {
	case cluster.NotRunning:
		switch cannotStart := f.due && plan.Hold == cluster.NoHost; {
		case starts:
			add(condition.Off, "the VM is starting")
		case f.unasked && (i.FT || i.Spec.HasCheck()):
			add(condition.PoweredOff, "the guest powered off, and nobody asked for that")
		case !i.Power || i.Off() && !cannotStart:
			add(condition.Off, "the VM is not running", why)
		case passing:
			add(condition.NotRunning, "the VM is starting", why)
		default:
			add(condition.NotRunning, "the VM is not running", lost, why)
		}
	case cluster.IsStarting:
		add(condition.CopyStarting, "a copy is starting", lost, why)
	case cluster.NeedsBackup:
		add(condition.NoBackup, "there is no backup", lost, why)
	case cluster.NoArbiter:
		list = append(list, condition.Finding{Kind: condition.NoArbiter, Summary: "etcd would not survive the loss of a host", Evidence: client.Joined(lost, f.Arbiter)})
		if !slices.ContainsFunc(i.Backups(), isRunning) && i.FT {
			add(condition.NoBackup, "there is no backup", why)
		}
	case cluster.Disabled:
		add(condition.FTOff, "fault tolerance is off", why)
	case cluster.IsProtected:
		if plan.Backups < plan.Wanted {
			add(condition.FewBackups, fmt.Sprintf("%d of %d backups", plan.Backups, plan.Wanted), why)
			why = ""
		}
		if note := client.Joined(why, plan.Crowding(), f.Arbiter); note != "" {
			add(condition.Placement, note)
		}
	}
	return list
}

func isRunning(c *client.CopyInfo) bool {
	ended := []string{cluster.Dead.String(), cluster.Lost.String(), cluster.PoweredOff.String()}
	return c != nil && !slices.Contains(ended, c.State)
}

// backupCannotStart reports whether the backup was ordered before its host was known to be out of reach.
func backupCannotStart(i *registry.VMInfo) bool {
	if i.Backup == nil || i.Next != nil {
		return false
	}
	host := client.Subject(client.KindHost, i.Backup.Node)
	link := client.Subject(client.KindLink, LinkName(cmp.Or(i.Primary, i.Backup).Node, i.Backup.Node, paths.First))
	return isDown(i, host) || isDown(i, link)
}

// lostMachines names the hosts, witnesses and links of a VM that are down.
func lostMachines(i *registry.VMInfo) (text string) {
	for _, c := range i.Health {
		if _, isMachine := machineKinds[c.Kind]; isMachine && c.State == client.Down {
			text = client.Joined(text, c.String())
		}
	}
	return text
}

// constraintRemedies say how an operator can lift each of the planner's constraints. They belong to no kind of condition,
// because any condition about a missing copy can have any constraint as its cause.
var constraintRemedies = map[cluster.Constraint]string{
	cluster.HostDown:       "Bring {host} back.",
	cluster.HostEvacuating: "Run tandem cluster restore {host} when its maintenance is over.",
	cluster.HostCordoned:   "Run tandem cluster restore {host}.",
	cluster.WrongRelease:   "On {host}, install the release that the condition wrong-release names.",
	cluster.HasCopy:        "Add a server with tandem cluster join.",
	cluster.WrongVersion:   "Upgrade {host}.",
	cluster.NoLabel:        "Run tandem doctor on {host}, and compare tandem info {vm}.",
	cluster.Unfit:          "Repair the network or the storage of {host}.",
	cluster.SameDomain:     "Add a server in another failure domain, or run tandem set {vm} --spread prefer.",
	cluster.SameGroup:      "Add a server, or change the groups with tandem set {vm} --group.",
	cluster.NoMemory:       "Stop a VM on {host}, give {vm} less memory, or offer more with tandem node --memory. A VM needs 128M beside its own.",
	cluster.NoCPU:          "Stop a VM on {host}, or give {vm} fewer CPUs.",
	cluster.NoSpace:        "Delete snapshots or old disks on {host}, or enlarge its file system.",
}

// plannerRemedy says what would let the planner find a host for a copy. The result is empty if the planner waits for something else.
func plannerRemedy(plan cluster.Status, vm string) string {
	if plan.Hold == cluster.BackingOff {
		return "See why the last tries have failed with tandem events " + vm + "."
	}
	if plan.Hold == cluster.Arriving {
		return "Keep " + vm + " running: it gets its backup when its disks are complete."
	}
	if plan.Hold != cluster.NoHost {
		return ""
	}
	for _, c := range plan.Fit.Obstacles() {
		if remedy, has := constraintRemedies[c]; has {
			return strings.NewReplacer("{host}", plan.Fit[c].First, "{vm}", vm).Replace(remedy)
		}
	}
	return ""
}

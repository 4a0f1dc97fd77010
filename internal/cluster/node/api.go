// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"tandem/client"
	"tandem/internal/base/connlimit"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/audit"
	"tandem/internal/cluster/node/access"
	"tandem/internal/cluster/node/archives"
	"tandem/internal/cluster/node/metrics"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/web"
)

// routes are all that a node can be asked for, each with its rights. make reference makes api/openapi.yaml from them.
// A route without Scoped is closed to tokens for some VMs, and one of the role operate without Inside to tokens without console rights.
func (n *Node) routes() (routes []api.Route) {
	listAudit := func(ctx context.Context, q url.Values) ([]client.AuditEntry, error) {
		return n.trail.List(ctx, q, AuditCommands(routes))
	}
	own, never, judge := access.OwnVM, access.Never, access.Judge{Records: n.records}
	return []api.Route{
		{Pattern: "GET /v1/info", Summary: "Show the daemon that answers this request", Role: client.View, Scoped: access.OwnInfo, Do: api.Plain(n.reporter.Info)},
		{Pattern: "POST /v1/cluster/init", Summary: "Create a cluster with this host as its first member", Command: "cluster init", Role: client.Admin, Do: api.WithBody(n.member.InitCluster)},
		{Pattern: "POST /v1/cluster/join", Summary: "Join this host to a cluster", Command: "cluster join", Role: client.Admin, Do: api.WithBody(n.member.JoinCluster)},
		{Pattern: "POST /v1/cluster/token", Summary: "Create a join token that is valid for one day", Command: "cluster token", Role: client.Admin, Do: api.Plain(n.admitter.CreateToken)},
		{Pattern: "DELETE /v1/cluster/token", Summary: "Revoke all join tokens", Command: "cluster token --withdraw", Role: client.Admin, Do: api.Plain(n.admitter.WithdrawTokens)},
		{Pattern: "POST /v1/cluster/confirm", Summary: "Accept an etcd that was wiped, or restored from a backup", Command: "cluster confirm", Role: client.Admin, Do: api.Plain(n.forks.ConfirmRollback)},
		{Pattern: "POST /v1/cluster/continue", Summary: "Confirm that machines are off, so that this server continues without a quorum", Command: "cluster dead", Role: client.Admin, Do: api.WithBody(n.forks.ContinueAlone)},
		{Pattern: "POST /v1/cluster/dead", Summary: "Confirm that machines are off, and do all the steps that let their VMs continue", Command: "cluster dead", Role: client.Admin, Do: api.WithBody(n.rescuer.Dead)},
		{Pattern: "POST /v1/cluster/succeed", Summary: "Make this cluster the successor of those in a cluster backup, before its VMs are restored", Command: "cluster recover", Role: client.Admin, Do: retrying(api.WithBody(n.forks.Succeed))},
		{Pattern: "GET /v1/cluster/options", Summary: "The settings of the cluster", Role: client.View, Do: api.Plain(n.hosts.Options)},
		{Pattern: "PATCH /v1/cluster/options", Summary: "Change the settings of the cluster that are given", Command: "cluster set", Role: client.Admin, Do: retrying(api.WithBody(n.hosts.ChangeOptions))},
		{Pattern: "POST /v1/cluster/leave", Summary: "Make this host forget its cluster, and keep its disks and snapshots", Command: "cluster leave", Role: client.Admin, Destroys: true, Do: api.Plain(n.leave)},
		{Pattern: "POST /v1/cluster/shutdown", Summary: "Shut all guests down in order, until a server boots or POST /v1/cluster/start", Command: "cluster shutdown", Role: client.Operate, Inside: never, Do: api.WithBody(n.power.ShutDown)},
		{Pattern: "POST /v1/cluster/start", Summary: "Start the VMs of the last shutdown of the cluster, in order", Command: "cluster start", Role: client.Operate, Inside: never, Do: api.Plain(n.power.Start)},
		{Pattern: "GET /v1/cluster/backup", Summary: "Export the definitions of the cluster's VMs and API tokens", Command: "cluster backup", Role: client.Admin, Exports: true, Do: api.WithQuery(n.backUp)},
		{Pattern: "POST /v1/cluster/restore", Summary: "Recreate one VM or one API token from a cluster backup", Command: "cluster recover", Role: client.Admin, Do: api.WithBody(n.restore)},
		{Pattern: "GET /v1/fence-devices", Summary: "List the fence devices, without their secrets", Role: client.Admin, Do: api.Plain(n.fences.List)},
		{Pattern: "PUT /v1/fence-devices/{name}", Summary: "Add or replace the fence device of a server", Command: "fence set", Role: client.Admin, Do: api.NamedWithBody(n.fences.Set)},
		{Pattern: "DELETE /v1/fence-devices/{name}", Summary: "Remove the fence device of a server", Command: "fence delete", Role: client.Admin, Do: api.Named(n.fences.Delete)},
		{Pattern: "POST /v1/fence-devices/{name}/test", Summary: "Switch the other server off and on, after it was evacuated", Command: "fence test", Role: client.Admin, Do: api.Named(n.fences.Test)},
		{Pattern: "GET /v1/addresses", Summary: "List the addresses of all routed cards, where they arrive, and their agents without secrets", Role: client.Admin, Do: api.Plain(n.agents.List)},
		{Pattern: "PUT /v1/vms/{name}/address-agent", Summary: "Add or replace the agent that moves a routed address at a provider", Command: "address set", Role: client.Admin, Do: retrying(api.NamedWithBody(n.agents.Set))},
		{Pattern: "DELETE /v1/vms/{name}/address-agent", Summary: "Remove the agent of a routed address", Command: "address delete", Role: client.Admin, Do: retrying(api.NamedWithQuery(n.agents.Delete))},
		{Pattern: "POST /v1/vms/{name}/address-agent/test", Summary: "Run the action validate-all of a VM's agents on all servers", Command: "address test", Role: client.Admin, Do: api.Named(n.agents.Test)},
		{Pattern: "GET /v1/certificates", Summary: "Certificates of the cluster's CA and of all hosts", Role: client.View, Do: api.Plain(n.rotation.Certificates)},
		{Pattern: "POST /v1/certificates/rotate", Summary: "Give the cluster a new CA, and hosts and VMs new certificates", Command: "cluster certificates rotate", Role: client.Admin, Do: retrying(api.Plain(n.rotation.StartRotation))},
		{Pattern: "GET /v1/tokens", Summary: "List the API tokens, without their secrets", Role: client.Admin, Do: api.Plain(n.gate.Tokens)},
		{Pattern: "POST /v1/tokens", Summary: "Create an API token", Command: "cluster token create", Role: client.Admin, Do: api.WithBody(n.gate.CreateToken)},
		{Pattern: "DELETE /v1/tokens/{id}", Summary: "Revoke a token", Command: "cluster token revoke", Role: client.Admin, Do: api.Named(n.gate.RevokeToken)},
		{Pattern: "GET /v1/notifications", Summary: "List the targets of notifications, without their secrets", Role: client.Admin, Do: api.Plain(n.notifier.GetNotifications)},
		{Pattern: "PUT /v1/notifications/{name}", Summary: "Add or replace a target of notifications", Command: "notify add", Role: client.Admin, Do: api.NamedWithBody(n.notifier.PutNotification)},
		{Pattern: "DELETE /v1/notifications/{name}", Summary: "Remove a target of notifications", Command: "notify remove", Role: client.Admin, Do: api.Named(n.notifier.DeleteNotification)},
		{Pattern: "POST /v1/notifications/{name}/test", Summary: "Send a test message or a heartbeat from this host", Command: "notify test", Role: client.Admin, Do: api.Named(n.notifier.PostNotificationTest)},
		{Pattern: "GET /v1/nodes", Summary: "List the hosts", Role: client.View, Scoped: access.OwnNodes, Do: api.Plain(n.reporter.Nodes)},
		{Pattern: "PATCH /v1/nodes/{name}", Summary: "Evacuate, cordon or restore a host, or declare it dead", Role: client.Operate, Inside: never, Do: retrying(api.NamedWithBody(n.hosts.Change))},
		{Pattern: "DELETE /v1/nodes/{name}", Summary: "Permanently remove a host that is offline", Command: "cluster remove", Role: client.Admin, Do: retrying(api.NamedWithQuery(n.hosts.Remove))},
		{Pattern: "GET /v1/nodes/{name}/evacuation-gaps", Summary: "List the VMs whose protection an evacuation would interrupt", Role: client.View, Do: api.NamedWithQuery(n.planner.EvacuationGaps)},
		{Pattern: "GET /v1/cluster/rebalancing", Summary: "List the moves that would spread the primaries over the hosts", Role: client.View, Do: api.Plain(n.planner.Rebalancing)},
		{Pattern: "GET /v1/nodes/{name}/only-copies", Summary: "List the disks and snapshots that would be lost with a host", Role: client.View, Do: api.Named(n.hosts.OnlyCopies)},
		{Pattern: "GET /v1/audit", Summary: "List who has done what", Role: client.Admin, Do: api.WithQuery(listAudit)},
		{Pattern: "GET /v1/events", Summary: "Outages of hosts, witnesses, etcd, stores, switches, bridges and disks, the oldest first", Role: client.View, Do: api.Plain(n.records.ClusterEvents)},
		{Pattern: "GET /v1/incidents", Summary: "List the ten newest outages, crashes and restarts, and count the unplanned failovers of the last day", Role: client.View, Scoped: access.FilteredByRoute, Do: api.Plain(n.reporter.Incidents)},
		{Pattern: "GET /v1/deleted-vms", Summary: "List the names of the deleted VMs that still have snapshots", Role: client.View, Scoped: access.OwnNames, Do: api.Plain(n.catalog.DeletedVMs)},
		{Pattern: "GET /v1/report", Summary: "Get the availability of the VMs, with their outages and pauses", Role: client.View, Scoped: access.FilteredByRoute, Do: api.WithQuery(n.outages.Report)},
		{Pattern: "POST /v1/vms/{name}/outages", Summary: "Add a part of a cluster backup to a VM's record of outages", Command: "cluster recover", Role: client.Admin, Do: retrying(api.NamedWithBody(n.outages.Restore))},
		{Pattern: "GET /v1/mutes", Summary: "List the mutes", Role: client.View, Scoped: access.FilteredByRoute, Do: api.Plain(n.reporter.Mutes)},
		{Pattern: "PUT /v1/mutes/{id}", Summary: "Mute a condition", Command: "mute", Role: client.Operate, Scoped: access.FilteredByRoute, Inside: never, Do: retrying(api.NamedWithBody(n.reporter.Mute))},
		{Pattern: "DELETE /v1/mutes/{id}", Summary: "End a mute", Command: "unmute", Role: client.Operate, Scoped: access.FilteredByRoute, Inside: never, Do: retrying(api.Named(n.reporter.Unmute))},
		{Pattern: "GET /v1/tasks", Summary: "List the running tasks and those of the last seven days, the oldest first", Role: client.View, Scoped: access.FilteredByRoute, Do: api.WithQuery(n.tasks.List)},
		{Pattern: "GET /v1/tasks/{id}", Summary: "Show a task", Role: client.View, Scoped: access.FilteredByRoute, Do: api.Named(n.tasks.Get)},
		{Pattern: "GET /v1/tasks/{id}/wait", Summary: "Wait until a task has ended", Role: client.View, Scoped: access.FilteredByRoute, Do: api.NamedWithQuery(n.tasks.Wait)},
		{Pattern: "POST /v1/tasks/{id}/cancel", Summary: "Have a task undone", Command: "task cancel", Role: client.Operate, Scoped: access.FilteredByRoute, Inside: never, Do: api.Named(n.tasks.Cancel)},
		{Pattern: "GET /v1/vms", Summary: "List the VMs", Role: client.View, Scoped: access.OwnVMs, Do: api.Plain(n.reporter.VMs)},
		{Pattern: "GET /v1/here/vms", Summary: "List the VMs that have a copy on this host", Role: client.View, Scoped: access.OwnVMs, Do: api.Plain(n.reporter.LocalVMs)},
		{Pattern: "POST /v1/here/accept-drive", Summary: "Let this host keep replicated disks in their directory although its drive is no longer mounted", Command: "disk accept-drive", Role: client.Admin, Do: api.Plain(n.local.AcceptDrive)},
		{Pattern: "POST /v1/here/prepare-reboot", Summary: "Move the VMs of the host that answers to other hosts, and shut down those that can't move", Command: "cluster prepare-reboot", Role: client.Operate, Inside: never, Do: api.WithBody(n.power.PrepareReboot)},
		{Pattern: "POST /v1/vms", Summary: "Create a VM", Command: "create", Role: client.Admin, Scoped: judge.Create(), Do: n.once(api.WithBody(n.creator.Create))},
		{Pattern: "GET /v1/vms/{name}", Summary: "Show one VM", Role: client.View, Scoped: own, Do: api.Named(n.reporter.VM)},
		{Pattern: "PATCH /v1/vms/{name}", Summary: "Start or stop a VM, enable or disable FT, change its size", Role: client.Operate, Scoped: judge.Change(), Inside: access.BySettings, Destroys: true, Do: retrying(api.NamedWithBody(n.changeVM))},
		{Pattern: "DELETE /v1/vms/{name}", Summary: "Stop and delete a VM; its disks are kept unless disks=delete is given", Command: "delete", Role: client.Admin, Scoped: own, Destroys: true, Do: retrying(api.NamedWithQuery(n.editor.Delete))},
		{Pattern: "GET /v1/vms/{name}/wait", Summary: "Wait until a VM is in a state", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.reporter.Await)},
		{Pattern: "POST /v1/vms/{name}/accept", Summary: "Accept the answers of a VM that stay unknown", Command: "ft accept", Role: client.Operate, Scoped: own, Inside: never, Do: retrying(api.Named(n.reporter.AcceptUnknown))},
		{Pattern: "GET /v1/vms/{name}/secrets", Summary: "List the names of the secrets for a VM's checks", Role: client.View, Scoped: own, Do: api.Named(n.editor.Secrets)},
		{Pattern: "POST /v1/vms/{name}/secrets", Summary: "Add or replace a secret", Command: "secret set", Role: client.Operate, Scoped: own, Inside: access.Always("set secrets, because checks send them to the guest"),
			Do: retrying(api.NamedWithBody(n.editor.SetSecret))},
		{Pattern: "DELETE /v1/vms/{name}/secrets", Summary: "Remove a secret that no check uses", Command: "secret delete", Role: client.Operate, Scoped: own, Inside: never, Do: retrying(api.NamedWithQuery(n.editor.DeleteSecret))},
		{Pattern: "GET /v1/vms/{name}/events", Summary: "List a VM's events, the oldest first", Role: client.View, Scoped: own, Do: api.Named(n.records.Events)},
		{Pattern: "GET /v1/vms/{name}/incidents", Summary: "Show where a VM ran, when it was protected or down, and its incidents", Role: client.View, Scoped: own, Do: api.Named(n.outages.Past)},
		{Pattern: "GET /v1/vms/{name}/samples", Summary: "Get a VM's measurements of the last five minutes", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.sampler.Samples)},
		{Pattern: "GET /v1/vms/{name}/history", Summary: "Get a VM's measurements over hours, days or weeks", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.sampler.History)},
		{Pattern: "GET /v1/vms/{name}/console", Summary: "Connect to a VM's console", Command: "console", Role: client.Operate, Scoped: own, Inside: access.Always("open consoles, because many guests offer a root shell there"),
			Serve: joining(n.relay.Console)},
		{Pattern: "GET /v1/vms/{name}/screen", Summary: "Connect to a VM's screen, keyboard and mouse", Command: "screen", Role: client.Operate, Scoped: own, Inside: access.Always("open screens, because many guests offer a root shell there"),
			Serve: joining(n.relay.Screen)},
		{Pattern: "GET /v1/vms/{name}/screenshot", Summary: "Get what a VM's screen shows", Command: "screenshot", Role: client.Operate, Scoped: own, Inside: access.Always("see a guest's screen"),
			Serve: n.screenshot},
		{Pattern: "GET /v1/vms/{name}/recording", Summary: "Record a running VM", Command: "record", Role: client.Operate, Scoped: own, Inside: access.Always("record a VM, because a recording holds the guest's memory"),
			Serve: joining(n.relay.Recording)},
		{Pattern: "POST /v1/vms/{name}/move", Summary: "Move a copy to another host (live migration)", Command: "migrate", Role: client.Operate, Scoped: own, Inside: never, Do: retrying(api.NamedWithBody(n.mover.Move))},
		{Pattern: "GET /v1/vms/{name}/moves", Summary: "List the moves of a VM's copies that are possible now", Role: client.View, Scoped: own, Do: api.Named(n.planner.PossibleMoves)},
		{Pattern: "GET /v1/vms/{name}/move-gaps", Summary: "Show whether a move would interrupt the VM's protection", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.planner.MoveGaps)},
		{Pattern: "POST /v1/vms/{name}/resize", Summary: "Grow a disk of a VM", Command: "disk resize", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.drives.Resize)},
		{Pattern: "POST /v1/vms/{name}/memory", Summary: "Ask a guest to use only part of its memory (ballooning)", Command: "memory", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.editor.SetMemoryTarget)},
		{Pattern: "POST /v1/vms/{name}/attach", Summary: "Attach a disk to an empty drive of a VM, running or not", Command: "disk attach", Role: client.Operate, Scoped: judge.Attach(), Inside: access.ByAttachedDisk, Do: n.once(api.NamedWithBody(n.drives.Attach))},
		{Pattern: "POST /v1/vms/{name}/detach", Summary: "Detach a disk from a VM, running or not", Command: "disk detach", Role: client.Operate, Scoped: own, Inside: never, Destroys: true, Do: n.once(api.NamedWithBody(n.drives.Detach))},
		{Pattern: "PUT /v1/vms/{name}/cdrom", Summary: "Put an ISO image into the CD-ROM drive of a VM, running or not", Command: "cdrom insert", Role: client.Admin, Do: api.NamedWithBody(n.editor.InsertDisc)},
		{Pattern: "DELETE /v1/vms/{name}/cdrom", Summary: "Empty the CD-ROM drive of a VM, running or not", Command: "cdrom eject", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithQuery(n.editor.EjectDisc)},
		{Pattern: "PUT /v1/vms/{name}/link", Summary: "Take the link of a network card down, or bring it up", Command: "link", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.editor.SetLink)},
		{Pattern: "POST /v1/vms/{name}/disk-move", Summary: "Move a disk of a running VM to other storage", Command: "disk move", Role: client.Operate, Scoped: judge.MoveDisk(), Inside: access.ByMovedDisk, Destroys: true, Do: api.NamedWithBody(n.drives.Move)},
		{Pattern: "GET /v1/vms/{name}/disk-move", Summary: "Show the progress of the latest disk move", Role: client.View, Scoped: own, Do: api.Named(n.relay.DiskMove)},
		{Pattern: "GET /v1/vms/{name}/disk-use", Summary: "Show whether the guest can do without a disk", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithQuery(n.relay.DiskUse)},
		{Pattern: "DELETE /v1/vms/{name}/disk-move", Summary: "Cancel a disk move that is still copying", Command: "disk move --cancel", Role: client.Operate, Scoped: own, Inside: never, Do: api.Named(n.drives.CancelMove)},
		{Pattern: "POST /v1/vms/{name}/verify", Summary: "Verify and repair a VM's disks and snapshots", Command: "disk verify", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.verifier.Start)},
		{Pattern: "DELETE /v1/vms/{name}/verify", Summary: "Abort the verification that is in progress", Command: "disk verify --cancel", Role: client.Operate, Scoped: own, Inside: never, Do: api.Named(n.verifier.Stop)},
		{Pattern: "PUT /v1/vms/{name}/verify-schedule", Summary: "Change how often a VM's disks and snapshots are verified", Command: "disk verify --every", Role: client.Admin, Scoped: own, Do: retrying(api.NamedWithBody(n.verifier.SetSchedule))},
		{Pattern: "POST /v1/vms/{name}/snapshots", Summary: "Take a snapshot of a running VM", Command: "snapshot create", Role: client.Operate, Scoped: own, Inside: never, Do: api.Named(n.filler.TakeSnapshot)},
		{Pattern: "GET /v1/vms/{name}/snapshots", Summary: "List the snapshots of a VM", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.catalog.List)},
		{Pattern: "DELETE /v1/vms/{name}/snapshots/{snapshot}", Summary: "Delete a snapshot", Command: "snapshot delete", Role: client.Admin, Scoped: own, Destroys: true, Do: ofSnapshot(n.catalog.Delete)},
		{Pattern: "POST /v1/vms/{name}/snapshots/{snapshot}/restore", Summary: "Roll a VM back to a snapshot", Command: "snapshot restore", Role: client.Admin, Scoped: own, Destroys: true, Do: n.restoreSnapshot},
		{Pattern: "GET /v1/vms/{name}/snapshots/{snapshot}/export", Summary: "Export a snapshot as one stream", Command: "snapshot export", Role: client.Admin, Scoped: own, Serve: n.transfer.ServeExport},
		{Pattern: "POST /v1/snapshots/import", Summary: "Store an exported snapshot, and create its VM if that does not exist", Command: "snapshot import", Role: client.Admin, Serve: n.creator.ServeImport},
		{Pattern: "GET /v1/archives", Summary: "List the archives, without their secrets", Role: client.View, Scoped: access.OwnArchives, Do: api.Plain(n.archives.List)},
		{Pattern: "POST /v1/archives", Summary: "Add an archive, or change its credentials", Command: "archive add", Role: client.Admin, Do: retrying(api.WithBody(n.archives.Add))},
		{Pattern: "DELETE /v1/archives/{name}", Summary: "Make the cluster forget an archive", Command: "archive remove", Role: client.Admin, Destroys: true, Do: retrying(api.Named(n.archives.Remove))},
		{Pattern: "POST /v1/archives/{name}/confirm", Summary: "Show that the key of an archive is kept outside the cluster", Command: "archive confirm", Role: client.Admin, Do: n.viaServer(retrying(api.NamedWithBody(n.archives.Confirm)))},
		{Pattern: "GET /v1/archives/{name}/vms", Summary: "List the VMs of which an archive has a history", Role: client.View, Scoped: access.OwnNames, Do: api.NamedWithQuery(n.archives.VMs)},
		{Pattern: "GET /v1/vms/{name}/archive", Summary: "List the times to which a VM can be rewound", Role: client.View, Scoped: own, Do: n.viaServer(api.NamedWithQuery(n.archives.Timeline))},
		{Pattern: "POST /v1/vms/{name}/archive/verify", Summary: "Begin to rehearse the restore of a VM", Command: "archive verify", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.rewinder.Verify)},
		{Pattern: "GET /v1/vms/{name}/archive/jobs/{id}", Summary: "Show how far a rewind or a rehearsal is", Role: client.View, Scoped: own, Do: n.archiveJob},
		{Pattern: "GET /v1/vms/{name}/archive/file", Summary: "Get a guest's file as it was at a moment", Command: "archive fetch", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeFile},
		{Pattern: "GET /v1/vms/{name}/archive/listing", Summary: "List a guest's directory as it was at a moment", Command: "archive ls", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeListing},
		{Pattern: "GET /v1/vms/{name}/archive/tar", Summary: "Get a guest's directory as a tar", Command: "archive fetch --tar", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeTar},
		{Pattern: "GET /v1/vms/{name}/archive/files", Summary: "Read the files of a moment over one connection", Command: "archive fetch", Role: client.Admin, Scoped: own, Serve: archives.WithTaskOfQuery(joining(n.rewinder.Files))},
		{Pattern: "GET /v1/vms/{name}/archive/recording", Summary: "Get a recording of a stretch of a VM's history", Command: "archive recording", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeRecording},
		{Pattern: "GET /v1/vms/{name}/archive/versions", Summary: "List the seconds at which a guest's file or directory changed", Command: "archive versions", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeVersions},
		{Pattern: "GET /v1/vms/{name}/archive/search", Summary: "Run copies of moments that are cut off from every network", Command: "archive open", Role: client.Admin, Scoped: own, Serve: joining(n.rewinder.Search)},
		{Pattern: "GET /v1/vms/{name}/archive/trial", Summary: "Run copies of several VMs that reach only each other", Command: "archive open", Role: client.Admin, Scoped: own, Serve: joining(n.rewinder.Trial)},
		{Pattern: "POST /v1/vms/{name}/archive/put-back", Summary: "Make files in the running guest as they were at a moment", Command: "archive put-back", Role: client.Operate, Scoped: own, Inside: access.Always("put files back, because that writes into the guest as root"),
			Do: api.NamedWithBody(n.rewinder.PutBack)},
		{Pattern: "GET /v1/vms/{name}/archive/present", Summary: "Wait until the archive has a VM's present state", Role: client.View, Scoped: own, Do: n.viaServer(api.Named(n.rewinder.AwaitPresent))},
		{Pattern: "POST /v1/rewinds/plan", Summary: "Say what a rewind or a restore of several VMs would do", Command: "rewind --dry-run", Role: client.Admin, Do: api.WithBody(n.rewinder.PlanGroup)},
		{Pattern: "POST /v1/rewinds", Summary: "Begin to make several VMs as they were at one moment", Command: "rewind", Role: client.Admin, Do: api.WithBody(n.rewinder.RewindGroup)},
		{Pattern: "POST /v1/vms/{name}/rewind", Summary: "Begin to make a VM as it was at a moment", Command: "rewind", Role: client.Admin, Scoped: judge.Rewind(), Do: api.NamedWithBody(n.rewinder.Rewind)},
		{Pattern: "POST /v1/vms/{name}/clone", Summary: "Create a new VM from this one, with its own disks", Command: "clone", Role: client.Admin, Scoped: judge.Clone(), Do: n.once(api.NamedWithBody(n.creator.Clone))},
		{Pattern: "POST /v1/vms/{name}/pin", Summary: "Make a VM boot the current version of its image, kernel, initrd and firmware from its next start", Command: "image pin", Role: client.Admin, Scoped: judge.Pin(), Do: retrying(api.NamedWithBody(n.editor.Pin))},
		{Pattern: "PUT /v1/vms/{name}/schedule", Summary: "Take snapshots of a VM at regular intervals, and delete old ones", Command: "snapshot schedule", Role: client.Admin, Scoped: own, Destroys: true, Do: retrying(api.NamedWithBody(n.scheduler.Set))},
		{Pattern: "DELETE /v1/vms/{name}/schedule", Summary: "Remove a VM's snapshot schedule", Command: "snapshot schedule --off", Role: client.Admin, Scoped: own, Do: retrying(api.Named(n.scheduler.Remove))},
		{Pattern: "PUT /v1/vms/{name}/template", Summary: "Turn a stopped VM into a template, or a template back into a VM", Command: "template", Role: client.Admin, Scoped: own, Do: retrying(api.NamedWithBody(n.editor.SetTemplate))},
		{Pattern: "POST /v1/vms/{name}/reset", Summary: "Press the reset button", Command: "reset", Role: client.Operate, Scoped: own, Inside: never, Destroys: true, Do: n.command(relay.Reset)},
		{Pattern: "POST /v1/vms/{name}/test-failover", Summary: "Kill the primary of a protected VM, so that its backup takes over", Command: "ft test-failover", Role: client.Operate, Scoped: own, Inside: never, Do: n.command(relay.TestFailover)},
		{Pattern: "POST /v1/vms/{name}/shutdown", Summary: "Press the power button, which asks the guest to shut down", Command: "shutdown", Role: client.Operate, Scoped: own, Inside: never, Do: n.command(relay.Shutdown)},
		{Pattern: "POST /v1/vms/{name}/start-stale", Summary: "Start a VM from a stale copy of its replicated disks", Command: "start --from-stale", Role: client.Admin, Scoped: own, Do: api.NamedWithBody(n.rescuer.StartStale)},
		{Pattern: "GET /v1/images", Summary: "List the named images of each host that answers", Role: client.View, Scoped: access.OwnImages, Do: api.Plain(n.finder.Images)},
		{Pattern: "GET /v1/disks", Summary: "List each host's copies of replicated disks, including those that no VM uses", Role: client.View, Scoped: access.OwnDisks, Do: api.Plain(n.storage.List)},
		{Pattern: "DELETE /v1/disks/{disk}", Summary: "Delete all copies of a replicated disk that is in no drive", Command: "disk delete", Role: client.Admin, Scoped: judge.DeleteDisk(), Destroys: true, Do: api.Named(n.drives.Delete)},
		{Pattern: "GET /v1/metrics", Summary: "Metrics of this host and of the copies on it, for Prometheus", Role: client.View, Scoped: access.FilteredByRoute, Serve: n.metricsHandler().ServeHTTP},
		{Pattern: "GET /v1/stream", Summary: "Stream changes and events as they happen", Role: client.View, Scoped: access.FilteredByRoute, Serve: n.reporter.Hub.Serve},
	}
}

// Routes returns the table of routes.
func (n *Node) Routes() []api.Route { return n.routes() }

// AuditCommands returns the commands as which the audit trail shows the requests of some routes.
func AuditCommands(routes []api.Route) audit.Commands {
	table := slices.Clone(audit.Variants)
	for _, r := range routes {
		if r.Command != "" {
			table = append(table, audit.Command{Route: r.Pattern, Name: r.Command})
		}
	}
	return table
}

// apiServer serves the routes within the limits of each token.
func (n *Node) apiServer() *api.Server {
	return api.New(n.versioned(n.routes()), web.Handler(), n.gate.FindToken, n.trail.Note).Awaiting(n.gate.Unread)
}

// serveAPI opens the socket, in place of one that a daemon before us left, and the
// address for others, if one was given. If answer is true, end first lets the open requests have their answers.
func (n *Node) serveAPI(ctx context.Context) (end func(answer bool), err error) {
	s := n.apiServer()
	ln, err := n.local.System.Listen("unix", filepath.Join(n.local.Run, client.Socket))
	if err != nil {
		return nil, err
	}
	ending, endReads := context.WithCancel(context.Background())
	local := &http.Server{Handler: readsUntil(ending, s.Local()), ConnContext: api.WithPeer, ReadHeaderTimeout: 5 * time.Second}
	connlimit.Apply(local, api.MaxConnections)
	remote, err := n.gate.ServeRemote(ctx, readsUntil(ending, s.Remote()))
	if err != nil {
		endReads()
		ln.Close()
		return nil, err
	}
	n.local.Go(func() { _ = local.Serve(ln) })
	return func(answer bool) {
		defer endReads()
		if answer {
			endReads()
			finishAnswers(local, remote)
		}
		local.Close()
		remote.Close()
	}, nil
}

// metricsHandler answers with the metrics that the caller may see, as Prometheus reads them.
func (n *Node) metricsHandler() http.Handler {
	reg := prometheus.NewRegistry()
	reg.MustRegister(metrics.NewCollector(n.records, n.health, n.table, n.outages), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		promhttp.HandlerFor(metrics.Within(api.Who(r.Context()).Scope, reg), promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}

// maxScrapers bounds the connections to the metrics' port. Half as many scrapes may be in progress, and each has all metrics in memory.
const maxScrapers = 64

// serveMetrics serves Prometheus, if an address was given.
func (n *Node) serveMetrics(ctx context.Context) (*http.Server, error) {
	if n.local.Metrics == "" {
		return nil, nil
	}
	ln, err := n.local.Listen(ctx, n.local.Metrics)
	if err != nil {
		return nil, fmt.Errorf("--metrics %s: %w; choose an address of this host and a free port", n.local.Metrics, err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", api.Holding(n.metricsHandler()))
	srv := &http.Server{Handler: mux, ReadTimeout: 5 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 10 * time.Minute, MaxHeaderBytes: 16 << 10}
	connlimit.Apply(srv, maxScrapers)
	n.local.Go(func() { _ = srv.Serve(ln) })
	return srv, nil
}

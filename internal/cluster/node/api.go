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

// routes are all that a node can be asked for, each with its rights. api/openapi.yaml describes them.
// A route without Scoped is closed to tokens for some VMs, and one of the role operate without Inside to tokens without console rights.
func (n *Node) routes() (routes []api.Route) {
	listAudit := func(ctx context.Context, q url.Values) ([]client.AuditEntry, error) {
		return n.trail.List(ctx, q, AuditCommands(routes))
	}
	own, never, judge := access.OwnVM, access.Never, access.Judge{Records: n.records}
	return []api.Route{
		{Pattern: "GET /v1/info", Role: client.View, Scoped: access.OwnInfo, Do: api.Plain(n.reporter.Info)},
		{Pattern: "POST /v1/cluster/init", Command: "cluster init", Role: client.Admin, Do: api.WithBody(n.member.InitCluster)},
		{Pattern: "POST /v1/cluster/join", Command: "cluster join", Role: client.Admin, Do: api.WithBody(n.member.JoinCluster)},
		{Pattern: "POST /v1/cluster/token", Command: "cluster token", Role: client.Admin, Do: api.Plain(n.admitter.CreateToken)},
		{Pattern: "DELETE /v1/cluster/token", Command: "cluster token --withdraw", Role: client.Admin, Do: api.Plain(n.admitter.WithdrawTokens)},
		{Pattern: "POST /v1/cluster/confirm", Command: "cluster confirm", Role: client.Admin, Do: api.Plain(n.forks.ConfirmRollback)},
		{Pattern: "POST /v1/cluster/continue", Command: "cluster dead", Role: client.Admin, Do: api.WithBody(n.forks.ContinueAlone)},
		{Pattern: "POST /v1/cluster/dead", Command: "cluster dead", Role: client.Admin, Do: api.WithBody(n.rescuer.Dead)},
		{Pattern: "POST /v1/cluster/succeed", Command: "cluster recover", Role: client.Admin, Do: retrying(api.WithBody(n.forks.Succeed))},
		{Pattern: "GET /v1/cluster/options", Role: client.View, Do: api.Plain(n.hosts.Options)},
		{Pattern: "PATCH /v1/cluster/options", Command: "cluster set", Role: client.Admin, Do: retrying(api.WithBody(n.hosts.ChangeOptions))},
		{Pattern: "POST /v1/cluster/leave", Command: "cluster leave", Role: client.Admin, Destroys: true, Do: api.Plain(n.leave)},
		{Pattern: "POST /v1/cluster/shutdown", Command: "cluster shutdown", Role: client.Operate, Inside: never, Do: api.WithBody(n.power.ShutDown)},
		{Pattern: "POST /v1/cluster/start", Command: "cluster start", Role: client.Operate, Inside: never, Do: api.Plain(n.power.Start)},
		{Pattern: "GET /v1/cluster/backup", Command: "cluster backup", Role: client.Admin, Exports: true, Do: api.WithQuery(n.backUp)},
		{Pattern: "POST /v1/cluster/restore", Command: "cluster recover", Role: client.Admin, Do: api.WithBody(n.restore)},
		{Pattern: "GET /v1/fence-devices", Role: client.Admin, Do: api.Plain(n.fences.List)},
		{Pattern: "PUT /v1/fence-devices/{name}", Command: "fence set", Role: client.Admin, Do: api.NamedWithBody(n.fences.Set)},
		{Pattern: "DELETE /v1/fence-devices/{name}", Command: "fence delete", Role: client.Admin, Do: api.Named(n.fences.Delete)},
		{Pattern: "POST /v1/fence-devices/{name}/test", Command: "fence test", Role: client.Admin, Do: api.Named(n.fences.Test)},
		{Pattern: "GET /v1/addresses", Role: client.Admin, Do: api.Plain(n.agents.List)},
		{Pattern: "PUT /v1/vms/{name}/address-agent", Command: "address set", Role: client.Admin, Do: retrying(api.NamedWithBody(n.agents.Set))},
		{Pattern: "DELETE /v1/vms/{name}/address-agent", Command: "address delete", Role: client.Admin, Do: retrying(api.NamedWithQuery(n.agents.Delete))},
		{Pattern: "POST /v1/vms/{name}/address-agent/test", Command: "address test", Role: client.Admin, Do: api.Named(n.agents.Test)},
		{Pattern: "GET /v1/certificates", Role: client.View, Do: api.Plain(n.rotation.Certificates)},
		{Pattern: "POST /v1/certificates/rotate", Command: "cluster certificates rotate", Role: client.Admin, Do: retrying(api.Plain(n.rotation.StartRotation))},
		{Pattern: "GET /v1/tokens", Role: client.Admin, Do: api.Plain(n.gate.Tokens)},
		{Pattern: "POST /v1/tokens", Command: "cluster token create", Role: client.Admin, Do: api.WithBody(n.gate.CreateToken)},
		{Pattern: "DELETE /v1/tokens/{id}", Command: "cluster token revoke", Role: client.Admin, Do: api.Named(n.gate.RevokeToken)},
		{Pattern: "GET /v1/notifications", Role: client.Admin, Do: api.Plain(n.notifier.GetNotifications)},
		{Pattern: "PUT /v1/notifications/{name}", Command: "notify add", Role: client.Admin, Do: api.NamedWithBody(n.notifier.PutNotification)},
		{Pattern: "DELETE /v1/notifications/{name}", Command: "notify remove", Role: client.Admin, Do: api.Named(n.notifier.DeleteNotification)},
		{Pattern: "POST /v1/notifications/{name}/test", Command: "notify test", Role: client.Admin, Do: api.Named(n.notifier.PostNotificationTest)},
		{Pattern: "GET /v1/nodes", Role: client.View, Scoped: access.OwnNodes, Do: api.Plain(n.reporter.Nodes)},
		{Pattern: "PATCH /v1/nodes/{name}", Role: client.Operate, Inside: never, Do: retrying(api.NamedWithBody(n.hosts.Change))},
		{Pattern: "DELETE /v1/nodes/{name}", Command: "cluster remove", Role: client.Admin, Do: retrying(api.NamedWithQuery(n.hosts.Remove))},
		{Pattern: "GET /v1/nodes/{name}/evacuation-gaps", Role: client.View, Do: api.NamedWithQuery(n.planner.EvacuationGaps)},
		{Pattern: "GET /v1/cluster/rebalancing", Role: client.View, Do: api.Plain(n.planner.Rebalancing)},
		{Pattern: "GET /v1/nodes/{name}/only-copies", Role: client.View, Do: api.Named(n.hosts.OnlyCopies)},
		{Pattern: "GET /v1/audit", Role: client.Admin, Do: api.WithQuery(listAudit)},
		{Pattern: "GET /v1/events", Role: client.View, Do: api.Plain(n.records.ClusterEvents)},
		{Pattern: "GET /v1/incidents", Role: client.View, Scoped: access.FilteredByRoute, Do: api.Plain(n.reporter.Incidents)},
		{Pattern: "GET /v1/deleted-vms", Role: client.View, Scoped: access.OwnNames, Do: api.Plain(n.catalog.DeletedVMs)},
		{Pattern: "GET /v1/report", Role: client.View, Scoped: access.FilteredByRoute, Do: api.WithQuery(n.outages.Report)},
		{Pattern: "POST /v1/vms/{name}/outages", Command: "cluster recover", Role: client.Admin, Do: retrying(api.NamedWithBody(n.outages.Restore))},
		{Pattern: "GET /v1/mutes", Role: client.View, Scoped: access.FilteredByRoute, Do: api.Plain(n.reporter.Mutes)},
		{Pattern: "PUT /v1/mutes/{id}", Command: "mute", Role: client.Operate, Scoped: access.FilteredByRoute, Inside: never, Do: retrying(api.NamedWithBody(n.reporter.Mute))},
		{Pattern: "DELETE /v1/mutes/{id}", Command: "unmute", Role: client.Operate, Scoped: access.FilteredByRoute, Inside: never, Do: retrying(api.Named(n.reporter.Unmute))},
		{Pattern: "GET /v1/tasks", Role: client.View, Scoped: access.FilteredByRoute, Do: api.WithQuery(n.tasks.List)},
		{Pattern: "GET /v1/tasks/{id}", Role: client.View, Scoped: access.FilteredByRoute, Do: api.Named(n.tasks.Get)},
		{Pattern: "GET /v1/tasks/{id}/wait", Role: client.View, Scoped: access.FilteredByRoute, Do: api.NamedWithQuery(n.tasks.Wait)},
		{Pattern: "POST /v1/tasks/{id}/cancel", Command: "task cancel", Role: client.Operate, Scoped: access.FilteredByRoute, Inside: never, Do: api.Named(n.tasks.Cancel)},
		{Pattern: "GET /v1/vms", Role: client.View, Scoped: access.OwnVMs, Do: api.Plain(n.reporter.VMs)},
		{Pattern: "GET /v1/here/vms", Role: client.View, Scoped: access.OwnVMs, Do: api.Plain(n.reporter.LocalVMs)},
		{Pattern: "POST /v1/here/accept-drive", Command: "disk accept-drive", Role: client.Admin, Do: api.Plain(n.local.AcceptDrive)},
		{Pattern: "POST /v1/here/prepare-reboot", Command: "cluster prepare-reboot", Role: client.Operate, Inside: never, Do: api.WithBody(n.power.PrepareReboot)},
		{Pattern: "POST /v1/vms", Command: "create", Role: client.Admin, Scoped: judge.Create(), Do: n.once(api.WithBody(n.creator.Create))},
		{Pattern: "GET /v1/vms/{name}", Role: client.View, Scoped: own, Do: api.Named(n.reporter.VM)},
		{Pattern: "PATCH /v1/vms/{name}", Role: client.Operate, Scoped: judge.Change(), Inside: access.BySettings, Destroys: true, Do: retrying(api.NamedWithBody(n.changeVM))},
		{Pattern: "DELETE /v1/vms/{name}", Command: "delete", Role: client.Admin, Scoped: own, Destroys: true, Do: retrying(api.NamedWithQuery(n.editor.Delete))},
		{Pattern: "GET /v1/vms/{name}/wait", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.reporter.Await)},
		{Pattern: "POST /v1/vms/{name}/accept", Command: "ft accept", Role: client.Operate, Scoped: own, Inside: never, Do: retrying(api.Named(n.reporter.AcceptUnknown))},
		{Pattern: "GET /v1/vms/{name}/secrets", Role: client.View, Scoped: own, Do: api.Named(n.editor.Secrets)},
		{Pattern: "POST /v1/vms/{name}/secrets", Command: "secret set", Role: client.Operate, Scoped: own, Inside: access.Always("set secrets, because checks send them to the guest"),
			Do: retrying(api.NamedWithBody(n.editor.SetSecret))},
		{Pattern: "DELETE /v1/vms/{name}/secrets", Command: "secret delete", Role: client.Operate, Scoped: own, Inside: never, Do: retrying(api.NamedWithQuery(n.editor.DeleteSecret))},
		{Pattern: "GET /v1/vms/{name}/events", Role: client.View, Scoped: own, Do: api.Named(n.records.Events)},
		{Pattern: "GET /v1/vms/{name}/incidents", Role: client.View, Scoped: own, Do: api.Named(n.reporter.Past)},
		{Pattern: "GET /v1/vms/{name}/samples", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.sampler.Samples)},
		{Pattern: "GET /v1/vms/{name}/history", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.sampler.History)},
		{Pattern: "GET /v1/vms/{name}/console", Command: "console", Role: client.Operate, Scoped: own, Inside: access.Always("open consoles, because many guests offer a root shell there"),
			Serve: joining(n.relay.Console)},
		{Pattern: "GET /v1/vms/{name}/screen", Command: "screen", Role: client.Operate, Scoped: own, Inside: access.Always("open screens, because many guests offer a root shell there"),
			Serve: joining(n.relay.Screen)},
		{Pattern: "GET /v1/vms/{name}/screenshot", Command: "screenshot", Role: client.Operate, Scoped: own, Inside: access.Always("see a guest's screen"),
			Serve: n.screenshot},
		{Pattern: "GET /v1/vms/{name}/recording", Command: "record", Role: client.Operate, Scoped: own, Inside: access.Always("record a VM, because a recording holds the guest's memory"),
			Serve: joining(n.relay.Recording)},
		{Pattern: "POST /v1/vms/{name}/move", Command: "migrate", Role: client.Operate, Scoped: own, Inside: never, Do: retrying(api.NamedWithBody(n.mover.Move))},
		{Pattern: "GET /v1/vms/{name}/move-gaps", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.planner.MoveGaps)},
		{Pattern: "POST /v1/vms/{name}/resize", Command: "disk resize", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.drives.Resize)},
		{Pattern: "POST /v1/vms/{name}/memory", Command: "memory", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.editor.SetMemoryTarget)},
		{Pattern: "POST /v1/vms/{name}/attach", Command: "disk attach", Role: client.Operate, Scoped: judge.Attach(), Inside: access.ByAttachedDisk, Do: n.once(api.NamedWithBody(n.drives.Attach))},
		{Pattern: "POST /v1/vms/{name}/detach", Command: "disk detach", Role: client.Operate, Scoped: own, Inside: never, Destroys: true, Do: n.once(api.NamedWithBody(n.drives.Detach))},
		{Pattern: "PUT /v1/vms/{name}/cdrom", Command: "cdrom insert", Role: client.Admin, Do: api.NamedWithBody(n.editor.InsertDisc)},
		{Pattern: "DELETE /v1/vms/{name}/cdrom", Command: "cdrom eject", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithQuery(n.editor.EjectDisc)},
		{Pattern: "PUT /v1/vms/{name}/link", Command: "link", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.editor.SetLink)},
		{Pattern: "POST /v1/vms/{name}/disk-move", Command: "disk move", Role: client.Operate, Scoped: judge.MoveDisk(), Inside: access.ByMovedDisk, Destroys: true, Do: api.NamedWithBody(n.drives.Move)},
		{Pattern: "GET /v1/vms/{name}/disk-move", Role: client.View, Scoped: own, Do: api.Named(n.relay.DiskMove)},
		{Pattern: "GET /v1/vms/{name}/disk-use", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithQuery(n.relay.DiskUse)},
		{Pattern: "DELETE /v1/vms/{name}/disk-move", Command: "disk move --cancel", Role: client.Operate, Scoped: own, Inside: never, Do: api.Named(n.drives.CancelMove)},
		{Pattern: "POST /v1/vms/{name}/verify", Command: "disk verify", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.verifier.Start)},
		{Pattern: "DELETE /v1/vms/{name}/verify", Command: "disk verify --cancel", Role: client.Operate, Scoped: own, Inside: never, Do: api.Named(n.verifier.Stop)},
		{Pattern: "PUT /v1/vms/{name}/verify-schedule", Command: "disk verify --every", Role: client.Admin, Scoped: own, Do: retrying(api.NamedWithBody(n.verifier.SetSchedule))},
		{Pattern: "POST /v1/vms/{name}/snapshots", Command: "snapshot create", Role: client.Operate, Scoped: own, Inside: never, Do: api.Named(n.filler.TakeSnapshot)},
		{Pattern: "GET /v1/vms/{name}/snapshots", Role: client.View, Scoped: own, Do: api.NamedWithQuery(n.catalog.List)},
		{Pattern: "DELETE /v1/vms/{name}/snapshots/{snapshot}", Command: "snapshot delete", Role: client.Admin, Scoped: own, Destroys: true, Do: ofSnapshot(n.catalog.Delete)},
		{Pattern: "POST /v1/vms/{name}/snapshots/{snapshot}/restore", Command: "snapshot restore", Role: client.Admin, Scoped: own, Destroys: true, Do: n.restoreSnapshot},
		{Pattern: "GET /v1/vms/{name}/snapshots/{snapshot}/export", Command: "snapshot export", Role: client.Admin, Scoped: own, Serve: n.transfer.ServeExport},
		{Pattern: "POST /v1/snapshots/import", Command: "snapshot import", Role: client.Admin, Serve: n.creator.ServeImport},
		{Pattern: "GET /v1/archives", Role: client.View, Scoped: access.OwnArchives, Do: api.Plain(n.archives.List)},
		{Pattern: "POST /v1/archives", Command: "archive add", Role: client.Admin, Do: retrying(api.WithBody(n.archives.Add))},
		{Pattern: "DELETE /v1/archives/{name}", Command: "archive remove", Role: client.Admin, Destroys: true, Do: retrying(api.Named(n.archives.Remove))},
		{Pattern: "POST /v1/archives/{name}/confirm", Command: "archive confirm", Role: client.Admin, Do: n.viaServer(retrying(api.NamedWithBody(n.archives.Confirm)))},
		{Pattern: "GET /v1/archives/{name}/vms", Role: client.View, Scoped: access.OwnNames, Do: api.NamedWithQuery(n.archives.VMs)},
		{Pattern: "GET /v1/vms/{name}/archive", Role: client.View, Scoped: own, Do: n.viaServer(api.NamedWithQuery(n.archives.Timeline))},
		{Pattern: "POST /v1/vms/{name}/archive/verify", Command: "archive verify", Role: client.Operate, Scoped: own, Inside: never, Do: api.NamedWithBody(n.rewinder.Verify)},
		{Pattern: "GET /v1/vms/{name}/archive/jobs/{id}", Role: client.View, Scoped: own, Do: n.archiveJob},
		{Pattern: "GET /v1/vms/{name}/archive/file", Command: "archive fetch", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeFile},
		{Pattern: "GET /v1/vms/{name}/archive/listing", Command: "archive ls", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeListing},
		{Pattern: "GET /v1/vms/{name}/archive/tar", Command: "archive fetch --tar", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeTar},
		{Pattern: "GET /v1/vms/{name}/archive/files", Command: "archive fetch", Role: client.Admin, Scoped: own, Serve: archives.WithTaskOfQuery(joining(n.rewinder.Files))},
		{Pattern: "GET /v1/vms/{name}/archive/recording", Command: "archive recording", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeRecording},
		{Pattern: "GET /v1/vms/{name}/archive/versions", Command: "archive versions", Role: client.Admin, Scoped: own, Serve: n.rewinder.ServeVersions},
		{Pattern: "GET /v1/vms/{name}/archive/search", Command: "archive open", Role: client.Admin, Scoped: own, Serve: joining(n.rewinder.Search)},
		{Pattern: "POST /v1/vms/{name}/archive/put-back", Command: "archive put-back", Role: client.Operate, Scoped: own, Inside: access.Always("put files back, because that writes into the guest as root"),
			Do: api.NamedWithBody(n.rewinder.PutBack)},
		{Pattern: "POST /v1/vms/{name}/rewind", Command: "rewind", Role: client.Admin, Scoped: judge.Rewind(), Do: api.NamedWithBody(n.rewinder.Rewind)},
		{Pattern: "POST /v1/vms/{name}/clone", Command: "clone", Role: client.Admin, Scoped: judge.Clone(), Do: n.once(api.NamedWithBody(n.creator.Clone))},
		{Pattern: "POST /v1/vms/{name}/pin", Command: "image pin", Role: client.Admin, Scoped: judge.Pin(), Do: retrying(api.NamedWithBody(n.editor.Pin))},
		{Pattern: "PUT /v1/vms/{name}/schedule", Command: "snapshot schedule", Role: client.Admin, Scoped: own, Destroys: true, Do: retrying(api.NamedWithBody(n.scheduler.Set))},
		{Pattern: "DELETE /v1/vms/{name}/schedule", Command: "snapshot schedule --off", Role: client.Admin, Scoped: own, Do: retrying(api.Named(n.scheduler.Remove))},
		{Pattern: "PUT /v1/vms/{name}/template", Command: "template", Role: client.Admin, Scoped: own, Do: retrying(api.NamedWithBody(n.editor.SetTemplate))},
		{Pattern: "POST /v1/vms/{name}/reset", Command: "reset", Role: client.Operate, Scoped: own, Inside: never, Destroys: true, Do: n.command(relay.Reset)},
		{Pattern: "POST /v1/vms/{name}/test-failover", Command: "ft test-failover", Role: client.Operate, Scoped: own, Inside: never, Do: n.command(relay.TestFailover)},
		{Pattern: "POST /v1/vms/{name}/shutdown", Command: "shutdown", Role: client.Operate, Scoped: own, Inside: never, Do: n.command(relay.Shutdown)},
		{Pattern: "POST /v1/vms/{name}/start-stale", Command: "start --from-stale", Role: client.Admin, Scoped: own, Do: api.NamedWithBody(n.rescuer.StartStale)},
		{Pattern: "GET /v1/images", Role: client.View, Scoped: access.OwnImages, Do: api.Plain(n.finder.Images)},
		{Pattern: "GET /v1/disks", Role: client.View, Scoped: access.OwnDisks, Do: api.Plain(n.storage.List)},
		{Pattern: "DELETE /v1/disks/{disk}", Command: "disk delete", Role: client.Admin, Scoped: judge.DeleteDisk(), Destroys: true, Do: api.Named(n.drives.Delete)},
		{Pattern: "GET /v1/metrics", Role: client.View, Scoped: access.FilteredByRoute, Serve: n.metricsHandler().ServeHTTP},
		{Pattern: "GET /v1/stream", Role: client.View, Scoped: access.FilteredByRoute, Serve: n.reporter.Hub.Serve},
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
	return api.New(n.routes(), web.Handler(), n.gate.FindToken, n.trail.Note).Awaiting(n.gate.Unread)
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

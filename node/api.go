// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/registry"
	"tandem/vmspec"
	"tandem/web"
)

// Socket is the name of the API's socket in the run folder. Who may open it may do
// everything; its folder is the owner's only.
const Socket = "node.sock"

// CreateRequest makes a VM.
type CreateRequest struct {
	Name   string        `json:"name"`
	FT     bool          `json:"ft"`
	Start  bool          `json:"start"`
	DryRun bool          `json:"dry_run,omitempty"` // make none, but say where it would start
	Spec   registry.Spec `json:"spec"`

	// FromImage lists those of cpus and memory that are only defaults, which the image's hardware replaces.
	FromImage []string `json:"from_image,omitempty"`
}

// VMChange changes what is wanted of a VM; nil leaves a thing.
type VMChange struct {
	Power  *bool  `json:"power,omitempty"`
	FT     *bool  `json:"ft,omitempty"`
	CPUs   *int   `json:"cpus,omitempty"`   // from the next start on
	Memory *int64 `json:"memory,omitempty"` // bytes, from the next start on
	Force  bool   `json:"force,omitempty"`  // accept a size that may starve the guest or leave it without a backup

	Service *uint16 `json:"service_port,omitempty"` // TCP port at which the guest is to answer; 0: none

	Settings vmspec.Changes `json:"settings,omitempty"` // the other settings that tandem set can change
}

// NodeChange changes what is wanted of a node; nil leaves a thing.
type NodeChange struct {
	Evacuation *string `json:"evacuation,omitempty"` // "", evacuate, force
	Cordoned   *bool   `json:"cordoned,omitempty"`
	Dead       *bool   `json:"dead,omitempty"` // an operator vouches that it has ended
}

func refuse(format string, args ...any) error {
	return api.Failf(http.StatusBadRequest, format, args...)
}

func missing(what, name string) error {
	return api.Failure{Code: http.StatusNotFound, Reason: api.NoSuch(what), Err: fmt.Errorf("there is no %s %s", what, name)}
}

// routes are all that a node can be asked for. docs/api.md and api/openapi.yaml describe them.
func (n *Node) routes() []api.Route {
	return []api.Route{
		{Pattern: "GET /v1/info", Role: api.View, Do: n.getInfo},
		{Pattern: "POST /v1/cluster/init", Role: api.Admin, Do: n.postInit},
		{Pattern: "POST /v1/cluster/join", Role: api.Admin, Do: n.postJoin},
		{Pattern: "POST /v1/cluster/token", Role: api.Admin, Do: n.postToken},
		{Pattern: "DELETE /v1/cluster/token", Role: api.Admin, Do: n.deleteTokens},
		{Pattern: "POST /v1/cluster/confirm", Role: api.Admin, Do: n.postConfirm},
		{Pattern: "POST /v1/cluster/continue", Role: api.Admin, Do: n.postContinue},
		{Pattern: "POST /v1/cluster/leave", Role: api.Admin, Do: n.postLeave},
		{Pattern: "GET /v1/cluster/backup", Role: api.Admin, Do: n.getBackup},
		{Pattern: "POST /v1/cluster/restore", Role: api.Admin, Do: n.postRestore},
		{Pattern: "GET /v1/certificates", Role: api.View, Do: n.getCertificates},
		{Pattern: "POST /v1/certificates/rotate", Role: api.Admin, Do: n.postRotate},
		{Pattern: "GET /v1/tokens", Role: api.Admin, Do: n.getTokens},
		{Pattern: "POST /v1/tokens", Role: api.Admin, Do: n.postAPIToken},
		{Pattern: "DELETE /v1/tokens/{id}", Role: api.Admin, Do: n.deleteToken},
		{Pattern: "GET /v1/notifications", Role: api.Admin, Do: n.getNotifications},
		{Pattern: "PUT /v1/notifications/{name}", Role: api.Admin, Do: n.putNotification},
		{Pattern: "DELETE /v1/notifications/{name}", Role: api.Admin, Do: n.deleteNotification},
		{Pattern: "POST /v1/notifications/{name}/test", Role: api.Admin, Do: n.postNotificationTest},
		{Pattern: "GET /v1/nodes", Role: api.View, Do: n.getNodes},
		{Pattern: "PATCH /v1/nodes/{name}", Role: api.Operate, Do: n.patchNode},
		{Pattern: "DELETE /v1/nodes/{name}", Role: api.Admin, Do: n.deleteNode},
		{Pattern: "GET /v1/nodes/{name}/evacuation-gaps", Role: api.View, Do: n.getEvacuationGaps},
		{Pattern: "GET /v1/nodes/{name}/only-copies", Role: api.View, Do: n.getOnlyCopies},
		{Pattern: "GET /v1/events", Role: api.View, Do: n.getClusterEvents},
		{Pattern: "GET /v1/vms", Role: api.View, Do: n.getVMs},
		{Pattern: "GET /v1/here/vms", Role: api.View, Do: n.getVMsHere},
		{Pattern: "POST /v1/here/accept-drive", Role: api.Admin, Do: n.postAcceptDrive},
		{Pattern: "POST /v1/vms", Role: api.Admin, Do: n.postVM},
		{Pattern: "GET /v1/vms/{name}", Role: api.View, Do: n.getVM},
		{Pattern: "PATCH /v1/vms/{name}", Role: api.Operate, Do: n.patchVM},
		{Pattern: "DELETE /v1/vms/{name}", Role: api.Admin, Do: n.deleteVM},
		{Pattern: "GET /v1/vms/{name}/events", Role: api.View, Do: n.getEvents},
		{Pattern: "GET /v1/vms/{name}/samples", Role: api.View, Do: n.getSamples},
		{Pattern: "GET /v1/vms/{name}/history", Role: api.View, Do: n.getHistory},
		{Pattern: "GET /v1/vms/{name}/console", Role: api.Operate, Serve: n.getConsole},
		{Pattern: "GET /v1/vms/{name}/screen", Role: api.Operate, Serve: n.getScreen},
		{Pattern: "GET /v1/vms/{name}/screenshot", Role: api.Operate, Serve: n.getScreenshot},
		{Pattern: "GET /v1/vms/{name}/recording", Role: api.Operate, Serve: n.getRecording},
		{Pattern: "POST /v1/vms/{name}/move", Role: api.Operate, Do: n.postMove},
		{Pattern: "GET /v1/vms/{name}/move-gaps", Role: api.View, Do: n.getMoveGaps},
		{Pattern: "POST /v1/vms/{name}/resize", Role: api.Operate, Do: n.postResize},
		{Pattern: "POST /v1/vms/{name}/memory", Role: api.Operate, Do: n.postMemory},
		{Pattern: "POST /v1/vms/{name}/attach", Role: api.Operate, Do: n.postAttach},
		{Pattern: "POST /v1/vms/{name}/detach", Role: api.Operate, Do: n.postDetach},
		{Pattern: "PUT /v1/vms/{name}/cdrom", Role: api.Admin, Do: n.putCDROM},
		{Pattern: "DELETE /v1/vms/{name}/cdrom", Role: api.Operate, Do: n.deleteCDROM},
		{Pattern: "POST /v1/vms/{name}/disk-move", Role: api.Operate, Do: n.postDiskMove},
		{Pattern: "GET /v1/vms/{name}/disk-move", Role: api.View, Do: n.getDiskMove},
		{Pattern: "DELETE /v1/vms/{name}/disk-move", Role: api.Operate, Do: n.deleteDiskMove},
		{Pattern: "POST /v1/vms/{name}/verify", Role: api.Operate, Do: n.postVerify},
		{Pattern: "DELETE /v1/vms/{name}/verify", Role: api.Operate, Do: n.deleteVerify},
		{Pattern: "PUT /v1/vms/{name}/verify-schedule", Role: api.Admin, Do: n.putVerifySchedule},
		{Pattern: "POST /v1/vms/{name}/snapshots", Role: api.Operate, Do: n.postSnapshot},
		{Pattern: "GET /v1/vms/{name}/snapshots", Role: api.View, Do: n.getSnapshots},
		{Pattern: "DELETE /v1/vms/{name}/snapshots/{snapshot}", Role: api.Admin, Do: n.deleteSnapshot},
		{Pattern: "POST /v1/vms/{name}/snapshots/{snapshot}/restore", Role: api.Admin, Do: n.postRestoreSnapshot},
		{Pattern: "GET /v1/vms/{name}/snapshots/{snapshot}/export", Role: api.Admin, Serve: n.getExport},
		{Pattern: "POST /v1/snapshots/import", Role: api.Admin, Serve: n.postImport},
		{Pattern: "POST /v1/vms/{name}/clone", Role: api.Admin, Do: n.postClone},
		{Pattern: "POST /v1/vms/{name}/pin", Role: api.Admin, Do: n.postPin},
		{Pattern: "PUT /v1/vms/{name}/schedule", Role: api.Admin, Do: n.putSchedule},
		{Pattern: "DELETE /v1/vms/{name}/schedule", Role: api.Admin, Do: n.deleteSchedule},
		{Pattern: "PUT /v1/vms/{name}/template", Role: api.Admin, Do: n.putTemplate},
		{Pattern: "POST /v1/vms/{name}/reset", Role: api.Operate, Do: n.postCommand("reset")},
		{Pattern: "POST /v1/vms/{name}/test-failover", Role: api.Operate, Do: n.postCommand("test-failover")},
		{Pattern: "POST /v1/vms/{name}/shutdown", Role: api.Operate, Do: n.postCommand("shutdown")},
		{Pattern: "POST /v1/vms/{name}/start-stale", Role: api.Admin, Do: n.postStaleStart},
		{Pattern: "GET /v1/disks", Role: api.View, Do: n.getDisks},
		{Pattern: "DELETE /v1/disks/{disk}", Role: api.Admin, Do: n.deleteDisk},
		{Pattern: "GET /v1/metrics", Role: api.View, Serve: n.metricsHandler().ServeHTTP},
		{Pattern: "GET /v1/stream", Role: api.View, Serve: n.hub.Serve},
	}
}

// serveAPI opens the socket, in place of one that a daemon before us left, and the
// address for others, if one was given.
func (n *Node) serveAPI(ctx context.Context) (end func(), err error) {
	s := api.New(guardGuests(n.routes()), web.Handler(), n.findToken, n.noteChange)
	path := filepath.Join(n.opt.Run, Socket)
	os.Remove(path)
	ln, err := net.Listen("unix", path)
	if err == nil {
		err = os.Chmod(path, 0o600) // others may pass through the folder
	}
	if err != nil {
		return nil, err
	}
	local := &http.Server{Handler: s.Local(), ReadHeaderTimeout: 5 * time.Second}
	remote, err := n.serveRemote(ctx, s.Remote())
	if err != nil {
		ln.Close()
		return nil, err
	}
	n.wg.Go(func() { local.Serve(ln) })
	return func() { local.Close(); remote.Close() }, nil
}

// joinTime bounds the making of a member, an etcd's start included.
const joinTime = 3 * time.Minute

func (n *Node) postInit(r *http.Request) (any, error) {
	q, err := api.Read[InitRequest](r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), joinTime)
	defer cancel()
	token, err := n.Init(ctx, q)
	if err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	return map[string]string{"token": token}, nil
}

func (n *Node) postJoin(r *http.Request) (any, error) {
	q, err := api.Read[JoinRequest](r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), joinTime)
	defer cancel()
	if err := n.Join(ctx, q); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	return struct{}{}, nil
}

func (n *Node) postToken(r *http.Request) (any, error) {
	token, err := n.NewToken(r.Context())
	return map[string]string{"token": token}, err
}

func (n *Node) deleteTokens(r *http.Request) (any, error) {
	c, err := n.connected()
	if err != nil {
		return nil, err
	}
	return struct{}{}, c.DropTokens(r.Context())
}

func (n *Node) postConfirm(r *http.Request) (any, error) {
	c, err := n.connected()
	if err != nil {
		return nil, err
	}
	return struct{}{}, c.Confirm(r.Context())
}

// look loads the registry for a request.
func (n *Node) look(ctx context.Context) (*etcd.Client, *registry.Snapshot, error) {
	c, err := n.connected()
	if err != nil {
		return nil, nil, err
	}
	s, err := c.Load(ctx)
	if err != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		err = n.votes.explain(err)
	}
	return c, s, err
}

// lookVM is look for a request about a VM.
func (n *Node) lookVM(r *http.Request) (c *etcd.Client, s *registry.Snapshot, v registry.VM, err error) {
	if c, s, err = n.look(r.Context()); err != nil {
		return c, s, v, err
	}
	name := r.PathValue("name")
	v, ok := s.VM(name)
	if !ok {
		err = missing("VM", name)
	}
	return c, s, v, err
}

// askedOf reads what is asked of the VM that a request names.
func askedOf[T any](n *Node, r *http.Request) (q T, c *etcd.Client, s *registry.Snapshot, v registry.VM, err error) {
	if q, err = api.Read[T](r); err == nil {
		c, s, v, err = n.lookVM(r)
	}
	return q, c, s, v, err
}

func (n *Node) patchNode(r *http.Request) (any, error) {
	q, err := api.Read[NodeChange](r)
	if err != nil {
		return nil, err
	}
	c, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	h, ok := s.Node(name)
	if !ok {
		return nil, missing("node", name)
	}
	if q.Evacuation != nil {
		if !slices.Contains([]string{"", evacuate, forceEvacuate}, *q.Evacuation) {
			return nil, refuse("evacuation %q: choose evacuate, force or an empty string", *q.Evacuation)
		}
		h.Evacuation = *q.Evacuation
	}
	if q.Cordoned != nil {
		h.Cordoned = *q.Cordoned
	}
	if q.Dead != nil {
		if err := api.Need(r, api.Admin); err != nil {
			return nil, err
		}
		h.Dead = ""
		if _, up := s.Alive[name]; *q.Dead && up {
			return nil, refuse("%s is still responding, so it cannot be declared dead", name)
		}
		if *q.Dead {
			h.Dead = "confirmed at " + time.Now().UTC().Format(time.RFC3339)
		}
	}
	return h, c.SaveNode(r.Context(), s, h)
}

// SPDX-License-Identifier: Apache-2.0

package access

import (
	"encoding/json"
	"net/http"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// A token that is limited to some VMs can use only the routes that have one of these rules. Its role applies as well.
// The refusal of another VM follows from the name alone, so it does not reveal whether that VM exists.
var (
	// OwnVM is for a route that concerns only the VM in its path, and whose request names no file, address or other VM.
	OwnVM = &api.ScopeRule{Admit: ownVM}
	// FilteredByRoute is for a route that leaves other VMs out by itself.
	FilteredByRoute = &api.ScopeRule{}

	OwnInfo     = &api.ScopeRule{Narrow: func(s client.Scope, v any) any { return narrowInfo(s, v.(client.Info)) }}
	OwnNodes    = &api.ScopeRule{Narrow: narrowNodes}
	OwnVMs      = listOf(func(s client.Scope, v registry.VMInfo) bool { return s.HasVM(v.Name) })
	OwnDisks    = listOf(func(s client.Scope, f client.ReplicatedFile) bool { return s.HasVM(f.VM) })
	OwnNames    = listOf(client.Scope.HasVM)
	OwnArchives = &api.ScopeRule{Narrow: narrowArchives}
	OwnImages   = listOf(func(s client.Scope, i client.ImageInfo) bool { return s.HasImage(i.Name) })
)

// Judge makes the rules for requests that name something besides the VM in their path.
type Judge struct{ Records *records.Records }

// Create is the rule for creating a VM.
func (j Judge) Create() *api.ScopeRule { return &api.ScopeRule{Admit: judge(j.Records, tenant.create)} }

// DeleteDisk is the rule for deleting a replicated disk.
func (j Judge) DeleteDisk() *api.ScopeRule {
	return &api.ScopeRule{Admit: judge(j.Records, tenant.deleteDisk)}
}

// Change is the rule for changing a VM's settings.
func (j Judge) Change() *api.ScopeRule { return ownVMAnd(judge(j.Records, tenant.change)) }

// Clone is the rule for cloning a VM.
func (j Judge) Clone() *api.ScopeRule { return ownVMAnd(judge(j.Records, tenant.clone)) }

// Rewind is the rule for making a VM from an archive.
func (j Judge) Rewind() *api.ScopeRule { return ownVMAnd(judge(j.Records, tenant.rewind)) }

// Pin is the rule for giving a VM another image.
func (j Judge) Pin() *api.ScopeRule { return ownVMAnd(judge(j.Records, tenant.pin)) }

// Attach is the rule for attaching a disk.
func (j Judge) Attach() *api.ScopeRule { return ownVMAnd(judge(j.Records, tenant.attach)) }

// MoveDisk is the rule for moving a disk.
func (j Judge) MoveDisk() *api.ScopeRule { return ownVMAnd(judge(j.Records, tenant.moveDisk)) }

type admission = func(client.Scope, *http.Request) error

func ownVM(s client.Scope, r *http.Request) error { return useVM(s, r.PathValue("name")) }

func useVM(s client.Scope, name string) error {
	if !s.HasVM(name) {
		return s.Refuse("use the name %.80q", name)
	}
	return nil
}

func ownVMAnd(next admission) *api.ScopeRule {
	return &api.ScopeRule{Admit: func(s client.Scope, r *http.Request) error {
		if err := ownVM(s, r); err != nil {
			return err
		}
		return next(s, r)
	}}
}

// judge decodes a body as the route will, and has a tenant's method judge it by the current records.
func judge[T any](rc *records.Records, method func(tenant, T) error) admission {
	return func(s client.Scope, r *http.Request) error {
		q, err := api.Peek[T](r)
		if err != nil {
			return err
		}
		_, cluster, err := rc.Load(r.Context())
		if err != nil {
			return err
		}
		if v, done := records.ChangedBy(cluster, api.Digest(r)); done && s.HasVM(v.Name) { // it may name a disk that the first try has renamed
			return api.DoneError{Answer: v}
		}
		return method(tenant{s, cluster, r}, q)
	}
}

// listOf is the rule of a route that answers with a list.
func listOf[T any](visible func(client.Scope, T) bool) *api.ScopeRule {
	return &api.ScopeRule{Narrow: func(s client.Scope, v any) any {
		return slices.DeleteFunc(slices.Clone(v.([]T)), func(item T) bool { return !visible(s, item) })
	}}
}

// narrowInfo leaves out the tasks of other VMs, the summary that names them, and the cluster's health, which lists the stores and switches of all VMs. Each VM has its own.
func narrowInfo(s client.Scope, i client.Info) client.Info {
	i.Tasks = slices.DeleteFunc(slices.Clone(i.Tasks), func(t client.Task) bool { return !t.Within(s) })
	i.Health, i.Summary = nil, nil
	if i.Advice != nil { // its text may name any VM, and its command is closed to such a token
		down := slices.DeleteFunc(slices.Clone(i.Advice.Down), func(vm string) bool { return !s.HasVM(vm) })
		i.Advice = &client.Advice{Down: down, Text: "The cluster needs its administrator, who gets advice from tandem status."}
	}
	i.Conditions = slices.DeleteFunc(slices.Clone(i.Conditions), func(c client.Condition) bool { return c.Severity < client.SeverityCritical })
	return i
}

// narrowNode leaves out how many VMs a host runs.
func narrowNode(n client.NodeInfo) client.NodeInfo {
	n.Primaries, n.Backups = 0, 0
	return n
}

func narrowNodes(_ client.Scope, v any) any {
	list := []client.NodeInfo{}
	for _, n := range v.([]client.NodeInfo) {
		list = append(list, narrowNode(n))
	}
	return list
}

// narrowArchives leaves out where the archives are, and which other VMs use them.
func narrowArchives(s client.Scope, v any) any {
	list := []client.Archive{}
	for _, a := range v.([]client.Archive) {
		a.Address, a.Proxy, a.VMs = "", nil, slices.DeleteFunc(slices.Clone(a.VMs), func(vm string) bool { return !s.HasVM(vm) })
		list = append(list, a)
	}
	return list
}

// NarrowMessage is the api.Filter of the event stream. A kind that it does not know is withheld.
func NarrowMessage(s client.Scope, kind string, data []byte) []byte {
	switch kind {
	case "info":
		return recode(data, func(i client.Info) (any, bool) { return narrowInfo(s, i), true })
	case "node":
		return recode(data, func(n client.NodeInfo) (any, bool) { return narrowNode(n), true })
	case "vm":
		return recode(data, func(v registry.VMInfo) (any, bool) { return v, s.HasVM(v.Name) })
	case "gone":
		return recode(data, func(g client.Gone) (any, bool) { return g, g.Kind == "node" || s.HasVM(g.Name) })
	case "event":
		return recode(data, func(e client.VMEvent) (any, bool) { return e, s.HasVM(e.VM) })
	case "tick":
		return recode(data, func(t client.Tick) (any, bool) {
			t.Samples = slices.DeleteFunc(t.Samples, func(x client.Sample) bool { return !s.HasVM(x.VM) })
			return t, true
		})
	}
	return nil
}

func recode[T any](data []byte, narrow func(T) (part any, visible bool)) []byte {
	var v T
	if json.Unmarshal(data, &v) != nil {
		return nil
	}
	part, visible := narrow(v)
	if !visible {
		return nil
	}
	data, _ = json.Marshal(part) // it was decoded from JSON
	return data
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/cluster"
	"tandem/host/cpushare"
	"tandem/registry"
)

// NodeInfo is a node for people.
type NodeInfo struct {
	registry.Node
	State     string   `json:"state"` // up, down, dead, witness
	CPUs      int      `json:"cpus"`
	Memory    int64    `json:"memory"`
	Left      int64    `json:"memory_left"` // to place
	Primaries int      `json:"primaries"`
	Backups   int      `json:"backups"`
	Self      bool     `json:"self,omitempty"`
	Etcd      string   `json:"etcd,omitempty"`             // its member: voter or spare
	Versions  []uint32 `json:"machine_versions,omitempty"` // that it can run
	DiskSize  uint64   `json:"disk_size,omitempty"`        // bytes of the file system for replicated disks
	DiskFree  uint64   `json:"disk_free,omitempty"`

	Health string `json:"health,omitempty"` // up, degraded, down or unknown; also of a witness
}

// CopyInfo is one copy of a VM.
type CopyInfo struct {
	Node    string `json:"node"`
	State   string `json:"state"`
	Address string `json:"address,omitempty"`
	Program string `json:"program,omitempty"` // its version
	Machine uint32 `json:"machine_version,omitempty"`
}

// VMInfo is a VM for people.
type VMInfo struct {
	registry.VM
	Protected bool      `json:"protected"`
	Status    string    `json:"status"` // protected, or not protected: why
	Detail    string    `json:"detail,omitempty"`
	Epoch     uint64    `json:"epoch"`
	Primary   *CopyInfo `json:"primary,omitempty"`
	Backup    *CopyInfo `json:"backup,omitempty"`
	Next      *CopyInfo `json:"next,omitempty"`
	Failures  int       `json:"failures,omitempty"`
	Address   string    `json:"guest_address,omitempty"` // IPv4, as the guest was seen to use it
	Running   *Size     `json:"running,omitempty"`       // until it starts again, if its record has another

	MoreBackups   []*CopyInfo `json:"more_backups,omitempty"` // the backups after Backup
	BackupsReady  int         `json:"backups_ready"`          // that could take over
	BackupsWanted int         `json:"backups_wanted"`         // 0 without FT

	Template bool      `json:"template,omitempty"` // others are cloned from it
	Filling  *Filling  `json:"filling,omitempty"`  // of its disks, under way or given up
	Schedule *Schedule `json:"schedule,omitempty"` // of its snapshots

	DiskCopies   []DiskCopy    `json:"disk_copies,omitempty"` // of its replicated disks, by host
	Verification *Verification `json:"verification,omitempty"`

	Health       []Component   `json:"health,omitempty"`        // what it depends on
	SinglePoints []SinglePoint `json:"single_points,omitempty"` // machines whose loss would stop it
}

// Backups returns Backup, if there is one, and MoreBackups.
func (i VMInfo) Backups() []*CopyInfo {
	if i.Backup == nil {
		return nil
	}
	return append([]*CopyInfo{i.Backup}, i.MoreBackups...)
}

// Copies returns the primary, the backups and the next copy. Some of them may be nil.
func (i VMInfo) Copies() []*CopyInfo {
	return append(append([]*CopyInfo{i.Primary}, i.Backups()...), i.Next)
}

func (i *VMInfo) addBackup(c *CopyInfo) {
	if i.Backup == nil {
		i.Backup = c
	} else {
		i.MoreBackups = append(i.MoreBackups, c)
	}
}

// Filling is how the disks of a VM get what they shall hold.
type Filling struct {
	From string `json:"from"`
	Node string `json:"node"` // that does it
	Size uint64 `json:"size"` // bytes
	Done uint64 `json:"done"`
	Over string `json:"over,omitempty"` // why it was given up: the disks are not whole, unless they are intact

	Intact bool `json:"intact,omitempty"` // a restore has overwritten nothing so far
}

// Schedule has snapshots of a VM taken by themselves.
type Schedule struct {
	Every   int64     `json:"every_seconds"`
	Keep    int       `json:"keep"`
	Next    time.Time `json:"next"`
	Taken   []string  `json:"taken,omitempty"`   // names of those that it has, the oldest first
	Trouble string    `json:"trouble,omitempty"` // of the last one
}

// Size is what a VM has.
type Size struct {
	CPUs   int   `json:"cpus"`
	Memory int64 `json:"memory"` // bytes
}

// Info is the daemon itself.
type Info struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	Trouble string `json:"trouble,omitempty"`
	Voters  int    `json:"etcd_voters"`
	Heard   int    `json:"etcd_voters_heard"`

	Health []Component `json:"health,omitempty"` // of the nodes, stores and switches
}

func (n *Node) getInfo(*http.Request) (any, error) { return n.daemonInfo(), nil }

func (n *Node) daemonInfo() Info {
	n.mu.Lock()
	defer n.mu.Unlock()
	var i Info
	if n.set != nil {
		i.Name, i.Cluster = n.set.Name, n.set.Cluster
		i.Voters, i.Heard = n.votes.count()
		i.Health = n.components()
		if err := cmp.Or(n.trouble, n.outside(), n.votes.trouble()); err != nil {
			i.Trouble = err.Error()
		}
	}
	return i
}

func (n *Node) getNodes(r *http.Request) (any, error) {
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	d, _, err := n.plan(s, time.Now(), nil)
	if err != nil {
		return nil, err
	}
	return n.nodeInfos(s, d), nil
}

// nodeInfos describes the nodes by one look.
func (n *Node) nodeInfos(s *registry.Snapshot, d cluster.Decision) []NodeInfo {
	list := []NodeInfo{}
	y := surveyOf(s, time.Now())
	for _, h := range s.Nodes {
		a, up := s.Alive[h.Name]
		i := NodeInfo{Node: h, State: "down", CPUs: a.CPUs, Memory: a.Memory, Versions: a.Versions, Self: h.Name == n.set.Name}
		switch {
		case h.Witness:
			i.State = "witness"
		case up:
			i.State = "up"
		case h.Dead != "":
			i.State = "dead"
		}
		for _, st := range d.Hosts {
			if st.Host == h.Name {
				i.Left, i.Primaries, i.Backups = st.Memory, st.Primaries, st.Backups
			}
		}
		i.Etcd, i.Health = n.seatOf(h.Name), y.node(h).State
		i.DiskSize, i.DiskFree = s.Storage[h.Name].Size, s.Storage[h.Name].Free
		list = append(list, i)
	}
	return list
}

// seatOf says what a host's member of the embedded etcd is.
func (n *Node) seatOf(host string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.members {
		switch {
		case m.Name != host:
		case m.Learner:
			return "spare"
		default:
			return "voter"
		}
	}
	return ""
}

// info describes a VM by one look: a plan of an older one would say protected of a
// pair that is none any more.
func (n *Node) info(s *registry.Snapshot, v registry.VM, d cluster.Decision, o cluster.Observed) VMInfo {
	i := VMInfo{VM: v, Status: cluster.NotRunning.String(), Epoch: s.Claims[v.Name].Epoch}
	for _, st := range d.VMs {
		if st.VM == v.Name {
			i.Protected, i.Status = st.Word == cluster.IsProtected, st.Word.String()
			i.BackupsReady, i.BackupsWanted = st.Backups, st.Wanted
			i.Detail = strings.TrimPrefix(strings.TrimPrefix(st.String(), i.Status), "; ")
			if st.Word == cluster.NoArbiter {
				i.Detail = n.voice()
			}
			if st.Until != 0 {
				i.Detail += " at " + timeOf(st.Until).Format(time.TimeOnly)
			}
			if st.Hold == cluster.BackingOff {
				i.Detail += "; tandem events " + v.Name + " shows why"
			}
			if st.Word == cluster.IsProtected && st.Backups > 1 && st.Wanted > 1 {
				i.Detail = joined(i.Detail, n.tooFewVoters())
			}
			if v.Spec.AVX512 && st.Fit[cluster.NoLabel] > 0 {
				i.Detail = joined(i.Detail, "the VM has AVX-512, so its hosts need it too: tandem doctor shows whether a host has it")
			}
		}
	}
	i.Detail = joined(i.Detail, lackingHosts(s, v.Name))
	if v.Power && v.FT && !i.Protected {
		i.Detail = joined(laggardDetail(s.States[v.Name]), i.Detail)
	}
	i.Template = s.Template(v)
	if f := cmp.Or(s.Filling(v), s.FailedRestore(v)); f != nil {
		i.Filling = &Filling{f.From, f.Node, f.Size, f.Done, f.Over, f.Intact}
		i.Detail = joined(i.Detail, state(f))
	}
	if r := s.Schedule(v); r != nil {
		told := scheduleOf(*r)
		i.Schedule = &told
	}
	copies := s.Copies[v.Name]
	if c := copies[s.Claims[v.Name].Node]; c.Alive {
		i.Detail = joined(i.Detail, c.Trouble)
		if cpushare.Supply(c.CPU) == cpushare.Starved {
			i.Detail = joined(i.Detail, "the primary on "+s.Claims[v.Name].Node+" "+starvedText)
		}
	}
	show := func(c cluster.Copy) *CopyInfo {
		if c.State == cluster.NoCopy {
			return nil
		}
		i.Address = cmp.Or(i.Address, copies[c.Host].Guest) // a new copy may not have seen it yet
		return &CopyInfo{c.Host, c.State.String(), copies[c.Host].Address, copies[c.Host].Program, copies[c.Host].Machine}
	}
	for _, in := range o.VMs {
		if in.VM == v.Name {
			i.Primary = show(in.Primary)
			for _, c := range in.Backups() {
				i.addBackup(show(c))
			}
			i.Next, i.Failures = show(in.Next), in.Failures
			if size := (Size{in.Size.CPUs, in.Size.Memory}); in.Primary.State == cluster.Running && size != (Size{v.Spec.CPUs, v.Spec.Memory}) {
				i.Running = &size
			}
		}
	}
	addDiskCopies(&i, s)
	i.Verification = verificationOf(s, v)
	i.Detail = joined(i.Detail, i.Verification.damage(v.Name))
	facts := n.factsOf(s, v.Name)
	if at := slices.IndexFunc(d.Actions, func(a cluster.Action) bool { return a.VM == v.Name }); at >= 0 {
		facts.startsOn = d.Actions[at].To
	}
	surveyOf(s, time.Now()).addHealth(&i, facts)
	if c := copies[s.Claims[v.Name].Node]; c.Alive {
		addServiceDown(&i, copies)
		addCrash(&i, c.Crash)
	}
	return i
}

// joined puts what is to be told one behind the other.
func joined(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "; ")
}

func (n *Node) getVMs(r *http.Request) (any, error) {
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	d, o, err := n.plan(s, time.Now(), nil)
	if err != nil {
		return nil, err
	}
	return n.vmInfos(s, d, o), nil
}

// vmInfos describes the VMs by one look.
func (n *Node) vmInfos(s *registry.Snapshot, d cluster.Decision, o cluster.Observed) []VMInfo {
	list := []VMInfo{}
	for _, v := range s.VMs {
		list = append(list, n.info(s, v, d, o))
	}
	return list
}

func (n *Node) getVM(r *http.Request) (any, error) {
	_, s, v, err := n.lookVM(r)
	if err != nil {
		return nil, err
	}
	d, o, err := n.plan(s, time.Now(), nil)
	if err != nil {
		return nil, err
	}
	return n.info(s, v, d, o), nil
}

func (n *Node) getEvents(r *http.Request) (any, error) {
	c, err := n.connected()
	if err != nil {
		return nil, err
	}
	list, err := c.Events(r.Context(), r.PathValue("name"))
	if list == nil {
		list = []registry.Event{}
	}
	return list, err
}

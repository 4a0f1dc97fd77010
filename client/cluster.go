// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// DefaultPort is where a node's ports begin: etcd for clients, etcd for peers, and
// where others join.
const DefaultPort = 7370

// Gap says that a move or an evacuation would leave a protected VM without a backup.
type Gap struct {
	VM     string `json:"vm"`
	Reason string `json:"reason"`
}

// MoveGaps asks whether a move would interrupt a VM's protection.
func (c *Client) MoveGaps(ctx context.Context, name string, q MoveRequest) (list []Gap, err error) {
	query := url.Values{"role": {q.Role}, "to": {q.To}, "from": {q.From}}
	return list, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/move-gaps?"+query.Encode(), nil, &list)
}

// EvacuationGaps asks for the VMs whose protection an evacuation would interrupt.
func (c *Client) EvacuationGaps(ctx context.Context, host string, force bool) (list []Gap, err error) {
	return list, c.call(ctx, "GET", "/nodes/"+url.PathEscape(host)+"/evacuation-gaps?force="+strconv.FormatBool(force), nil, &list)
}

// Shift is a move of a VM's primary.
type Shift struct {
	VM   string `json:"vm"`
	From string `json:"from"`
	To   string `json:"to"`
}

// Rebalancing asks for the moves that would spread the primaries over the hosts, in their order.
func (c *Client) Rebalancing(ctx context.Context) (list []Shift, err error) {
	return list, c.call(ctx, "GET", "/cluster/rebalancing", nil, &list)
}

// InitRequest makes this host the first of a cluster.
type InitRequest struct {
	Name    string   `json:"name"`
	Address string   `json:"address"` // IP address that the other hosts can reach
	Port    int      `json:"port,omitempty" jsonschema:"default=7370"`
	Domain  string   `json:"domain,omitempty"` // failure domain
	Labels  []string `json:"labels,omitempty"`
	// An external etcd: its addresses, and PEM files on this host.
	Etcd     []string `json:"etcd,omitempty"`
	EtcdCA   string   `json:"etcd_ca,omitempty"` // PEM file on the host
	EtcdCert string   `json:"etcd_cert,omitempty"`
	EtcdKey  string   `json:"etcd_key,omitempty"`
}

// JoinRequest makes this host one more of a cluster.
type JoinRequest struct {
	Token   string   `json:"token"`
	Name    string   `json:"name"`
	Address string   `json:"address"`
	Port    int      `json:"port,omitempty" jsonschema:"default=7370"`
	Domain  string   `json:"domain,omitempty"`
	Labels  []string `json:"labels,omitempty"`
	Witness bool     `json:"witness,omitempty"` // refuse unless the daemon is a witness
}

// JoinToken is what a host needs to join: where, whom to believe, and a secret. The
// fingerprint makes sure that the secret is told to no one else.
type JoinToken struct {
	Join        []string `json:"j"` // HOST:PORT of nodes
	Fingerprint string   `json:"f"` // SHA-256 of the cluster's CA certificate
	Secret      string   `json:"s"`
}

const (
	tokenPrefix = "tandem1."
	TokenLife   = 24 * time.Hour
	JoinPath    = "/v1/join"
	MaxJoin     = 1 << 20 // bytes of a request or an answer
)

// String is a token as people copy it.
func (t JoinToken) String() string {
	b, _ := json.Marshal(t)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseJoinToken reads a token.
func ParseJoinToken(s string) (t JoinToken, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		err = json.Unmarshal(b, &t)
	}
	if !ok || err != nil || len(t.Join) == 0 || len(t.Fingerprint) != 2*sha256.Size || t.Secret == "" {
		return t, errors.New("this is not a join token: copy the whole token that tandem cluster token printed")
	}
	return t, nil
}

// ContinueRequest confirms that machines are off, so that this host can continue without a quorum.
type ContinueRequest struct {
	Off        []string `json:"off"`
	AcceptRisk bool     `json:"accept_risk,omitempty"` // without it, the answer describes the risk
}

// Continued is the answer. Without Quorum and Unconfirmed, this host is now etcd's only voter.
type Continued struct {
	Quorum      bool     `json:"quorum,omitempty"`      // this server did not have to become the only voter
	Unconfirmed []string `json:"unconfirmed,omitempty"` // silent machines that must be confirmed within ten minutes

	Stale []StaleCopy `json:"stale,omitempty" api:"opaque"` // the VMs that were not waiting here, and do not start by themselves
}

// StaleCopy is a host's copy of a VM's replicated disks that may lack the VM's latest writes.
type StaleCopy struct {
	VM      string    `json:"vm"`
	Host    string    `json:"host"`
	Written time.Time `json:"written"` // its last write
}

// Continue confirms that machines are off, to a host that may have lost its quorum.
func (c *Client) Continue(ctx context.Context, q ContinueRequest) (a Continued, err error) {
	return a, c.call(ctx, "POST", "/cluster/continue", q, &a)
}

// CertificateInfo is a certificate for people.
type CertificateInfo struct {
	Name  string    `json:"name,omitempty"` // the host's name; absent for the CA
	Until time.Time `json:"until"`
	State string    `json:"state"`              // a human-readable description
	Under bool      `json:"rotating,omitempty"` // a new CA is replacing the previous one
}

// NodeInfo is a node for people.
type NodeInfo struct {
	Node
	State     string   `json:"state" jsonschema:"enum=up,enum=down,enum=dead,enum=witness"`
	CPUs      int      `json:"cpus"`
	Memory    int64    `json:"memory"`      // bytes offered to VMs
	Left      int64    `json:"memory_left"` // to place
	Primaries int      `json:"primaries"`
	Backups   int      `json:"backups"`
	Self      bool     `json:"self,omitempty"`                                    // this node answered the request
	Etcd      string   `json:"etcd,omitempty" jsonschema:"enum=voter,enum=spare"` // what its member of etcd is
	Versions  []uint32 `json:"machine_versions,omitempty"`                        // machine versions that the host can run
	DiskSize  uint64   `json:"disk_size,omitempty"`                               // bytes of the file system for replicated disks
	DiskFree  uint64   `json:"disk_free,omitempty"`

	SandboxGap string `json:"sandbox_gap,omitempty"` // why the replicas on the host are not fully sandboxed

	// Up, degraded, down or unknown; also of a witness.
	Health string `json:"health,omitempty" jsonschema:"enum=up,enum=degraded,enum=down,enum=unknown"`

	// Standing is the one word that sums up State and Health. Only a machine that is Gone can be removed.
	Standing string `json:"standing,omitempty" jsonschema:"enum=up,enum=degraded,enum=down,enum=dead,enum=unknown"`
	Gone     bool   `json:"gone,omitempty"`

	Maintenance Maintenance `json:"maintenance,omitempty"` // of a host that is being evacuated; ready means safe to switch off
	// Of a host that is being evacuated: the vm and address of each routed address that may still arrive through it.
	Entrances []RoutedAddress `json:"entrances,omitempty" api:"opaque"`
}

// Maintenance says how far the evacuation of a host has come.
type Maintenance string

// The states of maintenance.
const (
	MaintenanceEntering Maintenance = "entering" // the host is still needed
	MaintenanceReady    Maintenance = "ready"    // it is safe to switch off
)

// Info is the daemon itself.
type Info struct {
	Name    string `json:"name"` // the host's name; empty if the host is not in a cluster yet
	Cluster string `json:"cluster"`
	Trouble string `json:"trouble,omitempty"` // why the daemon cannot read the cluster's state
	Voters  int    `json:"etcd_voters"`       // 0 for an external etcd
	Heard   int    `json:"etcd_voters_heard"` // 0 for an external etcd

	Starting bool `json:"starting,omitempty"` // the daemon has only just started, so its Trouble may pass

	Health []Component `json:"health,omitempty"` // the health of the nodes, stores and switches
	Tasks  []Task      `json:"tasks,omitempty"`  // those that have not ended

	Conditions Conditions `json:"conditions" api:"nullable"` // of the cluster, without those of VMs; null outside a cluster
	// TwoServers says that the cluster has a tie-breaker and no witness, so its VMs are paired at best.
	TwoServers bool `json:"two_servers,omitempty"`

	Advice *Advice `json:"advice,omitempty"` // what to do first, if a VM is down or this host has no quorum
	// Summary is absent while the daemon starts, and for a token that is limited to some VMs.
	Summary *Summary `json:"summary,omitempty"`
}

// Summary is the first line of tandem status.
type Summary struct {
	Severity Severity `json:"severity" jsonschema:"enum=info,enum=warning,enum=critical,enum=unknown"`
	Text     string   `json:"text"`
}

// BackupVersion is of the file. New fields are optional.
const BackupVersion = 1

// Backup is a cluster in a file.
type Backup struct {
	Version int               `json:"version"`
	Made    time.Time         `json:"made"`
	Cluster string            `json:"cluster"`             // the cluster that the backup was taken from
	Epochs  map[string]uint64 `json:"epochs"`              // of VMs
	VMs     []VM              `json:"vms" api:"opaque"`    // the definition of each VM
	Tokens  []APIToken        `json:"tokens" api:"opaque"` // the API tokens, with the hashes of their secrets

	Schedules map[string]Schedule `json:"schedules,omitempty"`   // of snapshots, by VM
	Templates []string            `json:"templates,omitempty"`   // the names of the VMs that are templates
	Copies    map[string]int      `json:"disk_copies,omitempty"` // by VM: how many hosts had its replicated disks

	Variables map[string]Variables `json:"uefi_variables,omitempty"` // by VM: the flash with its UEFI variables, compressed with gzip

	Verifications map[string]VerifyScheduleRequest `json:"verifications,omitempty"` // by VM, where they differ from the default

	Outages map[string][][]byte `json:"outages,omitempty"` // by VM: its record of outages, as parts of JSON that are compressed with gzip

	// This cluster and those that it was recovered from, with the addresses and public keys of their machines.
	Origins []Origin `json:"origins,omitempty" api:"opaque"`

	// The kind and name of each archive, fence device, address agent, notification target and secret of a check.
	SecretItems []SecretItem `json:"secret_items,omitempty" api:"opaque"`
	Secrets     string       `json:"secrets,omitempty"` // BackupSecrets in JSON, encrypted with the operator's key
}

// RestoreRequest makes one thing of a Backup again.
type RestoreRequest struct {
	Cluster string    `json:"cluster"`                      // the backup's `cluster` field
	Start   bool      `json:"start,omitempty"`              // start the VM if it was meant to be running
	Force   bool      `json:"force,omitempty"`              // disconnect the old cluster's VM from its disks, even if it is still running
	Epoch   uint64    `json:"epoch,omitempty"`              // the VM's entry in the backup's `epochs`
	VM      *VM       `json:"vm,omitempty" api:"opaque"`    // one entry of the backup's `vms`
	Token   *APIToken `json:"token,omitempty" api:"opaque"` // one entry of the backup's `tokens`

	Schedule *Schedule `json:"schedule,omitempty"`    // of the VM
	Template bool      `json:"template,omitempty"`    // the VM is a template
	Copies   int       `json:"disk_copies,omitempty"` // the VM's entry in the backup's `disk_copies`

	Variables Variables `json:"uefi_variables,omitempty"` // the VM's entry in the backup's `uefi_variables`
}

// OnlyCopy is data that the cluster would lose with one host: no other host that is up has it.
type OnlyCopy struct {
	Kind CopyKind `json:"kind"`
	VM   string   `json:"vm,omitempty"`
	Name string   `json:"name,omitempty"` // the address of the disk, or the name of the snapshot
	// Stays says why an evacuation does not copy it to another host. It is empty if one does.
	Stays string `json:"stays,omitempty"`
}

// CopyKind says what an OnlyCopy is.
type CopyKind string

// The kinds of OnlyCopy.
const (
	AttachedCopy     CopyKind = "disk"
	DetachedCopy     CopyKind = "detached disk"
	UnusedDisk       CopyKind = "unused disk" // of a deleted VM, or left behind by a move
	StoredSnapshot   CopyKind = "snapshot"
	UnknownSnapshots CopyKind = "unknown snapshots" // of a silent host that has never reported any
)

func (c OnlyCopy) String() string {
	if c.Kind == UnknownSnapshots {
		return "any snapshots that it may have (its tandem was too old to report them)"
	}
	return fmt.Sprintf("the %s %s of %s", c.Kind, c.Name, c.VM)
}

// OnlyCopies lists the data that would be lost with a host.
func (c *Client) OnlyCopies(ctx context.Context, host string) (list []OnlyCopy, err error) {
	return list, c.call(ctx, "GET", "/nodes/"+url.PathEscape(host)+"/only-copies", nil, &list)
}

// TokenRequest makes a token of the API.
type TokenRequest struct {
	Name    string `json:"name,omitempty"` // a human-readable name; the default is the name of the role
	Role    Role   `json:"role" jsonschema:"enum=view,enum=operate,enum=admin"`
	Seconds int64  `json:"expires_in_seconds,omitempty"` // 0: 90 days
	Lasting bool   `json:"never_expires,omitempty"`      // It is valid until it is revoked.

	// Forbids an operator to open consoles and screens, record VMs, attach disks from stores, move disks to stores and change the
	// boot order.
	NoConsole bool `json:"no_console,omitempty"`

	Scope
}

// DefaultTokenLife is long enough for the status to warn before it ends.
const DefaultTokenLife = 90 * 24 * time.Hour

// MadeToken is a token that was made; its text is told this once.
type MadeToken struct {
	Token
	Text string `json:"token"` // the token itself, which is shown only once
}

// NodeChange changes what is wanted of a node; nil leaves a thing.
type NodeChange struct {
	Evacuation *string `json:"evacuation,omitempty" jsonschema:"enum=,enum=evacuate,enum=force"`
	Cordoned   *bool   `json:"cordoned,omitempty"`
	Dead       *bool   `json:"dead,omitempty"`        // confirms that an unreachable host is off
	AcceptRisk bool    `json:"accept_risk,omitempty"` // needed with dead if that host holds a tie-breaker
}

// Leave has the host forget its cluster.
func (c *Client) Leave(ctx context.Context) error {
	return c.call(ctx, "POST", "/cluster/leave", nil, nil)
}

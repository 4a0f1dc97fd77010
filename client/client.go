// SPDX-License-Identifier: Apache-2.0

// Package client has the requests and answers of the daemon's API, and its client. GET /v1/openapi.yaml describes the routes.
package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Client asks a node's daemon.
type Client struct {
	path string
	http http.Client
}

// NewClient returns a Client of the daemon with a run folder.
func NewClient(run string) *Client {
	c := &Client{path: filepath.Join(run, Socket)}
	c.http.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", c.path)
	}}
	return c
}

// NewClientOver returns a Client whose transport chooses the daemon and authenticates. It can't open consoles.
func NewClientOver(t http.RoundTripper) *Client { return &Client{http: http.Client{Transport: t}} }

// IdempotencyKey is the header that makes it safe to repeat a request that creates or clones a VM, or attaches or detaches a disk.
const IdempotencyKey = "Idempotency-Key"

func (c *Client) call(ctx context.Context, method, path string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	resp, err := c.do(ctx, method, path, &body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if found := ctx.Value(dryRunKey{}); found != nil {
		out = found
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(io.LimitReader(resp.Body, 64<<20)).Decode(out)
}

// do returns an answer that is not an error, which the caller closes.
func (c *Client) do(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://node/v1"+gatedPath(ctx, path), body)
	if err != nil {
		return nil, err
	}
	if id, chosen := ctx.Value(taskIDKey{}).(string); chosen {
		req.Header.Set(TaskHeader, id)
	}
	if fields, _ := ctx.Value(keepKey{}).(string); fields != "" {
		req.Header.Set(KeepHeader, fields)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.unreached(err)
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		err := Problem(resp)
		if NoSuch("route").Is(err) {
			err = fmt.Errorf("%w %s: restart the daemon with the new version; its VMs keep running", ErrOlder, strings.TrimPrefix(req.URL.Path, "/v1"))
		}
		return nil, err
	}
	return resp, nil
}

// ErrOlder says that the daemon lacks a route, because it still runs the previous release.
var ErrOlder = errors.New("the tandem node daemon on this host is older than this program, and doesn't know")

// unreached says why the daemon can't be asked.
func (c *Client) unreached(err error) error {
	switch {
	case errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("no daemon answers at %s: start tandem node, or give its directory with --run", c.path)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("no permission to open %s: run the command as the daemon's user (%w)", c.path, syscall.EACCES)
	}
	return err
}

// maxRaw bounds an answer that is taken as it is, in bytes.
const maxRaw = 8 << 20

// Raw asks for something below /v1 and returns the answer as it is.
func (c *Client) Raw(ctx context.Context, path string) ([]byte, error) {
	resp, err := c.do(ctx, "GET", path, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(io.LimitReader(resp.Body, maxRaw))
}

type tokenAnswer struct {
	Token string `json:"token"`
}

// Info asks for the daemon itself.
func (c *Client) Info(ctx context.Context) (i Info, err error) {
	return i, c.call(ctx, "GET", "/info", nil, &i)
}

// Init founds a cluster and returns a token for the others.
func (c *Client) Init(ctx context.Context, r InitRequest) (string, error) {
	var a tokenAnswer
	err := c.call(ctx, "POST", "/cluster/init", r, &a)
	return a.Token, err
}

// Join joins a cluster.
func (c *Client) Join(ctx context.Context, r JoinRequest) error {
	return c.call(ctx, "POST", "/cluster/join", r, nil)
}

// Token returns a new token.
func (c *Client) Token(ctx context.Context) (string, error) {
	var a tokenAnswer
	err := c.call(ctx, "POST", "/cluster/token", nil, &a)
	return a.Token, err
}

// WithdrawTokens makes all tokens worthless.
func (c *Client) WithdrawTokens(ctx context.Context) error {
	return c.call(ctx, "DELETE", "/cluster/token", nil, nil)
}

// CreateToken makes a token of the API.
func (c *Client) CreateToken(ctx context.Context, q TokenRequest) (t MadeToken, err error) {
	return t, c.call(ctx, "POST", "/tokens", q, &t)
}

// Tokens lists the tokens of the API.
func (c *Client) Tokens(ctx context.Context) (list []Token, err error) {
	return list, c.call(ctx, "GET", "/tokens", nil, &list)
}

// RevokeToken ends a token of the API.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.call(ctx, "DELETE", "/tokens/"+url.PathEscape(id), nil, nil)
}

// Confirm accepts an etcd that had been wiped or restored.
func (c *Client) Confirm(ctx context.Context) error {
	return c.call(ctx, "POST", "/cluster/confirm", nil, nil)
}

// Backup is what the cluster remembers of its VMs.
func (c *Client) Backup(ctx context.Context) (b Backup, err error) {
	return b, c.call(ctx, "GET", "/cluster/backup", nil, &b)
}

// Restore makes one thing of a Backup again.
func (c *Client) Restore(ctx context.Context, q RestoreRequest) error {
	return c.call(ctx, "POST", "/cluster/restore", q, nil)
}

// Nodes lists the nodes.
func (c *Client) Nodes(ctx context.Context) (list []NodeInfo, err error) {
	return list, c.call(ctx, "GET", "/nodes", nil, &list)
}

// ChangeNode changes what is wanted of a node.
func (c *Client) ChangeNode(ctx context.Context, name string, q NodeChange) error {
	return c.call(ctx, "PATCH", "/nodes/"+url.PathEscape(name), q, nil)
}

// Certificates lists the certificates of the cluster's CA and its hosts.
func (c *Client) Certificates(ctx context.Context) (list []CertificateInfo, err error) {
	return list, c.call(ctx, "GET", "/certificates", nil, &list)
}

// Rotate gives the cluster a new CA, and all hosts certificates of it.
func (c *Client) Rotate(ctx context.Context) error {
	return c.call(ctx, "POST", "/certificates/rotate", nil, nil)
}

// Revoke takes a node out that may still be heard.
func (c *Client) Revoke(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/nodes/"+url.PathEscape(name)+"?revoke=yes", nil, nil)
}

// RemoveNode takes a node out for good.
func (c *Client) RemoveNode(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/nodes/"+url.PathEscape(name), nil, nil)
}

// ForceRemoveNode is RemoveNode, or Revoke, for a host that has the only copy of some data.
func (c *Client) ForceRemoveNode(ctx context.Context, name string, revoke bool) error {
	query := url.Values{"force": {"yes"}}
	if revoke {
		query.Set("revoke", "yes")
	}
	return c.call(ctx, "DELETE", "/nodes/"+url.PathEscape(name)+"?"+query.Encode(), nil, nil)
}

// VMs lists the VMs.
func (c *Client) VMs(ctx context.Context) (list []VMInfo, err error) {
	return list, c.call(ctx, "GET", "/vms", nil, &list)
}

// Here lists the VMs of which the daemon's own host has a copy. It needs no etcd.
func (c *Client) Here(ctx context.Context) (list []VMInfo, err error) {
	return list, c.call(ctx, "GET", "/here/vms", nil, &list)
}

// VM asks for one VM.
func (c *Client) VM(ctx context.Context, name string) (i VMInfo, err error) {
	return i, c.call(ctx, "GET", "/vms/"+url.PathEscape(name), nil, &i)
}

// VMOrCopy asks for a VM. If the cluster does not answer, it returns the copy on the daemon's host, and lost is the reason.
func (c *Client) VMOrCopy(ctx context.Context, name string) (v VMInfo, lost, err error) {
	if v, err = c.VM(ctx, name); err == nil || Missing(err) {
		return v, nil, err
	}
	here, _ := c.Here(ctx)
	for _, v := range here {
		if v.Name == name {
			v.Detail = strings.TrimPrefix(v.Detail+"; "+err.Error(), "; ")
			return v, fmt.Errorf("only the copy on this host is shown: %w", err), nil
		}
	}
	return v, nil, err
}

// Create makes a VM.
func (c *Client) Create(ctx context.Context, q CreateRequest) error {
	return c.call(ctx, "POST", "/vms", q, nil)
}

// Try asks where a VM would start, and makes none.
func (c *Client) Try(ctx context.Context, q CreateRequest) (i VMInfo, err error) {
	q.DryRun = true
	return i, c.call(ctx, "POST", "/vms", q, &i)
}

// ChangeVM changes what is wanted of a VM.
func (c *Client) ChangeVM(ctx context.Context, name string, q VMChange) error {
	return c.call(ctx, "PATCH", "/vms/"+url.PathEscape(name), q, nil)
}

// Move asks for a copy of a VM, primary or backup, to be on another host.
func (c *Client) Move(ctx context.Context, name string, q MoveRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/move", q, nil)
}

// Resize makes a disk of a running VM larger.
func (c *Client) Resize(ctx context.Context, name string, q ResizeRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/resize", q, nil)
}

// SetMemory asks a guest to run in so many bytes of its memory.
func (c *Client) SetMemory(ctx context.Context, name string, q MemoryRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/memory", q, nil)
}

// Attach puts a disk into an empty drive of a VM, running or not.
func (c *Client) Attach(ctx context.Context, name string, q AttachRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/attach", q, nil)
}

// Detach takes a disk out of a VM, running or not.
func (c *Client) Detach(ctx context.Context, name string, q DetachRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/detach", q, nil)
}

// MoveDisk begins to move a disk of a running VM to another place; DiskMove tells how it
// goes, and StayDisk gives it up.
func (c *Client) MoveDisk(ctx context.Context, name string, q DiskMoveRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/disk-move", q, nil)
}

// DiskMove is the newest move of a disk of a VM.
func (c *Client) DiskMove(ctx context.Context, name string) (m DiskMove, err error) {
	return m, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/disk-move", nil, &m)
}

// StayDisk gives up the move of a disk that is still being copied.
func (c *Client) StayDisk(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(name)+"/disk-move", nil, nil)
}

// TakeSnapshot begins a snapshot of a running VM; Snapshots tells of it.
func (c *Client) TakeSnapshot(ctx context.Context, name string) (s SnapshotBegun, err error) {
	return s, c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/snapshots", nil, &s)
}

// Snapshots lists a VM's snapshots on all hosts, the oldest first.
func (c *Client) Snapshots(ctx context.Context, name string) (list []SnapshotInfo, err error) {
	return list, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/snapshots", nil, &list)
}

// DeleteSnapshot removes a snapshot.
func (c *Client) DeleteSnapshot(ctx context.Context, name, snapshot string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(name)+"/snapshots/"+url.PathEscape(snapshot), nil, nil)
}

// Command does something at a VM's primary: shutdown, reset or test-failover.
func (c *Client) Command(ctx context.Context, name, command string) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/"+command, nil, nil)
}

// Console opens a connection with a VM's console; recent asks for what was printed
// last. It ends when the primary does.
func (c *Client) Console(ctx context.Context, name string, recent bool) (net.Conn, error) {
	query := ""
	if !recent {
		query = "?recent=no"
	}
	return c.upgrade(ctx, "/v1/vms/"+url.PathEscape(name)+"/console"+query)
}

// upgrade asks for a path whose answer is a stream of bytes in both directions.
func (c *Client) upgrade(ctx context.Context, path string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", c.path)
	if err != nil {
		return nil, c.unreached(err)
	}
	return Upgrade(conn, path)
}

// maxMessage bounds a message of the stream, in bytes.
const maxMessage = 4 << 20

// streamSilence is a little longer than the time between a daemon's signs of life.
const streamSilence = 12 * time.Second

// Stream calls f with what happens, as the stream tells it, until ctx ends, f fails or
// the daemon does. It begins with a reset.
func (c *Client) Stream(ctx context.Context, f func(kind string, data []byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(streamSilence, func() { cancel(fmt.Errorf("the daemon has sent nothing for %v", streamSilence)) })
	defer silence.Stop()
	resp, err := c.do(ctx, "GET", "/stream", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxMessage)
	for kind := ""; lines.Scan(); silence.Reset(streamSilence) {
		switch name, value, _ := strings.Cut(lines.Text(), ": "); name {
		case "event":
			kind = value
		case "data":
			if err := f(kind, []byte(value)); err != nil {
				return err
			}
		}
	}
	return cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}

// Samples are how a VM did in the last minutes, the oldest first.
func (c *Client) Samples(ctx context.Context, name string) (list []Sample, err error) {
	return list, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/samples", nil, &list)
}

// Delete ends a VM and removes its record; its disks stay.
func (c *Client) Delete(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(name), nil, nil)
}

// Events lists what happened to a VM, the oldest first.
func (c *Client) Events(ctx context.Context, name string) (list []Event, err error) {
	return list, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/events", nil, &list)
}

// Missing reports whether an error says that there is nothing of that name.
func Missing(err error) bool {
	var f Failure
	return errors.As(err, &f) && f.Code == http.StatusNotFound
}

// unconfirmedText ends the message of a request that is carried out only with "force".
const unconfirmedText = "; this must be confirmed"

func AskForConfirmation(format string, args ...any) error {
	return Failure{Code: http.StatusConflict, Reason: NeedsConfirmation, Err: fmt.Errorf(format+unconfirmedText, args...)}
}

// Unconfirmed reports whether a request was refused only for want of "force", and why that is needed.
func Unconfirmed(err error) (why string, is bool) {
	if !NeedsConfirmation.Is(err) {
		return "", false
	}
	return strings.TrimSuffix(err.Error(), unconfirmedText), true
}

// Socket is the name of the API's socket in the run folder. Who may open it may do
// everything; its folder is the owner's only.
const Socket = "node.sock"

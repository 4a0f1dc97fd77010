// SPDX-License-Identifier: Apache-2.0

// Package archives keeps the history of a cluster's VMs in their archives, and makes VMs and files from it.
//
// The host of a VM's primary ships its history (package ship), and reports in its heartbeat how far that has come. Any server can
// read an archive (package rewind). The keys and the credentials are in etcd, where only servers can read them.
//
// For archive open and bisect, the process of a replay lets the guest continue instead (host/isolated). For files, a confined
// process follows the guest's fstab (image/boot/filetree.go) and serves them to image/guestfiles, whose client lists, copies
// and compares them, and to host/guestmount. image/putback compares a moment with the present, and has a script in the guest
// write what differs. After each verification, host/ship/compare.go compares the newest base with the disks.
package archives

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/ship"
	"tandem/internal/services/archive"
)

const maxArchives = 32

// Catalog adds, lists and removes a cluster's archives.
type Catalog struct {
	records *records.Records
	indexes indexes
}

// NewCatalog connects a Catalog to the records.
func NewCatalog(rc *records.Records) *Catalog { return &Catalog{records: rc} }

// answerTime is how long failed requests to a bucket are retried while a user waits for the answer.
const answerTime = 30 * time.Second

// unsealed returns a clone of the records in which the secrets of the archives are decrypted, as far as this machine can.
func unsealed(rc *records.Records, s *registry.Snapshot) *registry.Snapshot {
	if len(s.Archives) == 0 {
		return s
	}
	s = s.Clone()
	for name, r := range s.Archives {
		s.Archives[name], _ = registry.ChangeSecrets(r, rc.OpenSecret) // open reports it
	}
	return s
}

var errSealed = api.Fail(http.StatusConflict, local.ErrSealed)

// open returns the archive that a record describes, without accessing it. asOf may be zero.
func open(r registry.Archive, asOf time.Time) (*archive.Archive, error) {
	if slices.ContainsFunc([]string{r.Key, r.SecretKey, r.Proxy}, seal.IsSealed) {
		return nil, errSealed
	}
	return archive.At(archive.Place{Address: r.Address, Credentials: archive.Credentials{ID: r.AccessKey, Secret: r.SecretKey},
		Proxy: r.Proxy, CA: r.CA, UploadRate: r.UploadRate, DownloadRate: r.DownloadRate, AsOf: asOf}, r.Key)
}

// Add makes an archive known, or changes its credentials and settings. It creates the archive if there is none at the address.
func (ct *Catalog) Add(ctx context.Context, q client.ArchiveRequest) (client.Archive, error) {
	c, s, err := ct.records.Load(ctx)
	if err != nil {
		return client.Archive{}, err
	}
	s = unsealed(ct.records, s)
	r, name, err := prepare(archive.RetryFor(ctx, answerTime), s, q)
	if err != nil {
		return client.Archive{}, explainOpening(q, err)
	}
	if err := c.Save(ctx, s, name, &r); err != nil {
		return client.Archive{}, err
	}
	added := describe(s, name)
	if !r.Confirmed {
		added.Key = r.Key
	}
	if q.Name != "" && r.AppendOnly {
		added.Warnings = checkVersioning(archive.RetryFor(ctx, answerTime), r)
	}
	return added, nil
}

// checkVersioning warns if a thief could destroy an append-only archive by overwriting it.
func checkVersioning(ctx context.Context, r registry.Archive) (warnings []string) {
	a, err := open(r, time.Time{})
	lacks := false
	if err == nil {
		lacks, err = a.LacksVersioning(ctx)
	}
	switch {
	case err != nil:
		return []string{"it is unknown whether the bucket has versioning: " + err.Error()}
	case lacks:
		return []string{"the bucket has no versioning, so whoever has the credentials can destroy the archive by overwriting it: turn versioning on"}
	}
	return nil
}

// prepare returns the record that a request asks for, after checking that the archive is accessible. A request without a name is
// for a restore, which only needs to read.
func prepare(ctx context.Context, s *registry.Snapshot, q client.ArchiveRequest) (r registry.Archive, name string, err error) {
	if longAddress := len(q.Address) > maxField && q.Address != s.Archives[q.Name].Address; longAddress || max(len(q.AccessKey), len(q.SecretKey)) > maxField {
		return r, "", api.Refuse("the archive's address or one of its credentials has more than %d bytes: check what was given", maxField)
	}
	if r, name, err = recordFor(s, q); err != nil {
		return r, "", err
	}
	a, err := open(r, q.AsOf)
	if err != nil {
		return r, "", api.Fail(http.StatusBadRequest, err)
	}
	if q.Name == "" {
		created, err := a.Open(ctx)
		if err == nil && name == "" && !r.AppendOnly {
			r.AppendOnly, err = a.IsAppendOnly(ctx)
		}
		name = cmp.Or(name, created)
		return r, name, cmp.Or(err, checkName(s, name, r))
	}
	if err = checkName(s, name, r); err == nil {
		err = a.Create(ctx, name)
	}
	if err == nil {
		err = a.Check(ctx)
	}
	if err == nil && (r.AppendOnly || s.Archives[name].AppendOnly) {
		_ = a.MarkAppendOnly(ctx, r.AppendOnly) // Uploads work, so this can fail only to delete the mark, and then the archive is indeed append-only.
	}
	return r, name, err
}

// explainOpening adds a remedy to the error of a request that could not open its archive.
func explainOpening(q client.ArchiveRequest, err error) error {
	switch {
	case errors.Is(err, archive.ErrWrongKey) && q.Key == "":
		return api.Refuse("there is already an archive at %s: give its key with --key-file, or choose another address", q.Address)
	case errors.Is(err, archive.ErrWrongKey):
		return api.Refuse("%w: give the key that was printed when it was created; %s", err, earlierVersions)
	case errors.Is(err, archive.ErrNone):
		return api.Refuse("there is no archive at %s: check the address, with its prefix; %s", q.Address, earlierVersions)
	case errors.As(err, new(client.Failure)), archive.IsSpoiled(err), errors.Is(err, archive.ErrUntrusted):
		return explain(err)
	}
	return api.Failf(http.StatusBadGateway, "%w; check the address and the credentials", err)
}

// recordFor returns the record that a request asks for, and its name if that is known yet.
func recordFor(s *registry.Snapshot, q client.ArchiveRequest) (r registry.Archive, name string, err error) {
	r, name = registry.Archive{Address: q.Address, Key: archive.NewKey().Text()}, q.Name
	for known, old := range s.Archives {
		if old.Address == q.Address && cmp.Or(q.Name, known) == known {
			r, name = old, known
		}
	}
	if q.Key != "" {
		key, err := archive.ParseKey([]byte(q.Key))
		if err != nil {
			return r, "", api.Fail(http.StatusBadRequest, err)
		}
		r.Key, r.Confirmed = key.Text(), true
	}
	if q.AccessKey != "" {
		r.AccessKey, r.SecretKey = q.AccessKey, q.SecretKey
	}
	id := sha256.Sum256([]byte(r.Key + r.Address))
	r.ID, r.AppendOnly = hex.EncodeToString(id[:8]), q.AppendOnly || q.Name == "" && r.AppendOnly
	if q.Name != "" && !q.AsOf.IsZero() {
		return r, "", api.Refuse("an archive can only be read as of an earlier time: leave out as_of, or the name")
	}
	return r, name, applySettings(&r, q)
}

// Limits of an archive's settings. Every daemon loads them with the records, several times a second.
const (
	MaxCA     = 32 << 10
	maxProxy  = 2 << 10
	maxField  = 4 << 10 // bytes of the address, and of each credential
	leastRate = 16 << 10
)

func applySettings(r *registry.Archive, q client.ArchiveRequest) error {
	r.Proxy, r.CA, r.Interval = *cmp.Or(q.Proxy, &r.Proxy), *cmp.Or(q.CA, &r.CA), *cmp.Or(q.Interval, &r.Interval)
	r.UploadRate, r.DownloadRate = *cmp.Or(q.UploadRate, &r.UploadRate), *cmp.Or(q.DownloadRate, &r.DownloadRate)
	switch {
	case r.Interval < 0 || r.Interval > int64(ship.MaxInterval.Seconds()):
		return api.Refuse("the interval is out of range: choose 1s to 1m")
	case min(cmp.Or(r.UploadRate, leastRate), cmp.Or(r.DownloadRate, leastRate)) < leastRate:
		return api.Refuse("the rate is too low: give at least 16K bytes a second, or 0 for no limit")
	case len(r.CA) > MaxCA:
		return api.Refuse("the CA has more than %d KiB: give only the certificate that has signed the server's", MaxCA>>10)
	case len(r.Proxy) > maxProxy:
		return api.Refuse("the proxy's address is too long: give http://HOST:PORT")
	}
	return nil
}

func checkName(s *registry.Snapshot, name string, r registry.Archive) error {
	switch old, exists := s.Archives[name]; {
	case !etcd.ValidName(name) || name == "none":
		return api.Refuse("%.80q is not a valid name for an archive: use at most 63 letters, digits, '-', '_' and '.'", name)
	case exists && old.Address != r.Address:
		return api.Failf(http.StatusConflict, "the archive %s is at %s: choose another name with tandem archive add, or remove that archive first", name, old.Address)
	case !exists && len(s.Archives) >= maxArchives:
		return api.Refuse("a cluster has at most %d archives: remove one", maxArchives)
	}
	for other, old := range s.Archives {
		if other != name && old.Address == r.Address {
			return api.Failf(http.StatusConflict, "the archive at this address is called %s: use that name", other)
		}
	}
	return nil
}

func describe(s *registry.Snapshot, name string) client.Archive {
	r := s.Archives[name]
	a := client.Archive{Name: name, Address: r.Address, AppendOnly: r.AppendOnly, KeyConfirmed: r.Confirmed, PrivateCA: r.CA != ""}
	a.UploadRate, a.DownloadRate, a.Interval = ifSet(r.UploadRate), ifSet(r.DownloadRate), ifSet(r.Interval)
	if proxy, err := url.Parse(r.Proxy); err == nil {
		proxy.User = nil
		a.Proxy = ifSet(proxy.String())
	}
	for _, v := range s.VMs {
		if v.Spec.Archive().Name == name && !v.Deleted {
			a.VMs = append(a.VMs, v.Name)
		}
	}
	return a
}

func ifSet[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}

// List describes the archives, without their secrets.
func (ct *Catalog) List(ctx context.Context) ([]client.Archive, error) {
	s, err := ct.records.Current(ctx)
	if err != nil {
		return nil, err
	}
	s = unsealed(ct.records, s)
	list := []client.Archive{}
	for _, name := range slices.Sorted(maps.Keys(s.Archives)) {
		list = append(list, describe(s, name))
	}
	return list, nil
}

func (ct *Catalog) load(ctx context.Context, name string) (*etcd.Client, *registry.Snapshot, registry.Archive, error) {
	c, s, err := ct.records.Load(ctx)
	if err != nil {
		return nil, nil, registry.Archive{}, err
	}
	r, exists := unsealed(ct.records, s).Archives[name]
	if !exists {
		err = api.Failf(http.StatusNotFound, "there is no archive %.80q: tandem archive list shows the archives", name)
	}
	return c, s, r, err
}

// Confirm records that an operator has saved the key of an archive.
func (ct *Catalog) Confirm(ctx context.Context, name string, q client.ArchiveKey) (struct{}, error) {
	c, s, r, err := ct.load(ctx, name)
	if err != nil {
		return struct{}{}, err
	}
	switch key, err := archive.ParseKey([]byte(q.Key)); {
	case err != nil:
		return struct{}{}, api.Fail(http.StatusBadRequest, err)
	case seal.IsSealed(r.Key):
		return struct{}{}, errSealed
	case key.Text() != r.Key:
		return struct{}{}, api.Refuse("this is the key of another archive: repeat 'tandem archive add' to see that of %s again", name)
	}
	r.Confirmed = true
	return struct{}{}, c.Save(ctx, s, name, &r)
}

// Remove makes the cluster forget an archive that no VM writes to.
func (ct *Catalog) Remove(ctx context.Context, name string) (struct{}, error) {
	c, s, r, err := ct.load(ctx, name)
	if err != nil {
		return struct{}{}, err
	}
	if vms := describe(s, name).VMs; len(vms) > 0 {
		return struct{}{}, api.Failf(http.StatusConflict, "%s still writes to %s: first run tandem set %s --archive none", strings.Join(vms, ", "), name, vms[0])
	}
	if vm := observe.ArrivingFrom(s, name); vm != "" {
		return struct{}{}, api.Failf(http.StatusConflict, "the disks of %s are still arriving from the archive: let it run until they are complete, or delete it with its disks", vm)
	}
	if !r.Confirmed && seal.IsSealed(r.Key) && ct.records.Settings().Witness { // A witness can't check whether the archive has a history.
		return struct{}{}, errSealed
	}
	lost := lossOfSpools(s, r)
	if !r.Confirmed {
		switch held, err := ct.VMs(ctx, name, nil); {
		case err != nil:
			lost = append(lost, fmt.Sprintf("the cluster may have the only copy of the key of %s, and can't tell whether the archive has a history (%v)", name, err))
		case len(held) > 0:
			return struct{}{}, api.Failf(http.StatusConflict, "the cluster may have the only copy of the key of %s, and its history would be lost: "+
				"repeat 'tandem archive add' to see the key, and run 'tandem archive confirm %s' first", name, name)
		}
	}
	if err := api.Gate(ctx, lost...); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, c.Save[registry.Archive](ctx, s, name, nil)
}

// lossOfSpools names the log that servers have yet to upload to an archive. They discard it when the archive is removed.
func lossOfSpools(s *registry.Snapshot, r registry.Archive) (lost []string) {
	for _, h := range s.Nodes {
		alive, up := s.Alive[h.Name]
		if !up && !h.Witness {
			lost = append(lost, h.Name+" is down, and would discard any history that it has not uploaded yet")
		}
		reports := alive.Archived
		for _, vm := range slices.Sorted(maps.Keys(reports)) {
			if left := reports[vm]; left.Archive == r.ID && !left.Waiting.IsZero() {
				lost = append(lost, fmt.Sprintf("%s would discard the history of %s that it has not uploaded yet", h.Name, vm))
			}
		}
	}
	return lost
}

// VMs lists the VMs of which an archive has a history.
func (ct *Catalog) VMs(ctx context.Context, name string, query url.Values) ([]string, error) {
	_, _, r, err := ct.load(ctx, name)
	if err != nil {
		return nil, err
	}
	in, err := momentOf(query)
	if err != nil {
		return nil, err
	}
	a, err := open(r, in.AsOf)
	if err != nil {
		return nil, err
	}
	return vmsOf(archive.RetryFor(ctx, answerTime), a)
}

func vmsOf(ctx context.Context, a *archive.Archive) ([]string, error) {
	vms, err := a.VMs(ctx)
	vms = slices.DeleteFunc(vms, func(vm string) bool { return !etcd.ValidName(vm) })
	slices.Sort(vms)
	return append([]string{}, vms...), explain(err)
}

// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/snapshot"
)

// An export has all that another cluster needs to create the VM again: the snapshot, the VM's definition, and its boot files,
// which are named by their hashes.

// ServeExport answers with the stream of a snapshot, which it relays if another host has it.
func (tf *Transfer) ServeExport(w http.ResponseWriter, r *http.Request) {
	vm := r.PathValue("name")
	at, err := tf.catalog.FindSnapshot(r.Context(), vm, r.PathValue("snapshot"))
	if err != nil {
		api.Tell(w, err)
		return
	}
	out := &exportWriter{to: w}
	q := tasks.Request{Kind: client.TaskSnapshotExport, VM: vm, Text: "export the snapshot " + at.Name + " of " + vm}
	err = tf.tasks.Attend(r.Context(), q, func(ctx context.Context, progress func(client.Progress)) error {
		out.ctx = ctx
		if at.Host != tf.records.Self() {
			return tf.relayExport(ctx, out, at.Host, client.SnapshotPath(vm, at.Name)+"/export?"+r.URL.Query().Encode())
		}
		e, err := tf.prepareExport(ctx, vm, r.PathValue("snapshot"), r.URL.Query())
		if err != nil {
			return err
		}
		defer e.Close()
		return e.Write(out, progress)
	})
	if err != nil && out.begun {
		panic(http.ErrAbortHandler) // so that the answer can't pass for complete
	} else if err != nil {
		api.Tell(w, err)
	}
}

func (tf *Transfer) relayExport(ctx context.Context, out io.Writer, host, path string) error {
	peer, _ := tf.records.Newest().Node(host)
	stream, err := tf.peers.OpenPeerStream(ctx, peer, path)
	if err != nil {
		return err
	}
	defer stream.Close()
	_, err = io.Copy(out, stream)
	return err
}

// exportWriter writes an export until its task is cancelled.
type exportWriter struct {
	ctx   context.Context
	to    http.ResponseWriter
	begun bool
}

func (w *exportWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	if !w.begun {
		w.to.Header().Set("Content-Type", streamType)
		w.begun = true
	}
	return w.to.Write(p)
}

// ServeExportHere answers another host with the stream of a snapshot that this host has.
func (tf *Transfer) ServeExportHere(w http.ResponseWriter, r *http.Request) {
	e, err := tf.prepareExport(r.Context(), r.PathValue("name"), r.PathValue("snapshot"), r.URL.Query())
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer e.Close()
	tf.SendStream(w, e)
}

func (tf *Transfer) prepareExport(ctx context.Context, vm, name string, query url.Values) (*snapshot.Export, error) {
	if err := checkNames(vm, name); err != nil {
		return nil, err
	}
	asked := query.Get("memory")
	memory, known := map[string]snapshot.Memory{"": snapshot.PlainMemory, "yes": snapshot.PlainMemory, "no": snapshot.NoMemory}[asked]
	if !known {
		return nil, api.Refuse("memory=%.20q: choose yes or no", asked)
	}
	if err := tf.Repair(ctx, vm, name, memory != snapshot.NoMemory); err != nil {
		return nil, err
	}
	e, err := tf.openExport(ctx, snapshotID{vm, name}, memory)
	if err != nil {
		return nil, err
	}
	if err := tf.addDefinition(ctx, e); err != nil {
		e.Header.Definition = nil
		e.Header.Warning = fmt.Sprintf("an import of this stream can't create the VM, only restore its disks: %v", err)
	}
	return e, nil
}

// addDefinition pins the boot files in the definition of an export, and adds them to it.
func (tf *Transfer) addDefinition(ctx context.Context, e *snapshot.Export) error {
	_, s, err := tf.records.Load(ctx)
	if err != nil {
		return err
	}
	var d Definition
	if json.Unmarshal(e.Header.Definition, &d) != nil {
		v, exists := s.VM(e.Header.VM)
		if !exists {
			return errors.New("the VM was deleted, and its definition was not saved with the snapshot")
		}
		d = Definition{v.FT, v.WithUUID()}
	}
	files, err := tf.PinFiles(ctx, s, &d)
	for _, sum := range slices.Sorted(maps.Keys(files)) {
		err = cmp.Or(err, e.AddFile(snapshot.BootPrefix+sum, files[sum]))
	}
	if err != nil {
		return err
	}
	e.Header.Definition, err = json.Marshal(d)
	return err
}

// PinFiles makes a definition independent of the hosts' files, and returns the paths of its boot files by their hashes.
func (tf *Transfer) PinFiles(ctx context.Context, s *registry.Snapshot, d *Definition) (map[string]string, error) {
	specs.DropDisc(&d.Spec)
	if d.Spec.Pins == nil { // The VM boots what hosts have under the names in its spec, and has no seed.
		ask := bootfiles.BootRequestOf(d.Spec)
		ask.Keep = true
		if err := bootfiles.Pin(&d.Spec, tf.finder.Survey(ctx, s, ask), tf.records.Self()); err != nil {
			return nil, err
		}
		d.Spec.Pins.Seed = ""
	}
	download := func(sum string, put func(io.Reader) error) error {
		return tf.cache.Download(ctx, tf.records.PeersUp(s), sum, put)
	}
	if _, err := tf.cache.CacheBootFiles(d.Spec, download); err != nil {
		return nil, err
	}
	sums, err := tf.cache.PinnedFiles(*d.Spec.Pins)
	files := map[string]string{}
	for _, sum := range sums {
		files[sum] = tf.cache.BootCache().Path(sum)
	}
	return files, err
}

// StoreImport reads the rest of a stream. It keeps the boot files, and the snapshot unless the
// cluster has that already.
func (tf *Transfer) StoreImport(ctx context.Context, in *snapshot.Import, d *Definition, done *client.Imported) error {
	switch at, err := tf.catalog.FindSnapshot(ctx, done.VM, done.Snapshot); {
	case err == nil:
		done.Existed, done.Host = true, at.Host
	case !client.Missing(err):
		return err
	}
	staging, err := tf.Stage()
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	wanted := func(f snapshot.File) bool { return !done.Existed || strings.HasPrefix(f.Name, snapshot.BootPrefix) }
	if err := in.Unpack(staging, snapshot.SmallReserve, wanted); err != nil {
		return err
	}
	return tf.KeepUnpacked(ctx, in, staging, d, done)
}

// KeepUnpacked stores the boot files from a staging directory, and also the snapshot unless the cluster had it already.
func (tf *Transfer) KeepUnpacked(ctx context.Context, in *snapshot.Import, staging string, d *Definition, done *client.Imported) (err error) {
	in.Header.Definition = nil // Only what was checked is stored.
	if d != nil {
		if err := tf.cache.ImportBootFiles(*d.Spec.Pins, staging); err != nil {
			return err
		}
		if in.Header.Definition, err = json.Marshal(d); err != nil {
			return err
		}
	}
	if done.Existed {
		return nil
	}
	c, err := tf.records.Connected()
	if err != nil {
		return err
	}
	tf.catalog.snaps.installing.Lock()
	defer tf.catalog.snaps.installing.Unlock()
	// The snapshot may have been deleted here earlier, and is wanted again.
	if err := c.DropSnapshotMark(ctx, registry.SnapshotMark{VM: done.VM, Snapshot: done.Snapshot}); err != nil {
		return err
	}
	return tf.installSnapshot(in, staging, done.VM)
}

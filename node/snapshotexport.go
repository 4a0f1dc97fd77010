// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"tandem/api"
	"tandem/host/snapshot"
	"tandem/registry"
)

// An export has all that another cluster needs to make the VM again: the snapshot, the VM's
// definition, and the files that the VM boots, under their hashes.

// getExport answers with the stream of a snapshot, which it relays if another host has it.
func (n *Node) getExport(w http.ResponseWriter, r *http.Request) {
	at, err := n.findSnapshot(r.Context(), r.PathValue("name"), r.PathValue("snapshot"))
	if err == nil && at.Host == n.set.Name {
		n.getExportHere(w, r)
		return
	}
	var stream io.ReadCloser
	if err == nil {
		peer, _ := n.newest().Node(at.Host)
		stream, err = n.openPeerStream(r.Context(), peer, snapshotPath(r.PathValue("name"), at.Name)+"/export?"+r.URL.Query().Encode())
	}
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer stream.Close()
	w.Header().Set("Content-Type", streamType)
	if _, err := io.Copy(w, stream); err != nil {
		panic(http.ErrAbortHandler) // so that the answer can't pass for complete
	}
}

func (n *Node) getExportHere(w http.ResponseWriter, r *http.Request) {
	e, err := n.prepareExport(r)
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer e.Close()
	n.sendStream(w, e, func(snapshot.Progress) {})
}

func (n *Node) prepareExport(r *http.Request) (*snapshot.Export, error) {
	vm, name, err := snapshotIn(r)
	if err != nil {
		return nil, err
	}
	asked := r.URL.Query().Get("memory")
	memory, known := map[string]snapshot.Memory{"": snapshot.PlainMemory, "yes": snapshot.PlainMemory, "no": snapshot.NoMemory}[asked]
	if !known {
		return nil, refuse("memory=%.20q: choose yes or no", asked)
	}
	e, err := n.openExport(r.Context(), snapshotID{vm, name}, memory)
	if err != nil {
		return nil, err
	}
	if err := n.addDefinition(r.Context(), e); err != nil {
		e.Header.Definition = nil
		e.Header.Warning = fmt.Sprintf("an import of this stream can't create the VM, only restore its disks: %v", err)
	}
	return e, nil
}

// addDefinition pins the boot files in the definition of an export, and adds them to it.
func (n *Node) addDefinition(ctx context.Context, e *snapshot.Export) error {
	_, s, err := n.look(ctx)
	if err != nil {
		return err
	}
	var d definition
	if json.Unmarshal(e.Header.Definition, &d) != nil {
		v, exists := s.VM(e.Header.VM)
		if !exists {
			return errors.New("the VM was deleted, and its definition was not saved with the snapshot")
		}
		d = definition{v.FT, withUUID(v)}
	}
	dropDisc(&d.Spec)
	if d.Spec.Pins == nil { // The VM boots what hosts have under the names in its spec, and has no seed.
		ask := bootRequestOf(d.Spec)
		ask.Keep = true
		if err := pin(&d.Spec, n.survey(ctx, s, ask), n.set.Name); err != nil {
			return err
		}
		d.Spec.Pins.Seed = ""
	}
	download := func(sum string, put func(io.Reader) error) error { return n.download(ctx, n.peersUp(s), sum, put) }
	if _, err := n.cacheBootFiles(d.Spec, download); err != nil {
		return err
	}
	sums, err := n.pinnedFiles(*d.Spec.Pins)
	for _, sum := range sums {
		err = cmp.Or(err, e.AddFile(snapshot.BootPrefix+sum, n.bootCache().Path(sum)))
	}
	if err != nil {
		return err
	}
	e.Header.Definition, err = json.Marshal(d)
	return err
}

// pinnedFiles returns the hashes of all files that pins stand for. The image's manifest must be in the cache.
func (n *Node) pinnedFiles(p registry.Pins) ([]string, error) {
	sums := []string{p.Image, p.Kernel, p.Initrd, p.Firmware, p.Seed}
	if p.Image != "" {
		files, err := n.bootCache().Files(p.Image)
		if err != nil {
			return nil, err
		}
		sums = slices.AppendSeq(sums, maps.Values(files))
	}
	slices.Sort(sums)
	return slices.DeleteFunc(slices.Compact(sums), func(sum string) bool { return sum == "" }), nil
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"
	"strconv"
	"strings"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/ingress"
	"tandem/internal/cluster/node/peers"
)

// servePeers adds what other daemons ask. The paths are below peers.PeerPath.
func (n *Node) servePeers(mux *http.ServeMux) {
	for route, handler := range map[string]http.HandlerFunc{
		"GET alive":                                  api.Answer(n.nextAlive),
		"GET clock":                                  api.Answer(api.Plain(n.outages.WallClock)),
		"GET availability":                           api.Answer(api.Plain(n.outages.Unstored)),
		"GET audit":                                  api.Answer(api.Plain(n.trail.Sizes)),
		"POST audit":                                 api.Answer(api.WithBody(n.trail.Receive)),
		"POST promise":                               api.Answer(api.WithQuery(n.ties.Promise)),
		"DELETE promise/{name}":                      api.Answer(api.Named(n.ties.Waive)),
		"GET trust":                                  api.Answer(api.Plain(n.keys.Trust)),
		"GET members":                                api.Answer(func(*http.Request) (any, error) { return n.member.KnownMembers(), nil }),
		"POST certificate":                           api.Answer(n.renewCertificate),
		"POST vms/{name}/{command}":                  api.Answer(n.commandHere),
		"POST vms/{name}/address-test":               api.Answer(api.Named(n.agents.TestHere)),
		"POST vms/{name}/frames":                     api.Answer(api.NamedWithBody(n.table.TakeFrames)),
		"POST vms/{name}/order/{order}":              api.Answer(n.orderHere),
		"POST vms/{name}/certificates/lend":          api.Answer(api.NamedWithBody(n.relay.LendHere)),
		"GET vms/{name}/disk-use":                    api.Answer(api.NamedWithQuery(n.relay.DiskUseHere)),
		"GET vms/{name}/disk-move":                   api.Answer(api.Named(n.relay.DiskMoveHere)),
		"GET vms/{name}/snapshots":                   api.Answer(api.Named(n.catalog.ListHere)),
		"DELETE vms/{name}/snapshots/{snapshot}":     api.Answer(ofSnapshot(n.catalog.DeleteHere)),
		"GET vms/{name}/console":                     joining(n.table.ConsoleHere),
		"GET vms/{name}/screen":                      joining(n.table.ScreenHere),
		"GET vms/{name}/recording":                   joining(n.table.RecordingHere),
		"GET vms/{name}/pipe":                        joining(n.table.PipeHere),
		"POST vms/{name}/fill-plan":                  api.Answer(api.NamedWithBody(n.filler.Plan)),
		"POST tasks/{id}/room":                       api.Answer(api.NamedWithBody(n.tasks.Room.Check)),
		"POST vms/{name}/disk-job":                   api.Answer(api.NamedWithBody(n.filler.DiskJobForPeer)),
		"POST vms/{name}/fetch-disks":                api.Answer(api.NamedWithBody(n.storage.FetchDisks)),
		"GET vms/{name}/disks":                       n.storage.ServeDiskStream,
		"GET vms/{name}/disk-piece":                  n.storage.ServeDiskPiece,
		"POST vms/{name}/verify-idle":                api.Answer(api.NamedWithBody(n.storage.VerifyIdle)),
		"GET vms/{name}/archive":                     api.Answer(api.NamedWithQuery(n.archives.Timeline)),
		"GET vms/{name}/archive/present":             api.Answer(api.Named(n.rewinder.AwaitPresent)),
		"POST archives/{name}/confirm":               api.Answer(retrying(api.NamedWithBody(n.archives.Confirm))),
		"GET " + ingress.PeerRoute:                   n.ingress.Serve,
		"GET samples":                                api.Answer(api.WithQuery(n.sampler.LocalSamples)),
		"GET snapshots":                              api.Answer(api.Plain(n.catalog.InventoryForPeer)),
		"GET vms/{name}/snapshots/{snapshot}/stream": n.transfer.ServeSnapshotStream,
		"GET vms/{name}/snapshots/{snapshot}/export": n.transfer.ServeExportHere,
		"POST vms/{name}/snapshots/{snapshot}/fetch": api.Answer(ofSnapshot(n.transfer.FetchForPeer)),
		"GET images":                                 api.Answer(api.Plain(n.finder.ImagesForPeer)),
		"POST images/find":                           api.Answer(api.WithBody(n.finder.FindForPeer)),
		"POST images/fetch":                          api.Answer(api.WithBody(n.cache.FetchForPeer)),
		"POST images/disc":                           api.Answer(api.WithBody(n.cache.FetchDiscForPeer)),
		"GET images/files/{sum}":                     n.cache.ServeBootFile,
		"GET images/disk":                            n.finder.ServeImageDisk,
		"GET images/disk-version":                    api.Answer(api.WithQuery(n.finder.ImageVersionHere)),
		"GET images/disk-ranges":                     api.Answer(api.WithQuery(n.finder.ImageRanges)),
	} {
		method, path, _ := strings.Cut(route, " ")
		mux.HandleFunc(method+" "+peers.PeerPath+path, n.peers.Known(api.Holding(handler)))
	}
}

func (n *Node) nextAlive(r *http.Request) (any, error) {
	machine, err := n.peers.Admitted(r.TLS)
	if err != nil {
		return nil, err
	}
	has, _ := strconv.ParseInt(r.URL.Query().Get("has"), 10, 64) // the serial number of the caller's record; 0 if it has none
	return n.announcer.Next(r.Context(), machine.Name, has), nil
}

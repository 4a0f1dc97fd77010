// SPDX-License-Identifier: Apache-2.0

package status

import (
	"encoding/json"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/registry"
)

// Publish sends what has changed since the last call to the event stream.
func (rp *Reporter) Publish(s *registry.Snapshot, now time.Time) error {
	kept := rp.dormant.keep(s, rp.health.View.Load())
	d, o, err := rp.planner.PlanWithout(s, now, nil, func(v *registry.VM) bool { return kept[v.Name] != nil })
	if err != nil {
		return err
	}
	exists := map[string]bool{"info/": true}
	publish := func(kind, name string, v any) {
		exists[kind+"/"+name] = true
		rp.publishChange(kind, name, v)
	}
	for _, i := range rp.nodeInfos(s, d) {
		publish("node", i.Name, i)
	}
	vms := rp.vmInfos(s, d, o, kept)
	rp.health.View.Store(judge.SurveyOf(s, now).View(vms, rp.health.Voters()))
	for at := range vms {
		if i := &vms[at]; kept[i.Name] == nil {
			publish("vm", i.Name, i)
		} else {
			exists["vm/"+i.Name] = true
		}
	}
	for key := range rp.published {
		if !exists[key] {
			delete(rp.published, key)
			kind, name, _ := strings.Cut(key, "/")
			rp.Hub.Publish("gone", client.Gone{Kind: kind, Name: name})
		}
	}
	return nil
}

// publishChange sends an object to the event stream if it has changed.
func (rp *Reporter) publishChange(kind, name string, v any) {
	b, err := json.Marshal(v)
	if key := kind + "/" + name; err == nil && rp.published[key] != string(b) {
		rp.published[key] = string(b)
		rp.Hub.Publish(kind, json.RawMessage(b))
	}
}

// PublishInfo sends the daemon's Info to the event stream if it has changed.
func (rp *Reporter) PublishInfo() { rp.publishChange("info", "", rp.infoWithSummary()) }

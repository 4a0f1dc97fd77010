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
	d, o, err := rp.planner.Plan(s, now, nil)
	if err != nil {
		return err
	}
	there := map[string]bool{"info/": true}
	tell := func(kind, name string, v any) {
		there[kind+"/"+name] = true
		rp.publishChange(kind, name, v)
	}
	for _, i := range rp.nodeInfos(s, d) {
		tell("node", i.Name, i)
	}
	vms := rp.vmInfos(s, d, o)
	rp.health.View.Store(judge.SurveyOf(s, now).View(vms, rp.health.Voters()))
	for _, i := range vms {
		tell("vm", i.Name, i)
	}
	for key := range rp.told {
		if !there[key] {
			delete(rp.told, key)
			kind, name, _ := strings.Cut(key, "/")
			rp.Hub.Publish("gone", client.Gone{Kind: kind, Name: name})
		}
	}
	return nil
}

// publishChange sends an object to the event stream if it has changed.
func (rp *Reporter) publishChange(kind, name string, v any) {
	b, err := json.Marshal(v)
	if key := kind + "/" + name; err == nil && rp.told[key] != string(b) {
		rp.told[key] = string(b)
		rp.Hub.Publish(kind, json.RawMessage(b))
	}
}

func (rp *Reporter) PublishInfo() { rp.publishChange("info", "", rp.DaemonInfo()) }

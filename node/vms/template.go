// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"net/http"

	"tandem/api"
	"tandem/node/observe"
	"tandem/node/records"
	"tandem/nodeapi"
	"tandem/registry"
)

// PutTemplate marks a VM that is off, so that it stays so and others can be cloned from it.
func (ed *Editor) PutTemplate(r *http.Request) (any, error) {
	q, c, s, v, err := records.AskedOf[nodeapi.TemplateRequest](ed.records, r)
	if err != nil {
		return nil, err
	}
	var t *registry.Template
	if q.Template {
		if observe.IsOn(s, v) || observe.IsThere(observe.InstanceOf(s, v).Primary) {
			return nil, api.Refuse("%s is running, and a template must be off: shut it down first with tandem shutdown %s", v.Name, v.Name)
		}
		if f := s.Filling(v); f != nil {
			return nil, observe.CheckStartable(s, v)
		}
		t = &registry.Template{Made: v.Made}
	}
	if s.Template(v) == q.Template {
		return struct{}{}, nil
	}
	if err := c.SaveTemplate(r.Context(), s, v.Name, t); err != nil {
		return nil, err
	}
	ed.records.Asked(r, c, v.Name, 0, "template: %v", q.Template)
	_, err = ed.records.Change(r.Context(), v.Name, func(v *registry.VM) { v.Power = false })
	return struct{}{}, err
}

// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"context"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// SetTemplate marks a VM that is off, so that it stays so and others can be cloned from it.
func (ed *Editor) SetTemplate(ctx context.Context, name string, q client.TemplateRequest) (struct{}, error) {
	c, s, v, err := ed.records.LoadVM(ctx, name)
	if err != nil {
		return struct{}{}, err
	}
	var t *registry.Template
	if q.Template {
		if observe.IsOn(s, v) || observe.IsThere(observe.InstanceOf(s, v).Primary) {
			return struct{}{}, api.Refuse("%s is running, and a template must be off: shut it down first with tandem shutdown %s", v.Name, v.Name)
		}
		if f := s.Provisioning(v); f != nil {
			return struct{}{}, observe.CheckStartable(s, v)
		}
		t = &registry.Template{}
	}
	if s.Template(v) == q.Template {
		return struct{}{}, nil
	}
	if err := c.SaveSide(ctx, s, v, t); err != nil {
		return struct{}{}, err
	}
	ed.records.RecordRequest(ctx, c, v.Name, 0, "template: %v", q.Template)
	_, err = ed.records.Change(ctx, v.Name, func(v *registry.VM) { v.Power = false })
	return struct{}{}, err
}

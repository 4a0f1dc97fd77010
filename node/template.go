// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"

	"tandem/registry"
)

// TemplateRequest makes a template of a VM, or a VM of it again.
type TemplateRequest struct {
	Template bool `json:"template"`
}

// putTemplate marks a VM that is off, so that it stays so and others can be cloned from it.
func (n *Node) putTemplate(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[TemplateRequest](n, r)
	if err != nil {
		return nil, err
	}
	var t *registry.Template
	if q.Template {
		if on(s, v) || there(instanceOf(s, v).Primary) {
			return nil, refuse("%s is running, and a template must be off: shut it down first with tandem shutdown %s", v.Name, v.Name)
		}
		if f := s.Filling(v); f != nil {
			return nil, unfit(s, v)
		}
		t = &registry.Template{Made: v.Made}
	}
	if s.Template(v) == q.Template {
		return struct{}{}, nil
	}
	if err := c.SaveTemplate(r.Context(), s, v.Name, t); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "template: %v", q.Template)
	_, err = n.change(r.Context(), v.Name, func(v *registry.VM) { v.Power = false })
	return struct{}{}, err
}

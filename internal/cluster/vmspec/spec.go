// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/host/nic"
)

// WithDefaults returns s with the default in every optional setting that is empty.
func WithDefaults(s client.Spec) client.Spec {
	for _, t := range Settings {
		if f, optional := t.field(&s); optional && f.IsZero() {
			value{t, &s}.preset(t.Default)
		}
	}
	return s
}

// Check validates the settings that a command has. Their defaults must have been filled in.
func Check(s client.Spec, in Commands) error {
	for _, t := range Settings {
		text := value{t, &s}.String()
		if t.In&in == 0 || text == "" && t.Default == "" {
			continue
		}
		if last := len(t.Choices) - 1; last > 0 && !slices.Contains(t.Choices, text) {
			return fmt.Errorf("--%s %s: choose %s or %s", t.Flag, text, strings.Join(t.Choices[:last], ", "), t.Choices[last])
		}
		if t.Check == nil {
			continue
		}
		if err := t.Check(&s); err != nil && t.NamesValue {
			return fmt.Errorf("--%s %w", t.Flag, err)
		} else if err != nil {
			// The errors of other packages may begin with the value.
			return fmt.Errorf("--%s %s: %s", t.Flag, text, strings.TrimPrefix(err.Error(), text+": "))
		}
	}
	return checkKVM(s)
}

// Change returns the settings with some of them changed, unless a value is too large. The caller must check the rest.
func (s Spec) Change(c client.Changes, off bool) (Spec, error) {
	was := s.Text()
	was.Labels = s.Labels // the others can't be changed, and leave no room for more
	text := was
	if err := Apply(c, &text, off); err != nil {
		return s, err
	}
	next := Parse(text)
	next.PCFirmware = s.PCFirmware
	return next, CheckSize(text, was)
}

// Apply applies changed settings to s. off says whether the VM is off, which some changes require. The caller must check the result.
func Apply(c client.Changes, s *client.Spec, off bool) error {
	all, cards := fields(), Parse(*s).Cards
	for _, name := range slices.Sorted(maps.Keys(c)) {
		i := slices.IndexFunc(all, func(t Setting) bool { return t.JSON == name && t.In&Set != 0 })
		if i < 0 {
			return fmt.Errorf("%.64q is not a setting that can be changed: see tandem set --help", name)
		}
		t := all[i]
		f, _ := t.field(s)
		next := reflect.New(f.Type()) // s may share its pointers with other copies of the record
		if json.Unmarshal(c[name], next.Interface()) != nil {
			return fmt.Errorf("the value of %s has the wrong type: see the schema Spec in /v1/openapi.yaml", name)
		}
		was, now := f.Interface(), next.Elem().Interface()
		onlyOff := t.OnlyOff || t.OnlyOffFor != "" && (was == t.OnlyOffFor || now == t.OnlyOffFor)
		if onlyOff && !off && !reflect.DeepEqual(was, now) {
			return fmt.Errorf("--%s can be changed only while the VM is off: run tandem shutdown first", t.Flag)
		}
		f.Set(next.Elem())
	}
	if off || slices.EqualFunc(cards, Parse(*s).Cards, nic.Card.MayBecome) {
		return nil
	}
	return errors.New("--network can be changed only while the VM is off, except for the addresses, mtu= and dns= of a routed card: " +
		"repeat all else as tandem info shows it, or run tandem shutdown first")
}

// field returns the setting's field of s, and whether JSON omits the field when it is empty.
func (t Setting) field(s *client.Spec) (f reflect.Value, optional bool) {
	for _, field := range specFields {
		if name, options, _ := strings.Cut(field.Tag.Get("json"), ","); name == t.JSON {
			return reflect.ValueOf(s).Elem().FieldByIndex(field.Index), options == "omitempty"
		}
	}
	panic("client.Spec has no JSON field " + t.JSON)
}

// specFields are the fields of client.Spec that hold a value.
var specFields = slices.DeleteFunc(reflect.VisibleFields(reflect.TypeFor[client.Spec]()), func(f reflect.StructField) bool { return f.Anonymous })

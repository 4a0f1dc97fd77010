// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/base/moment"
	"tandem/internal/cluster/vmspec"
)

// setting is a flag of tandem create as an attribute of tandem_vm. Its values are written as on the command line.
type setting struct {
	vmspec.Setting
	name string
	null attr.Value // has the attribute's type
}

// settings leaves out the disks, which have more to them than a flag.
var settings = func() (list []setting) {
	flags, _ := flagsOf(client.Spec{})
	for _, t := range vmspec.Settings {
		if t.In&vmspec.Create == 0 || t.JSON == "disks" {
			continue
		}
		s := setting{t, t.JSON, types.StringNull()}
		switch kind := flags.Lookup(t.Flag).Value.Type(); {
		case t.More != "":
			s.name, s.null = strings.TrimPrefix(t.More, "more_"), listValue(nil)
		case kind == "stringArray":
			s.null = listValue(nil)
		case kind == "bool":
			s.null = types.BoolNull()
		case strings.Contains(kind, "int"):
			s.null = types.Int64Null()
		}
		list = append(list, s)
	}
	return list
}()

// flagsOf returns the flags of tandem create, bound to a copy of a spec.
func flagsOf(spec client.Spec) (*pflag.FlagSet, *client.Spec) {
	flags, bound := pflag.NewFlagSet("", pflag.ContinueOnError), new(client.Spec)
	vmspec.AddFlags(flags, bound, vmspec.Create)
	*bound = spec
	return flags, bound
}

// defaultSpec is what a VM gets from tandem create without flags.
func defaultSpec() client.Spec {
	spec := client.Spec{OnCrash: vmspec.OnCrashReset}
	vmspec.AddFlags(pflag.NewFlagSet("", pflag.ContinueOnError), &spec, vmspec.Create)
	return spec
}

// specOf returns the settings of a VM without its disks. Those that are null or unknown have their defaults.
func specOf(v values) (client.Spec, error) {
	flags, spec := flagsOf(defaultSpec())
	for _, s := range settings {
		for _, text := range s.arguments(v[s.name]) {
			if s.Unit == vmspec.Duration {
				text = moment.InHours(text)
			}
			if err := flags.Lookup(s.Flag).Value.Set(text); err != nil {
				return *spec, fmt.Errorf("%s = %.80q: %w", s.name, text, err)
			}
		}
	}
	return *spec, nil
}

// arguments returns a value as the arguments of its flag.
func (setting) arguments(v attr.Value) []string {
	if v.IsNull() || !known(v) {
		return nil
	}
	switch v := v.(type) {
	case types.List:
		return textsOf(v)
	case types.String:
		return []string{v.ValueString()}
	}
	return []string{v.String()}
}

// fromImage reports whether an image can choose the value. Such a setting keeps its value if it is not configured.
func (s setting) fromImage() bool { return slices.Contains([]string{"cpus", "memory", "uuid"}, s.name) }

func (s setting) inPlace() bool { return s.In&vmspec.Set != 0 }

func (s setting) attribute() schema.Attribute {
	help := "As tandem create --" + s.Flag + ": " + cmp.Or(s.ClusterHelp, s.Help) + "."
	if !s.inPlace() {
		help += " A change replaces the VM."
	}
	switch s.null.(type) {
	case types.List:
		return schema.ListAttribute{Optional: true, ElementType: types.StringType, Description: help}
	case types.Bool:
		return schema.BoolAttribute{Optional: true, Description: help}
	case types.Int64:
		return schema.Int64Attribute{Optional: true, Computed: s.fromImage(), Description: help}
	}
	return schema.StringAttribute{Optional: true, Computed: s.fromImage(), Description: help}
}

// fields returns the setting's fields of a spec, in JSON.
func (s setting) fields(spec client.Spec) client.Changes {
	flags, bound := flagsOf(spec)
	flags.Lookup(s.Flag).Changed = true
	return vmspec.Given(flags, bound)
}

// differs reports whether the setting has different effects in two specs.
func (s setting) differs(a, b client.Spec) bool {
	anyAddress := leavesAddress(a) || leavesAddress(b)
	a, b = withoutClustersChoices(a, anyAddress), withoutClustersChoices(b, anyAddress)
	return !reflect.DeepEqual(s.fields(effective(a)), s.fields(effective(b)))
}

// leavesAddress reports whether a spec has a private card that takes whichever address the cluster gives it.
func leavesAddress(spec client.Spec) bool {
	card, _ := vmspec.Parse(spec).Route()
	return card.Private && len(card.Addresses) == 0
}

// withoutClustersChoices leaves out the name of a routed card's tap, and the address of a private card if any will do.
func withoutClustersChoices(spec client.Spec, anyAddress bool) client.Spec {
	if _, routed := vmspec.Parse(spec).Route(); !routed {
		return spec
	}
	var cards []string
	for _, card := range vmspec.Parse(spec).Cards {
		if anyAddress {
			card = card.WithPrivateAddress(netip.Addr{})
		}
		cards = append(cards, card.WithRoutedTap("").String())
	}
	spec.SetNetworks(cards)
	return spec
}

// effective returns a spec in which equal settings are written alike.
func effective(spec client.Spec) client.Spec {
	var cards []string
	for _, card := range vmspec.Parse(spec).Cards {
		cards = append(cards, card.String())
	}
	spec.SetNetworks(cards)
	spec.Labels = vmspec.Parse(spec).Labels
	return vmspec.WithDefaults(spec)
}

// value returns the attribute for a spec. It is null for the default.
func (s setting) value(spec client.Spec) attr.Value {
	if !s.differs(spec, defaultSpec()) && !s.fromImage() {
		return s.null
	}
	spec = effective(spec)
	flags, _ := flagsOf(spec)
	text := flags.Lookup(s.Flag).Value.String()
	switch s.null.(type) {
	case types.List:
		var list []string
		fields, rest := s.fields(spec), s.JSON
		if s.More != "" {
			rest = s.More
		}
		_ = json.Unmarshal(fields[rest], &list) // it was just encoded
		if s.More != "" {
			list = slices.Insert(list, 0, text)
		}
		return listValue(list)
	case types.Bool:
		return types.BoolValue(text == "true")
	case types.Int64:
		n, _ := strconv.ParseInt(text, 10, 64) // the flag has formatted a number
		return types.Int64Value(n)
	}
	return textValue(text)
}

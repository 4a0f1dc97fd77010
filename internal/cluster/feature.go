// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"
)

// Feature is something that a VM needs of a host, besides the labels that an operator has chosen.
type Feature struct {
	Kind FeatureKind
	Name string
}

// FeatureKind says what the name of a Feature is.
type FeatureKind uint8

// The kinds of Feature.
const (
	label      FeatureKind = iota
	Translates             // the host has a JIT for the named architecture
	KVM                    // it has KVM
	CPUModel               // its KVM provides the named CPU model
	KeepsDisks             // it has reported its drive for replicated disks
	CanRun                 // it has the files and the networks of the named VM
)

// withLabels adds labels to a list of features.
func withLabels(features []Feature, labels []string) []Feature {
	features = slices.Clip(features)
	for _, name := range labels {
		features = append(features, Feature{label, name})
	}
	return features
}

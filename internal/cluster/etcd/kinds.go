// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// kind is a kind of record in a Snapshot.
type kind struct {
	prefix string
	traits trait
	// decode adds a record to a snapshot. name is the part of its key after the prefix.
	decode func(d *decoder, s *registry.Snapshot, name string, kv *mvccpb.KeyValue) error
	// in returns a pointer to the snapshot's map of this kind. It is nil if the kind has no map.
	in func(*registry.Snapshot) any
}

type trait uint8

const (
	defining trait = 1 << iota // without such a record, a Dump would start the wrong VMs, or start them wrongly
	ofVM                       // its key continues with the name of a VM, and a change concerns no other VM
	side                       // it is one of the registry.SideRecords
)

type snapshot = registry.Snapshot

var kinds = []kind{
	listed("nodes/", defining, func(s *snapshot) *[]client.Node { return &s.Nodes }),
	listed("vms/", defining|ofVM, func(s *snapshot) *[]registry.VM { return &s.VMs }),
	listed("origins/", defining, func(s *snapshot) *[]client.Origin { return &s.Origins }),
	single("trust/", defining, func(s *snapshot) *registry.Trust { return &s.Trust }),
	single("options/", defining, func(s *snapshot) *client.ClusterOptions { return &s.Options }),
	single("power/", defining, func(s *snapshot) **registry.Shutdown { return &s.Shutdown }),
	single("conditions/", 0, func(s *snapshot) *condition.Memory { return &s.Noted }),
	named("alive/", 0, func(s *snapshot) *map[string]registry.Alive { return &s.Alive }),
	named("claims/", defining|ofVM, func(s *snapshot) *map[string]registry.Claim { return &s.Claims }),
	named("states/", defining|ofVM, func(s *snapshot) *map[string]registry.State { return &s.States }),
	named("api-tokens/", defining, func(s *snapshot) *map[string]client.APIToken { return &s.Tokens }),
	named("storage/", 0, func(s *snapshot) *map[string]registry.Storage { return &s.Storage }),
	named("discards/", 0, func(s *snapshot) *map[string]registry.Discard { return &s.Discards }),
	named("archives/", defining, func(s *snapshot) *map[string]registry.Archive { return &s.Archives }),
	named("fence-devices/", defining, func(s *snapshot) *map[string]registry.FenceDevice { return &s.FenceDevices }),
	named("fillings/", side|ofVM, func(s *snapshot) *map[string]registry.Provisioning { return &s.Provisionings }),
	named("schedules/", side|defining|ofVM, func(s *snapshot) *map[string]registry.Schedule { return &s.Schedules }),
	named("templates/", side|defining|ofVM, func(s *snapshot) *map[string]registry.Template { return &s.Templates }),
	named("verifications/", side|ofVM, func(s *snapshot) *map[string]registry.Verification { return &s.Verifications }),
	named("proofs/", side|defining|ofVM, func(s *snapshot) *map[string]registry.Proof { return &s.Proofs }),
	named("check-secrets/", side|defining|ofVM, func(s *snapshot) *map[string]registry.CheckSecrets { return &s.CheckSecrets }),
	named("address-agents/", side|defining, func(s *snapshot) *map[string]registry.AddressAgents { return &s.AddressAgents }),
	named("forks/", side|defining, func(s *snapshot) *map[string]registry.Forks { return &s.Forks }),
	named("archive-checks/", side, func(s *snapshot) *map[string]registry.ArchiveCheck { return &s.ArchiveChecks }),
	{"copies/", ofVM, decodeCopy, func(s *snapshot) any { return &s.Copies }},
	{prefix: "tasks/", decode: addTask},
	{prefix: "progress/"}, // see addProgress
}

var prefixes, definitions, ofOneVM, sides = prefixesWith(0), prefixesWith(defining), prefixesWith(ofVM), prefixesWith(side)

func prefixesWith(t trait) (list []string) {
	for _, k := range kinds {
		if k.traits&t == t {
			list = append(list, k.prefix)
		}
	}
	return list
}

func single[T any](prefix string, traits trait, in func(*snapshot) *T) kind {
	return kind{prefix, traits, func(d *decoder, s *snapshot, _ string, kv *mvccpb.KeyValue) (err error) {
		*in(s), err = d.record[T](kv)
		return err
	}, nil}
}

func listed[T any](prefix string, traits trait, in func(*snapshot) *[]T) kind {
	return kind{prefix, traits, func(d *decoder, s *snapshot, _ string, kv *mvccpb.KeyValue) error {
		record, err := d.record[T](kv)
		*in(s) = append(*in(s), record)
		return err
	}, nil}
}

func named[T any](prefix string, traits trait, in func(*snapshot) *map[string]T) kind {
	return kind{prefix, traits, func(d *decoder, s *snapshot, name string, kv *mvccpb.KeyValue) (err error) {
		(*in(s))[name], err = d.record[T](kv)
		return err
	}, func(s *snapshot) any { return in(s) }}
}

func decodeCopy(d *decoder, s *snapshot, name string, kv *mvccpb.KeyValue) (err error) {
	vm, host, _ := strings.Cut(name, "/")
	if s.Copies[vm] == nil {
		s.Copies[vm] = map[string]registry.Copy{}
	}
	s.Copies[vm][host], err = d.record[registry.Copy](kv)
	return err
}

func addTask(_ *decoder, s *snapshot, _ string, kv *mvccpb.KeyValue) error {
	t, err := decodeTask(kv)
	s.Tasks = append(s.Tasks, t)
	return err
}

// decoder turns stored records into snapshots. Its snapshots share the records that have not changed, which it decodes only once.
type decoder struct {
	last, next map[decoded]any // the records of the last snapshot, and of the one that is being made
	vms        int             // in the last snapshot
}

type decoded struct {
	kv *mvccpb.KeyValue
	as reflect.Type
}

func (d *decoder) record[T any](kv *mvccpb.KeyValue) (_ T, err error) {
	key := decoded{kv, reflect.TypeFor[T]()}
	record, known := d.last[key].(*T)
	if !known {
		record = new(T)
		err = json.Unmarshal(kv.Value, record)
	}
	d.next[key] = record
	return *record, err
}

func (d *decoder) decode(kvs map[string]*mvccpb.KeyValue, revision int64) (*snapshot, error) {
	s := &snapshot{Revision: revision, VMs: make([]registry.VM, 0, d.vms), Mods: make(map[string]int64, len(kvs)), Stored: make(map[string][]byte, len(kvs))}
	d.next = make(map[decoded]any, len(kvs))
	_ = json.Unmarshal(kvs[identityKey].GetValue(), &s.Identity)
	s.Failing = failingTargets(kvs[notificationsKey].GetValue())
	keys := slices.Sorted(maps.Keys(kvs))
	for _, k := range kinds { // the VMs come before their side records
		if k.in != nil {
			field := reflect.ValueOf(k.in(s)).Elem()
			field.Set(reflect.MakeMap(field.Type()))
		}
		first, _ := slices.BinarySearch(keys, root+k.prefix)
		for _, key := range keys[first:] {
			name, is := strings.CutPrefix(key, root+k.prefix)
			if !is {
				break
			}
			if err := d.add(s, k, name, kvs[key]); err != nil {
				return nil, fmt.Errorf("etcd: record %s is damaged: %w", key, err)
			}
		}
	}
	for vm, cl := range s.Claims {
		s.Claims[vm] = fromStored(cl)
	}
	if err := addProgress(s); err != nil {
		return nil, err
	}
	d.last, d.vms = d.next, len(s.VMs)
	return s, nil
}

func (d *decoder) add(s *snapshot, k kind, name string, kv *mvccpb.KeyValue) error {
	s.Mods[string(kv.Key)] = kv.ModRevision
	if k.traits&side != 0 {
		of, err := d.record[owner](kv)
		if v, exists := s.VM(name); err != nil || !exists || !v.Made.Equal(of.Made) {
			return err
		}
	}
	if s.Stored[string(kv.Key)] = kv.Value; k.decode == nil {
		return nil
	}
	return k.decode(d, s, name, kv)
}

// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// keepUnknown encodes a record, with those fields of its stored form that this release does not know. So a later release can add
// a field to any record, although daemons of this one still write that record.
func keepUnknown(stored []byte, record any) string {
	next := encode(record)
	known := reflect.New(reflect.TypeOf(record))
	if len(stored) == 0 || json.Unmarshal(stored, known.Interface()) != nil {
		return next
	}
	understood := encode(known.Interface())
	if understood == string(stored) {
		return next
	}
	return encode(restore(treeOf(string(stored)), treeOf(understood), treeOf(next)))
}

// putKeeping is keepUnknown for a record that is not part of a Snapshot. The caller compares the key's revision.
func (c *Client) putKeeping(ctx context.Context, key string, record any) (clientv3.Op, error) {
	stored, _, err := readRecord[json.RawMessage](ctx, c, key)
	return clientv3.OpPut(key, keepUnknown(stored, record)), err
}

// treeOf decodes valid JSON, and keeps its numbers exact.
func treeOf(text string) (tree any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&tree)
	return tree
}

// restore copies into next the fields that stored has and understood lacks. An element of a list has no name, so it keeps its
// unknown fields only if it is otherwise unchanged.
func restore(stored, understood, next any) any {
	switch next := next.(type) {
	case map[string]any:
		was, _ := stored.(map[string]any)
		known, _ := understood.(map[string]any)
		for name, value := range was {
			_, isKnown := known[name]
			if now, stays := next[name]; stays && isKnown {
				next[name] = restore(value, known[name], now)
			} else if !stays && !isKnown {
				next[name] = value
			}
		}
	case []any:
		was, _ := stored.([]any)
		known, _ := understood.([]any)
		for i := range next {
			if at := slices.IndexFunc(known, func(e any) bool { return reflect.DeepEqual(e, next[i]) }); at >= 0 && len(known) == len(was) {
				next[i] = was[at]
			}
		}
	}
	return next
}

// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
)

// A deep clone shares nothing with its snapshot, whatever fields the records get.
func TestDeepClone(t *testing.T) {
	var s, want Snapshot
	fill(t, reflect.ValueOf(&s).Elem(), "Snapshot", 1)
	fill(t, reflect.ValueOf(&want).Elem(), "Snapshot", 1)
	s.Stored, want.Stored = nil, nil
	c := s.DeepClone()
	if !reflect.DeepEqual(*c, want) {
		t.Error("the clone differs")
	}
	if fill(t, reflect.ValueOf(c).Elem(), "Snapshot", 2); !reflect.DeepEqual(s, want) {
		t.Error("a change of the clone has changed the snapshot")
	}
}

var immutable = []reflect.Type{reflect.TypeFor[time.Time](), reflect.TypeFor[netip.Addr](), reflect.TypeFor[netip.AddrPort](), reflect.TypeFor[netip.Prefix]()}

// parsed are the types whose unexported fields never change once they are parsed.
var parsed = []reflect.Type{reflect.TypeFor[vmspec.Spec](), reflect.TypeFor[volume.Disk](), reflect.TypeFor[nic.Card]()}

// fill sets every value below v from a number. It writes through the pointers, slices and maps that exist, and makes the others.
func fill(t *testing.T, v reflect.Value, path string, n int) {
	switch kind := v.Kind(); {
	case slices.Contains(immutable, v.Type()):
	case !v.CanSet():
		t.Errorf("DeepClone can't copy the unexported field %s", path)
	case v.CanInt(), v.CanUint(), v.CanFloat(), kind == reflect.String:
		v.Set(reflect.ValueOf(rune(n)).Convert(v.Type()))
	case kind == reflect.Bool:
		v.SetBool(n == 1)
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() || !slices.Contains(parsed, v.Type()) {
				fill(t, value, path+"."+field.Name, n)
			}
		}
	case kind == reflect.Array:
		fill(t, v.Index(0), path, n)
	case kind == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		fill(t, v.Elem(), path, n)
	case kind == reflect.Slice:
		if v.IsNil() {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		fill(t, v.Index(0), path, n)
	case kind == reflect.Map:
		key, element := reflect.Zero(v.Type().Key()), reflect.New(v.Type().Elem()).Elem()
		if v.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		} else {
			element.Set(v.MapIndex(key))
		}
		fill(t, element, path, n)
		v.SetMapIndex(key, element)
	default:
		t.Errorf("DeepClone can't copy %s, which is of the kind %v", path, kind)
	}
}

// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"maps"
	"reflect"
)

// DeepClone returns a Snapshot in which anything may be changed, except for the bytes in Stored.
func (s *Snapshot) DeepClone() *Snapshot {
	c := *s
	c.Mods, c.Stored = nil, nil
	unshare(reflect.ValueOf(&c).Elem())
	c.Mods, c.Stored = maps.Clone(s.Mods), maps.Clone(s.Stored)
	return &c
}

// unshare replaces everything that v refers to with a copy. It leaves out unexported fields, such as those of a time.Time.
func unshare(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() {
				unshare(field)
			}
		}
	case kind == reflect.Pointer && !v.IsNil():
		c := reflect.New(v.Type().Elem())
		c.Elem().Set(v.Elem())
		unshare(c.Elem())
		v.Set(c)
	case kind == reflect.Slice && !v.IsNil():
		c := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(c, v)
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for i := range c.Len() {
				unshare(c.Index(i))
			}
		}
		v.Set(c)
	case kind == reflect.Map && !v.IsNil():
		c, element := reflect.MakeMapWithSize(v.Type(), v.Len()), reflect.New(v.Type().Elem()).Elem()
		for entry := v.MapRange(); entry.Next(); {
			element.SetIterValue(entry)
			unshare(element)
			c.SetMapIndex(entry.Key(), element)
		}
		v.Set(c)
	}
}

// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"tandem/client"
)

// Every text and every list in a Spec has a limit, which does not apply to what the VM had before.
func TestEverySettingHasALimit(t *testing.T) {
	long := strings.Repeat("x", MaxValue+1)
	specs := []client.Spec{{Pins: &client.Pins{Kernel: long}}, {Groups: []string{long[:MaxName+1]}}, {Append: long[:MaxAppend+1]},
		{Allow: slices.Repeat([]string{long[:1000]}, 100)}}
	for field := range reflect.TypeFor[client.Spec]().Fields() {
		with := func(v reflect.Value) {
			var s client.Spec
			reflect.ValueOf(&s).Elem().FieldByIndex(field.Index).Set(v)
			specs = append(specs, s)
		}
		switch field.Type.Kind() {
		case reflect.String:
			with(reflect.ValueOf(long))
		case reflect.Slice:
			with(reflect.MakeSlice(field.Type, MaxValues+1, MaxValues+1))
			if list := reflect.MakeSlice(field.Type, 1, 1); list.Index(0).Kind() == reflect.String {
				list.Index(0).SetString(long)
				with(list)
			}
		}
	}
	for i, s := range specs {
		if err := CheckSize(s, client.Spec{}); err == nil || len(err.Error()) > 100 {
			t.Errorf("spec %d: %v", i, err)
		}
		if err := CheckSize(s, s); err != nil {
			t.Errorf("spec %d, unchanged: %v", i, err)
		}
	}
	if err := CheckSize(client.Spec{Append: long[:MaxAppend], Kernel: long[:MaxValue], Host: long[:MaxName], Groups: make([]string, MaxValues)}, client.Spec{}); err != nil {
		t.Error(err)
	}
}

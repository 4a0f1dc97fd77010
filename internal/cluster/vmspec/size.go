// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"tandem/client"
)

// Limits of a VM's settings. Every daemon keeps all settings in memory.
const (
	MaxValue  = 4096     // bytes of one value, which is the longest path
	MaxAppend = 1536     // Linux hangs before its first message if its command line, with the image's part, has over 2,047 bytes
	MaxName   = 255      // bytes of a label, a group or the name of a host
	MaxValues = 256      // of a setting that may be repeated
	MaxList   = 32 << 10 // bytes of all those values
)

// shorter has the fields of client.Spec whose values have a lower limit than MaxValue.
var shorter = map[string]int{"host": MaxName, "labels": MaxName, "groups": MaxName, "append": MaxAppend}

// CheckSize refuses settings that are too large. Earlier releases had no limits, so it accepts whatever the VM had before, in was.
// It comes before the other checks, whose errors repeat the value.
func CheckSize(now, was client.Spec) error {
	before, after := reflect.ValueOf(was), reflect.ValueOf(now)
	for _, field := range specFields {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		longest := cmp.Or(shorter[name], MaxValue)
		if err := CheckValues(cmp.Or(flagOf(name), name), texts(after.FieldByIndex(field.Index)), texts(before.FieldByIndex(field.Index)), longest); err != nil {
			return err
		}
	}
	return nil
}

// CheckValues is CheckSize for the values of one flag, each of which may have longest bytes.
func CheckValues(flag string, now, was []string, longest int) error {
	if len(now) > max(MaxValues, len(was)) {
		return fmt.Errorf("%s has %d values: give at most %d", flag, len(now), MaxValues)
	}
	for _, text := range now {
		if len(text) > longest && !slices.Contains(was, text) {
			return fmt.Errorf("%s %.24q… has %d bytes: give at most %d", flag, text, len(text), longest)
		}
	}
	if size := len(strings.Join(now, "")); size > max(MaxList, len(strings.Join(was, ""))) {
		return fmt.Errorf("%s has values of %d bytes in all: give at most %d", flag, size, MaxList)
	}
	return nil
}

// texts returns the strings in a field, and an empty one for each other value.
func texts(v reflect.Value) (list []string) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.String:
		return []string{v.String()}
	case reflect.Slice:
		for i := range v.Len() {
			list = append(list, texts(v.Index(i))...)
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			list = append(list, texts(field)...)
		}
	default:
		return []string{""}
	}
	return list
}

// flagOf returns the flag that sets a field of client.Spec, if there is one.
func flagOf(field string) string {
	for _, t := range fields() {
		if t.JSON == field {
			return "--" + t.Flag
		}
	}
	return ""
}

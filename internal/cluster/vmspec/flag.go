// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/base/bytesize"
)

// Unit says how a value is written on the command line, if the type of its field does not.
type Unit uint8

// The units.
const (
	Bytes    Unit = iota + 1 // an int64, written with an optional K, M, G or T
	Duration                 // a string in the format of time.ParseDuration
)

// AddFlags gives a command the flags of its settings, which store their values in s.
func AddFlags(flags *pflag.FlagSet, s *client.Spec, in Commands) {
	for _, t := range Settings {
		if t.In&in == 0 {
			continue
		}
		v, help, def := value{t, s}, t.Help, t.Default
		cluster := in == Create || in == Set
		if cluster {
			help, def = cmp.Or(t.ClusterHelp, help), cmp.Or(t.ClusterDefault, def)
		}
		if in == Set { // a setting that is not given keeps its value
			def = ""
		}
		if t.Recorded || !cluster {
			v.preset(def)
		}
		f := flags.VarPF(v, t.Flag, t.Short, help)
		f.DefValue = def
		if t.More != "" {
			f.Value = &repeated{value: v}
		}
		if v.Type() == "bool" {
			f.NoOptDefVal = "true"
		}
	}
}

// Given returns the settings whose flags were on the command line, with their values in s.
func Given(flags *pflag.FlagSet, s *client.Spec) client.Changes {
	given := client.Changes{}
	for _, t := range fields() {
		if flags.Changed(t.Flag) {
			f, _ := t.field(s)
			given[t.JSON], _ = json.Marshal(f.Interface()) // numbers, strings and booleans always have an encoding
		}
	}
	return given
}

// Describe returns the flag and the value of each setting that set can change and that differs from
// its default.
func Describe(s client.Spec) (list [][2]string) {
	for _, t := range Settings {
		if text := (value{t, &s}).String(); t.In&Set != 0 && text != t.Default {
			if f, _ := t.field(&s); t.NamesValue && f.Kind() == reflect.Slice { // the values have commas of their own
				for _, text := range f.Interface().([]string) {
					list = append(list, [2]string{t.Flag, text})
				}
			} else if !f.IsZero() {
				list = append(list, [2]string{t.Flag, text})
			}
		}
	}
	return list
}

// value is a setting of one Spec, as a pflag.Value.
type value struct {
	Setting
	spec *client.Spec
}

func (v value) pointer() any {
	f, _ := v.field(v.spec)
	return f.Addr().Interface()
}

// preset stores a default from the table, if there is one.
func (v value) preset(text string) {
	if text != "" && v.Set(text) != nil {
		panic("bad default for --" + v.Flag)
	}
}

// Set implements pflag.Value.
func (v value) Set(text string) (err error) {
	var n uint64
	switch p := v.pointer().(type) {
	case *string:
		*p = text
		if v.Unit == Duration {
			var d time.Duration
			d, err = time.ParseDuration(text)
			*p = d.String()
		}
	case *[]string:
		*p = append(*p, text)
	case *[]client.Disk:
		*p = append(*p, client.Disk(text))
	case *bool:
		*p, err = strconv.ParseBool(text)
	case **bool: // The default is true, so false must be distinct from unset.
		*p = new(bool)
		**p, err = strconv.ParseBool(text)
	case *int:
		var i int64
		i, err = strconv.ParseInt(text, 0, 0)
		*p = int(i)
	case *uint16:
		n, err = strconv.ParseUint(text, 0, 16)
		*p = uint16(n)
	case *int64:
		if text != "" { // scripts pass an empty size for none
			n, err = bytesize.Parse(text)
		}
		*p = int64(n)
	}
	return err
}

// String implements pflag.Value. It is empty for a setting that has neither a value nor a default.
func (v value) String() string {
	f, _ := v.field(v.spec)
	if f.IsZero() && v.Default == "" {
		return ""
	}
	switch p := v.pointer().(type) {
	case *int64:
		return bytesize.Format(*p)
	case *[]string:
		return strings.Join(*p, ", ")
	case **bool:
		return strconv.FormatBool(*p == nil || **p)
	}
	return fmt.Sprint(f)
}

// Type implements pflag.Value.
func (v value) Type() string {
	f, _ := v.field(v.spec)
	switch name := f.Type().String(); {
	case v.Unit == Duration:
		return "duration"
	case v.Unit == Bytes:
		return "string"
	case f.Kind() == reflect.Slice:
		return "stringArray"
	default:
		return strings.TrimPrefix(name, "*")
	}
}

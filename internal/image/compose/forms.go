// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file brings values from Compose and from Docker into one form, so that they can be compared.

// ordered matches the lists whose order matters.
var ordered = regexp.MustCompile(`(?i)(^|\.)(cmd|entrypoint|test)$`)

// same reports whether two values say the same. Neither the type of a value counts, nor an empty one, nor the order of most lists.
func same(a, b any) bool { return maps.Equal(flatten(a), flatten(b)) }

// flatten returns the values in v that are not empty, by their paths.
func flatten(v any) map[string]string {
	values := map[string]string{}
	var add func(field string, v any)
	add = func(field string, v any) {
		if o, ok := v.(object); ok {
			for key, value := range o {
				add(strings.TrimPrefix(field+"."+key, "."), value)
			}
		} else if text := format(v, ordered.MatchString(field)); text != "" {
			values[field] = text
		}
	}
	add("", plain(v))
	return values
}

func format(v any, inOrder bool) string {
	switch v := v.(type) {
	case string:
		return v
	case bool:
		return strings.TrimSuffix(strconv.FormatBool(v), "false")
	case float64:
		if v != 0 {
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
	case object:
		return strings.TrimPrefix(fmt.Sprint(flatten(v)), "map")
	case []any:
		var list []string
		for _, entry := range v {
			list = append(list, strconv.Quote(format(entry, false)))
		}
		if !inOrder {
			slices.Sort(list)
		}
		return strings.Join(list, " ")
	}
	return ""
}

// plain returns a value as JSON would give it back.
func plain(v any) (out any) {
	text, _ := json.Marshal(v) // all values come from JSON or YAML
	_ = json.Unmarshal(text, &out)
	return out
}

// texts returns the strings of a list from JSON.
func texts(v any) (list []string) {
	entries, _ := v.([]any)
	for _, entry := range entries {
		list = append(list, fmt.Sprint(entry))
	}
	return list
}

func whole(v any) any {
	if n, ok := v.(float64); ok {
		return int64(n)
	}
	return v
}

func positive(v any) any { n, _ := v.(float64); return int64(max(n, 0)) }

// cpus takes CPUs, or billionths of one.
func cpus(v any) any {
	n, _ := strconv.ParseFloat(fmt.Sprint(v), 64)
	if n > 1e5 {
		n /= 1e9
	}
	return math.Round(n*1000) / 1000
}

func seconds(v any) any {
	if n, ok := v.(float64); ok {
		return (time.Duration(n) * time.Second).String()
	}
	if d, err := time.ParseDuration(fmt.Sprint(v)); err == nil {
		return d.Truncate(time.Second).String()
	}
	return nil
}

func capabilities(v any) any {
	list := texts(v)
	for i := range list {
		list[i] = strings.TrimPrefix(strings.ToUpper(list[i]), "CAP_")
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func hosts(v any) any {
	list := texts(v)
	for i := range list {
		list[i] = strings.Replace(strings.Replace(list[i], "=", ":", 1), ":", "=", 1)
	}
	return list
}

func assignments(v any) any {
	o, _ := v.(object)
	var list []string
	for _, name := range sorted(o) {
		list = append(list, fmt.Sprint(name, "=", o[name]))
	}
	return list
}

func devices(v any) any {
	var list []any
	entries, _ := v.([]any)
	for i := range entries {
		list = append(list, cmp.Or(element(v, i)["source"], element(v, i)["PathOnHost"]))
	}
	return list
}

func tmpfs(v any) any {
	list := texts(v)
	o, _ := v.(object)
	for _, target := range sorted(o) {
		list = append(list, strings.TrimSuffix(fmt.Sprint(target, ":", o[target]), ":"))
	}
	return list
}

// ulimits takes Docker's list, or Compose's mapping.
func ulimits(v any) any {
	limits := object{}
	entries, _ := v.([]any)
	for i := range entries {
		limits[fmt.Sprint(element(v, i)["Name"])] = object{"soft": whole(element(v, i)["Soft"]), "hard": whole(element(v, i)["Hard"])}
	}
	o, _ := v.(object)
	for name, limit := range o {
		if limits[name] = limit; peek(o, name) == nil {
			limits[name] = object{"soft": limit, "hard": limit}
		}
	}
	return limits
}

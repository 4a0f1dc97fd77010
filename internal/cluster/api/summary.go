// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// shownArguments are the arguments whose values can't be secrets. For all others, the audit trail records only the name.
var shownArguments = strings.Fields(`agent archive as at branch bytes card cpus every_seconds evacuation force from host image keep memory name node off other_disks
	path paths rate reason revoke role seconds service_port size slot snapshot time to vm vms volume`)

// shownSettings are the same for a VM's settings. A check, a disk's address or a kernel's command line may hold a password.
var shownSettings = strings.Fields(`allow archive archive_daily archive_keep archive_verify backups boot_order engine failover_time groups hang_timeout host host_cpus
	labels max_delay max_lag memory_target more_networks network on_check_failure on_crash on_divergence on_poweroff service_address spread start_order start_timeout timeout`)

// tokenSecret matches a whole token that a user has given by mistake instead of a name.
var tokenSecret = regexp.MustCompile(`(` + regexp.QuoteMeta(tokenPrefix) + `\w*)\.\w*`)

// summarize describes a request in one bounded line without secrets, and names the VM that it concerns.
func summarize(r *http.Request, body []byte) (text, vm string) {
	query := r.URL.Query()
	switch r.Method { // An argument that the route ignores must not look as if it had counted.
	case http.MethodGet, http.MethodDelete:
		body = nil
	case http.MethodPatch:
		query = nil
	}
	arguments := bodyArguments(body)
	text = fmt.Sprintf("%.10s %.160s", r.Method, r.URL.EscapedPath())
	for _, name := range slices.Sorted(maps.Keys(query)) {
		text = withArgument(text, name, queryValue(query.Get(name)))
	}
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		text = withArgument(text, name, arguments[name])
		if r.URL.Path == "/v1/vms" && name == "name" {
			vm, _ = arguments[name].(string)
		}
	}
	if rest, ok := strings.CutPrefix(r.URL.Path, "/v1/vms/"); ok {
		vm, _, _ = strings.Cut(rest, "/")
	}
	if !plainWord.MatchString(vm) {
		vm = ""
	}
	return tokenSecret.ReplaceAllString(text, "$1"), tokenSecret.ReplaceAllString(vm, "$1")
}

// foldCase gives one spelling to all the names that package json takes for the same field, including those with letters such as ſ.
func foldCase(name string) string { return strings.ToLower(strings.ToUpper(name)) }

// bodyArguments reads the fields of a body as Read does, so that a request can't hide an argument from the audit trail.
// Text after the object is ignored. If a field is repeated, the last value counts, objects add up, and null does not hide an earlier value.
func bodyArguments(body []byte) map[string]any {
	arguments := map[string]any{}
	d := json.NewDecoder(bytes.NewReader(body))
	if first, _ := d.Token(); first != json.Delim('{') {
		return nil
	}
	for d.More() {
		key, _ := d.Token()
		name, isName := key.(string)
		var value any
		var tooLarge *json.UnmarshalTypeError // Read accepts a number such as 1e999 in a setting. The rest of the value is decoded.
		if err := d.Decode(&value); !isName || err != nil && !errors.As(err, &tooLarge) {
			return nil // Read refuses this body.
		}
		name = foldCase(name)
		earlier, wasObject := arguments[name].(map[string]any)
		if fields, isObject := value.(map[string]any); isObject && wasObject {
			maps.Copy(earlier, fields)
		} else if value != nil {
			arguments[name] = value
		}
	}
	return arguments
}

// querySwitch is a value with which a query turns something on or off. It is shown like a bool.
type querySwitch string

func queryValue(value string) any {
	if slices.Contains([]string{"yes", "no", "keep", "delete"}, value) {
		return querySwitch(value)
	}
	return value
}

// settingNames lists the settings of a request, with the values of those that can't be secrets.
func settingNames(settings map[string]any) string {
	names := slices.Sorted(maps.Keys(settings))
	for i, name := range names {
		switch value := settings[name].(type) {
		case bool:
			names[i] = fmt.Sprint(name, ":", value)
		case float64:
			names[i] = fmt.Sprintf("%s:%.0f", name, value)
		case string, []any:
			if slices.Contains(shownSettings, name) {
				names[i] = fmt.Sprint(name, ":", value)
			}
		}
	}
	return strings.Join(names, " ")
}

var plainWord = regexp.MustCompile(`^[\w./:+@-]{1,64}$`)

// withArgument adds an argument to a summary that has room for it.
func withArgument(text, name string, value any) string {
	const maxSummary = 400
	name = foldCase(name)
	isEmpty := value == nil || value == "" || value == 0.0
	if len(text) >= maxSummary || isEmpty || !plainWord.MatchString(name) {
		return text
	}
	shown, isShown := fmt.Sprint(value), slices.Contains(shownArguments, name)
	switch v := value.(type) {
	case bool, querySwitch:
		isShown = true
	case float64:
		shown = fmt.Sprintf("%.0f", v)
	case map[string]any:
		shown, isShown = settingNames(v), name == "settings"
	}
	switch {
	case !isShown:
		shown = "*"
	case !plainWord.MatchString(shown):
		shown = fmt.Sprintf("%.200q", shown)
	}
	text += " " + name + "=" + shown
	return strings.ToValidUTF8(text[:min(len(text), maxSummary)], "")
}

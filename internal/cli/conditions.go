// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// lineWidth is where the lines about a condition are wrapped.
const lineWidth = 100

// printConditions gives each condition a line, with its evidence and its remedy below it. A condition that has a cause is indented further.
func printConditions(w io.Writer, list client.Conditions, now time.Time) {
	for _, c := range condition.Group(list) {
		indent := "  "
		if c.Cause != "" {
			indent = "    "
		}
		printWrapped(w, indent+"- ", c.Summary+" "+tagOf(c, now))
		printWrapped(w, indent+"  ", c.Evidence)
		printWrapped(w, indent+"  ", adviceOn(c))
	}
}

// tagOf formats a condition's ID and its age.
func tagOf(c client.Condition, now time.Time) string {
	if c.Since.IsZero() {
		return "[" + c.ID + "]"
	}
	return fmt.Sprintf("[%s, %v]", c.ID, max(now.Sub(c.Since), 0).Round(time.Second))
}

func adviceOn(c client.Condition) string {
	if c.Muted != nil {
		return "It is " + c.Muted.String()
	}
	return c.Remedy
}

// printWrapped prints nothing for an empty text. It drops control characters, because the text may quote a guest.
func printWrapped(w io.Writer, prefix, text string) {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	for len(words) > 0 {
		line := prefix + words[0]
		for words = words[1:]; len(words) > 0 && len(line)+len(words[0]) < lineWidth; words = words[1:] {
			line += " " + words[0]
		}
		fmt.Fprintln(w, line)
		prefix = strings.Repeat(" ", len(prefix))
	}
}

// describeConditions prints a VM's conditions as rows of tandem ft status.
func describeConditions(w io.Writer, v client.VMInfo, now time.Time) {
	if v.Conditions == nil && v.Detail != "" {
		fmt.Fprintf(w, "detail\t%s\n", v.Detail)
	}
	for _, c := range condition.Group(v.Conditions) {
		if condition.Of(c.Kind).Is(condition.Obvious) && c.Severity == client.SeverityInfo && c.Evidence == "" {
			continue
		}
		fmt.Fprintf(w, "detail\t%s %s\n", c.Text(), tagOf(c, now))
		if advice := adviceOn(c); advice != "" {
			fmt.Fprintf(w, "remedy\t%s\n", advice)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// Text is a report for people. Of each VM's outages and pauses, it lists only the newest, up to the number most.
func Text(r client.Report, most int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "From %s to %s\n\n", r.From.Format(time.DateTime), r.To.Format(time.DateTime+" -07:00"))
	if len(r.VMs) == 0 {
		return b.String() + "There are no VMs.\n"
	}
	rows := []string{"VM\tSERVED\tPROTECTED\tDOWN\tUNOBSERVED\tOFF\tOUTAGES\tFAILURES SPARED"}
	for _, a := range r.VMs {
		s := a.Seconds
		outages, spared := Count(a)
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d", a.VM, percent(s.Served, s.Expected()), percent(s.Protected, s.Expected()),
			length(s.Down), length(s.Unobserved), length(s.Off), outages, spared))
	}
	writeTable(&b, rows)
	var unrecorded []string
	for _, a := range r.VMs {
		if s := a.Seconds; s.Expected()+s.Off == 0 {
			unrecorded = append(unrecorded, a.VM)
		} else if a.From.After(r.From) {
			fmt.Fprintf(&b, "\nThe record of %s begins at %s.\n", a.VM, a.From.Format(time.DateTime))
		}
		rows = nil
		for _, o := range a.Outages {
			rows = append(rows, fmt.Sprintf("  %s\t%s\t%s", o.From.Format(time.DateTime), length(o.Seconds), describeOutage(o, nameCause)))
		}
		writeList(&b, a.VM+" was down or unobserved:", rows, most, 0)
		rows = nil
		for _, p := range a.Pauses {
			rows = append(rows, fmt.Sprintf("  %s\t%s\t%s", p.Time.Format(time.DateTime), lengthOfPause(p), describePause(p)))
		}
		writeList(&b, a.VM+" paused, and kept its connections:", rows, most, a.UnlistedPauses)
	}
	if len(unrecorded) > 0 {
		fmt.Fprintf(&b, "\nThere is no record of %s in this period.\n", strings.Join(unrecorded, ", "))
	}
	return b.String()
}

// Count returns how often a VM was down, and how many failures of a copy it has survived without an outage. A test is no failure.
func Count(a client.Availability) (outages, spared int) {
	for _, o := range a.Outages {
		if o.State == client.StateDown {
			outages++
		}
	}
	for _, p := range a.Pauses {
		if p.Kind != client.PauseMove && !p.Planned && !p.InOutage {
			spared++
		}
	}
	return outages, spared
}

var pauseTexts = map[client.PauseKind]string{
	client.PauseFailover:   "it lost its primary, and failed over to %s",
	client.PauseBackupLost: "it lost a backup, and continued on %s",
	client.PauseMove:       "it moved to %s",
}

func describePause(p client.Pause) string {
	if p.Planned && p.Kind == client.PauseFailover {
		return "it failed over to " + p.Host + " in a planned test"
	}
	return fmt.Sprintf(pauseTexts[p.Kind], p.Host)
}

func writeTable(b *strings.Builder, rows []string) {
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, strings.Join(rows, "\n")) // a Builder does not fail
	_ = w.Flush()
}

func writeList(b *strings.Builder, title string, rows []string, most, unlisted int) {
	if len(rows) == 0 {
		return
	}
	left := max(0, len(rows)-most)
	fmt.Fprintf(b, "\n%s\n", title)
	writeTable(b, rows[left:])
	if left+unlisted > 0 {
		fmt.Fprintf(b, "  and %d more\n", left+unlisted)
	}
}

func describeOutage(o client.Outage, word func(client.Cause) string) string {
	text := "down: " + joinCauses(o.Causes, word, ", then ")
	if o.State == client.StateUnobserved {
		text = "unobserved: no server could test it"
	}
	if o.Ongoing {
		text += " (ongoing)"
	}
	return text
}

func joinCauses(causes []client.Cause, word func(client.Cause) string, between string) string {
	words := make([]string, len(causes))
	for i, c := range causes {
		words[i] = word(c)
	}
	return strings.Join(words, between)
}

// nameCause is for the command line, where tandem explain takes such a name.
func nameCause(c client.Cause) string { return string(c) }

var causeTexts = map[client.Cause]string{
	client.CauseCopiesLost:               "it lost all its copies",
	client.CauseIntermittent:             "it had many short outages",
	client.Cause(client.PauseFailover):   "it paused for a failover",
	client.Cause(client.PauseBackupLost): "it paused after it lost a backup",
	client.Cause(client.PauseMove):       "it paused for a migration",
}

// explainCause says a cause in words. For a condition, those are the first sentence of its meaning.
func explainCause(c client.Cause) string {
	means, _, _ := strings.Cut(condition.Of(client.ConditionKind(c)).Means, ". ")
	if means != "" {
		means = strings.ToLower(means[:1]) + strings.TrimSuffix(means[1:], ".")
	}
	return cmp.Or(causeTexts[c], means, string(c))
}

// percent rounds down, so that 100% means all of the time.
func percent(part, whole float64) string {
	if whole == 0 {
		return "-"
	}
	return strconv.FormatFloat(math.Floor(1e5*(part/whole)+1e-6)/1e3, 'f', -1, 64) + "%"
}

func length(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

func lengthOfPause(p client.Pause) string {
	if p.Milliseconds == 0 {
		return "-"
	}
	return fmt.Sprintf("%dms", p.Milliseconds)
}

// WriteCSV writes one table with a row for each total, outage and pause. No field begins with a character that starts a formula.
func WriteCSV(w io.Writer, r client.Report) error {
	rows := [][]string{{"vm", "row", "state", "from", "to", "seconds", "cause", "host"}}
	add := func(vm, row, state string, from, to time.Time, seconds float64, cause, host string) {
		const layout = "2006-01-02T15:04:05.000Z07:00"
		fields := []string{vm, row, state, from.Format(layout), to.Format(layout), strconv.FormatFloat(seconds, 'f', 3, 64), cause, host}
		for i, f := range fields {
			fields[i] = strings.TrimLeft(f, "=+-@\t\r")
		}
		rows = append(rows, fields)
	}
	for _, a := range r.VMs {
		for _, t := range Totals(a.Seconds) {
			add(a.VM, "total", string(t.State), a.From, r.To, t.Seconds, "", "")
		}
		add(a.VM, "total", "protected", a.From, r.To, a.Seconds.Protected, "", "")
		for _, o := range a.Outages {
			add(a.VM, "outage", string(o.State), o.From, o.To, o.Seconds, joinCauses(o.Causes, nameCause, " "), "")
		}
		for _, p := range a.Pauses {
			took := time.Duration(p.Milliseconds) * time.Millisecond
			state := ""
			if p.Planned && p.Kind == client.PauseFailover {
				state = "planned"
			}
			add(a.VM, "pause", state, p.Time.Add(-took), p.Time, took.Seconds(), string(p.Kind), p.Host)
		}
	}
	return csv.NewWriter(w).WriteAll(rows)
}

// Total is the time in one state.
type Total struct {
	State   client.ServiceState
	Seconds float64
}

// Totals lists the four states.
func Totals(s client.Seconds) []Total {
	return []Total{{client.StateServed, s.Served}, {client.StateDown, s.Down}, {client.StateOff, s.Off}, {client.StateUnobserved, s.Unobserved}}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// describeAnswers prints whether the guest answers and whether a failover would work.
func describeAnswers(w io.Writer, v client.VMInfo, now time.Time) {
	if v.GuestAnswers.Verdict == "" || v.Template {
		return
	}
	fmt.Fprintf(w, "answers\t%s\nfailover\t%s\n", answerLine(v.GuestAnswers, now), answerLine(v.FailoverWorks, now))
	if v.Survives != "" {
		fmt.Fprintf(w, "survives\t%s\n", v.Survives)
	}
	if v.FailoverSeconds > 0 && !v.Conditions.Has(condition.NoWitness, condition.NoArbiter) {
		fmt.Fprintf(w, "pause\tabout %.0f ms if a server lost power now\n", 1000*v.FailoverSeconds)
	}
	onlyPrivate := len(v.Spec.Networks()) == 1 && vmspec.Parse(v.Spec).FirstCard().Kind() == nic.KindPrivate // which uses no switch port
	for _, b := range v.Backups() {
		if at, has := v.FailoverWorks.Served[b.Node]; has {
			fmt.Fprintf(w, "served\tfrom %s until %s\n", b.Node, at.Local().Format(time.DateTime))
		} else if v.GuestAnswers.Verdict == client.Yes && !onlyPrivate {
			fmt.Fprintf(w, "served\tnever from %s: to test its switch port, run tandem migrate %s --to %[1]s\n", b.Node, v.Name)
		}
	}
}

func answerLine(a client.Answer, now time.Time) string {
	text := string(a.Verdict)
	if a.Accepted {
		text += ", accepted"
	}
	if !a.Checked.IsZero() {
		text += ", " + ago(a.Checked, now)
	}
	return strings.TrimSuffix(text+": "+a.Detail, ": ")
}

func ago(t, now time.Time) string { return max(now.Sub(t), 0).Round(time.Second).String() + " ago" }

// describeEvidence prints one line for each host, with the tests that it makes.
func describeEvidence(w io.Writer, v client.VMInfo, now time.Time) {
	all := slices.Concat(v.FailoverWorks.Evidence, v.GuestAnswers.Evidence)
	slices.SortStableFunc(all, func(a, b client.Observation) int { return strings.Compare(a.Host, b.Host) })
	var tests []string
	for at, o := range all {
		tests = append(tests, observationText(o, now))
		if at+1 == len(all) || all[at+1].Host != o.Host {
			fmt.Fprintf(w, "evidence\t%s: %s\n", o.Host, strings.Join(tests, ", "))
			tests = nil
		}
	}
}

func observationText(o client.Observation, now time.Time) string {
	name := strings.TrimSpace(string(o.Test) + " " + o.Check)
	if o.Card > 0 {
		name += fmt.Sprintf(" (card %d)", o.Card)
	}
	if o.VLAN > 0 {
		name += fmt.Sprintf(" (VLAN %d)", o.VLAN)
	}
	switch {
	case o.Passed.IsZero():
		return name + " " + string(o.Result)
	case o.Result == client.Passed:
		return name + " " + ago(o.Passed, now)
	}
	return fmt.Sprintf("%s %s (passed %s)", name, o.Result, ago(o.Passed, now))
}

func acceptCommand() *cobra.Command {
	c := asking("accept NAME", "Accept that an answer about a VM stays unknown", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			accepted, err := a.client().AcceptUnknown(ctx, list[0])
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), accepted, func(w io.Writer) {
				for _, answer := range accepted {
					fmt.Fprintf(w, "Accepted: %s.\n", answer.Detail)
				}
			})
		})
	c.Long = c.Short + ".\n\nThis mutes the doubts that tandem ft status shows, as tandem mute does, until they end. They no longer\n" +
		"keep the VM from being protected. Any other condition is reported as usual. If the guest has changed\nits address, the new one counts from now on."
	c.Example = "  tandem ft accept web"
	return c
}

// answerTime is how long the tests may take to reach a healthy guest after a move.
const answerTime = 5 * time.Second

// awaitAnswer returns a VM that has just moved once its guest answers again, or warns that it does not.
func awaitAnswer(ctx context.Context, stderr io.Writer, daemon *client.Client, v client.VMInfo) client.VMInfo {
	end := time.Now().Add(answerTime)
	for v.GuestAnswers.Verdict != client.Yes && ctx.Err() == nil {
		if time.Now().After(end) {
			fmt.Fprintf(stderr, "warning: %s has not been reached on its new host yet, and goes back if it is cut off there: watch tandem ft status %[1]s\n", v.Name)
			break
		}
		if now, err := daemon.VM(ctx, v.Name); err == nil {
			v = now
		}
		time.Sleep(pollEvery)
	}
	return v
}

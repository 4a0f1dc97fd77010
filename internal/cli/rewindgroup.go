// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
)

// maxNamed is how many VMs a command takes that works on several.
const maxNamed = 500

// runGroup shows the plan for several VMs, and carries it out.
func (r *rewindFlags) runGroup(ctx context.Context, c *cobra.Command, a *asks, q client.GroupRequest, vms []string) error {
	q, err := r.describeGroup(c, q, vms)
	if err != nil {
		return err
	}
	plan, err := a.client().PlanGroup(ctx, q)
	if err != nil {
		return err
	}
	return r.runPlan(ctx, c, a, q, plan)
}

// describeGroup adds the VMs and the flags to a request.
func (r *rewindFlags) describeGroup(c *cobra.Command, q client.GroupRequest, vms []string) (client.GroupRequest, error) {
	for _, flag := range []string{"as", "disk", "ft", "other-disks"} {
		if c.Flags().Changed(flag) {
			return q, usageError{fmt.Errorf("--%s is for one VM without --dry-run: leave it out; tandem archive open tries several VMs together", flag)}
		}
	}
	q.Archive, q.Time, q.AsOf = r.Archive, r.Time, r.AsOf
	q.Yes, q.Boot, q.Start, q.DiscardPresent, q.RewriteDisks = r.Yes, r.Boot, r.Start, r.DiscardPresent, r.RewriteDisks
	for _, vm := range vms {
		q.VMs = append(q.VMs, client.GroupMember{Name: vm})
	}
	for _, text := range r.Networks {
		m, network, err := memberOf(&q, "network", text)
		if err != nil {
			return q, err
		}
		m.Networks = append(m.Networks, network)
	}
	err := r.to.setBranches(&q)
	return q, err
}

// setBranches gives the VMs of a request the branches that --branch names.
func (f *momentFlags) setBranches(q *client.GroupRequest) error {
	for text := range strings.FieldsFuncSeq(f.branch, func(r rune) bool { return r == ',' || r == ' ' }) {
		m, branch, err := memberOf(q, "branch", text)
		if err != nil {
			return err
		}
		m.Branch = strings.ToLower(branch)
	}
	return nil
}

// memberOf reads a flag's VM=VALUE. The name may be left out if the request has only one VM.
func memberOf(q *client.GroupRequest, flag, text string) (m *client.GroupMember, value string, _ error) {
	name, value, found := strings.Cut(text, "=")
	found = found && !strings.ContainsAny(name, ":,") // a network has options with their own equals signs
	switch at := slices.IndexFunc(q.VMs, func(m client.GroupMember) bool { return m.Name == name }); {
	case found && at >= 0:
		return &q.VMs[at], value, nil
	case found && q.All:
		q.VMs = append(q.VMs, client.GroupMember{Name: name})
		return &q.VMs[len(q.VMs)-1], value, nil
	case !found && !q.All && len(q.VMs) == 1:
		return &q.VMs[0], text, nil
	}
	return nil, "", usageError{fmt.Errorf("--%s %.80s: begin it with one of the VMs, as in --%[1]s VM=%[3]s", flag, text, strings.ToUpper(flag))}
}

func (r *rewindFlags) runPlan(ctx context.Context, c *cobra.Command, a *asks, q client.GroupRequest, plan client.GroupPlan) error {
	if a.format == "text" || r.dry {
		if err := a.print(c.OutOrStdout(), plan, func(w io.Writer) { printGroupPlan(w, plan) }); err != nil {
			return err
		}
	}
	for _, text := range plan.Warnings {
		printWarning(c, text)
	}
	lost := plan.Conflicts
	if r.dry || q.Yes {
		for _, text := range lost {
			printWarning(c, text)
		}
	}
	if r.dry {
		return refusalIn(plan)
	}
	if !q.Restore {
		lost = append([]string{"the VMs would be stopped, and everything that they have done since then would be taken back"}, lost...)
	}
	if len(lost) > 0 {
		if err := (&gate{yes: q.Yes}).accept(ctx, c, lost...); err != nil {
			return err
		}
		q.Yes = true
	}
	return r.awaitGroup(ctx, c, a, q)
}

func (r *rewindFlags) awaitGroup(ctx context.Context, c *cobra.Command, a *asks, q client.GroupRequest) error {
	var plan client.GroupPlan
	task := a.waiter(c.ErrOrStderr())
	if err := task.ask(ctx, func(ctx context.Context) (err error) { plan, err = a.client().RewindGroup(ctx, q); return err }); err != nil {
		return err
	}
	toStart := len(startedBy(plan))
	if hasTask := plan.Task != "" || plan.VMs == nil; hasTask { // without an answer, the task has the ID that was asked for
		task.id, plan = cmp.Or(plan.Task, task.id), client.GroupPlan{}
		if err := task.waitUnless(ctx, r.leave, &plan); err != nil || r.leave {
			return err
		}
	}
	started := startedBy(plan)
	if err := awaitAllRunning(ctx, c.ErrOrStderr(), a.client(), started); err != nil {
		return err
	}
	if err := a.print(c.OutOrStdout(), plan, func(w io.Writer) { printOutcome(w, plan) }); err != nil {
		return err
	}
	if len(started) < toStart {
		return errors.New("some VMs were left off: remove the cause that the warnings name, and repeat the command")
	}
	return refusalIn(plan)
}

func startedBy(plan client.GroupPlan) (started []client.VMInfo) {
	for _, v := range plan.VMs {
		if v.Start {
			started = append(started, client.VMInfo{VM: client.VM{Name: v.Name, Spec: client.Spec{PlainSettings: client.PlainSettings{StartOrder: v.StartOrder}}}})
		}
	}
	return started
}

func refusalIn(plan client.GroupPlan) error {
	if slices.ContainsFunc(plan.VMs, func(v client.PlannedVM) bool { return v.Action == client.PlanRefuse }) {
		return errors.New("some VMs cannot be restored: do what the plan says about them, and repeat the command")
	}
	return nil
}

func printGroupPlan(w io.Writer, plan client.GroupPlan) {
	fmt.Fprintln(w, "VM\tACTION\tMOMENT\tHOST\tSTARTS\tNETWORK\tTALKS TO\t")
	var notes []string
	for _, v := range plan.VMs {
		moment, starts := "-", "no"
		if !v.Moment.Time.IsZero() {
			moment = exactTime(v.Moment.Time)
		}
		if v.Start {
			starts = fmt.Sprint("in order ", v.StartOrder)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", v.Name, v.Action, moment, cmp.Or(v.Host, "-"), starts, cmp.Or(strings.Join(v.Networks, " "), "-"), cmp.Or(strings.Join(v.Partners, ","), "-"))
		if v.Why != "" {
			notes = append(notes, v.Name+": "+v.Why)
		}
	}
	for _, item := range plan.Secrets {
		notes = append(notes, fmt.Sprintf("the %s %s comes back too", item.Kind, item.Name))
	}
	if plan.Task != "" {
		notes = append(notes, "the task "+plan.Task+" is already doing this")
	}
	for _, note := range notes {
		fmt.Fprintln(w, note)
	}
}

func printOutcome(w io.Writer, plan client.GroupPlan) {
	for _, v := range plan.VMs {
		switch {
		case v.Moment.Time.IsZero():
		case v.Start:
			fmt.Fprintf(w, "%s runs, as it was at %s\n", v.Name, exactTime(v.Moment.Time))
		default:
			fmt.Fprintf(w, "%s is as it was at %s; to start it: tandem start %[1]s\n", v.Name, exactTime(v.Moment.Time))
		}
	}
}

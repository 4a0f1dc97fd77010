// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cli/bisect"
	"tandem/internal/host/isolated"
)

// bisectFlags are those of tandem archive bisect.
type bisectFlags struct {
	good, bad readFlags
	check     bisect.Check
}

func bisectCommand() *cobra.Command {
	var b bisectFlags
	c := asking("bisect NAME --good TIME --check COMMAND", "Find the second at which a check begins to fail", 1, 1, "the name of a VM", b.run)
	c.Long = "Copies of the VM continue from moments between --good and --bad, cut off from every network, and the check examines each.\n" +
		"With --port it runs on this machine, where $HOST and $PORT lead to that port. Otherwise the guest agent runs it in the guest.\n\n" +
		"Its exit status is 0 for a good moment, 1 to 124 for a bad one, and 125 if it can't tell. Any other status ends the search."
	c.Example = "  tandem archive bisect db --good 08:00 --port 5432 --check 'psql -h $HOST -p $PORT -c \"select from orders limit 1\"'\n" +
		"  tandem archive bisect web --good '2h ago' --bad 14:30 --check 'test -s /srv/index.html'"
	b.good.add(c, "good", "a moment at which the check passes")
	b.bad.addTime(c, "bad", "a later moment at which it fails; default: the latest")
	f := c.Flags()
	f.StringVar(&b.check.Command, "check", "", "shell command that tells a good moment from a bad one")
	f.Uint16Var(&b.check.Port, "port", 0, "TCP port of the guest to forward to the check")
	f.TextVar(&b.check.Address, "address", netip.Addr{}, "with --port: the guest's IPv4 `address`; default: the one that it was seen to use")
	f.TextVar(&b.check.From, "source", netip.Addr{}, "with --port: the IPv4 `address` from which the check seems to connect; default: one next to the guest's")
	f.DurationVar(&b.check.Wait, "wait", time.Minute, "how long to wait for the port or the agent of a guest that is booting")
	f.DurationVar(&b.check.Timeout, "timeout", 5*time.Minute, "how much longer the check may take before its moment is skipped")
	return c
}

func (b *bisectFlags) run(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
	good, err := b.good.required()
	bad, second := b.bad.moment()
	switch err = cmp.Or(err, second); {
	case err != nil:
		return err
	case strings.TrimSpace(b.check.Command) == "":
		return usageError{errors.New("--check is missing: give a command that fails after the damage")}
	case b.check.Address.Is6() || b.check.From.Is6():
		return usageError{errors.New("a copy is reached by IPv4 only: give such an address")}
	case b.check.Wait < 0 || b.check.Timeout <= 0:
		return usageError{errors.New("--wait and --timeout must be durations such as 30s")}
	}
	r, err := b.good.reader(c, a)
	if err != nil {
		return err
	}
	t, err := r.TimelineIn(ctx, list[0], good, false)
	if err != nil {
		return err
	}
	history := slices.DeleteFunc(t.Stretches, func(s client.Stretch) bool { return good.Branch != "" && s.Branch != good.Branch })
	if len(history) == 0 {
		return fmt.Errorf("the archive %s has no such history of %s: see tandem archive history", t.Archive, t.VM)
	}
	if bad.Time.IsZero() {
		bad.Time = slices.MaxFunc(history, func(x, y client.Stretch) int { return x.Until.Compare(y.Until) }).Until
	}
	if good.Time.IsZero() || !good.Time.Before(bad.Time) {
		return usageError{fmt.Errorf("--good must be earlier than the bad moment, %s", exactTime(bad.Time))}
	}
	conn, err := r.SearchArchive(c.Context(), list[0], good)
	if err != nil {
		return err
	}
	result, err := b.search(c, conn, history, good.Time, bad.Time)
	if err != nil && len(result.Steps) > 2 {
		return fmt.Errorf("%w; to continue, use --good '%s' --bad '%s'", err, exactTime(result.Good), exactTime(result.Bad))
	} else if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), result, func(w io.Writer) { printBisection(w, list[0], result) })
}

func (b *bisectFlags) search(c *cobra.Command, conn net.Conn, history []client.Stretch, good, bad time.Time) (bisect.Result, error) {
	ctx := c.Context()
	defer conn.Close()
	if !b.good.isDirect() { // otherwise the search ends with ctx, and then removes its files
		defer context.AfterFunc(ctx, func() { conn.Close() })()
	}
	copies, err := isolated.BeginSearch(conn)
	if err != nil {
		return bisect.Result{}, err
	}
	defer copies.End()
	return bisect.Search(bisect.History{Stretches: history, Quick: copies.Quick}, good, bad, func(t time.Time) (s bisect.Step, err error) {
		guest, err := copies.Copy(t)
		if s.Time = t; err == nil {
			s.Verdict, s.Detail, err = b.check.Run(ctx, guest)
		}
		if err = cmp.Or(ctx.Err(), err); err == nil {
			fmt.Fprintf(c.ErrOrStderr(), "%s: %s\n", exactTime(t), client.Joined(string(s.Verdict), s.Detail))
		}
		return s, err
	})
}

func printBisection(w io.Writer, vm string, r bisect.Result) {
	fmt.Fprintf(w, "The check passed at %s and failed at %s.\n", exactTime(r.Good), exactTime(r.Bad))
	if r.Bad.Sub(r.Good) > time.Second {
		fmt.Fprintln(w, "Between those, the archive has a gap or the check could not tell.")
	}
	fmt.Fprintf(w, "To go back: tandem rewind %s --to '%s'\n", vm, exactTime(r.Good))
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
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
	c.Example = "  tandem archive bisect db --good 08:00 --port 5432 \\\n" +
		"      --check 'pg_isready -q -h $HOST -p $PORT || exit 125; psql -h $HOST -p $PORT -c \"select from orders limit 1\"'\n" +
		"  tandem archive bisect web --good '2h ago' --bad 14:30 --check 'test -s /srv/index.html'"
	b.good.add(c, "good", "a moment at which the check passes")
	b.bad.addTime(c, "bad", "a later moment at which it fails; default: the latest at which the guest ran")
	f := c.Flags()
	f.StringVar(&b.check.Command, "check", "", "shell command that tells a good moment from a bad one")
	f.Uint16Var(&b.check.Port, "port", 0, "TCP port of the guest to forward to the check")
	addReachFlags(c, &b.check.Reach)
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
		return errIPv6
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
	latest := bad.Time.IsZero()
	if latest {
		bad.Time = slices.MaxFunc(history, func(x, y client.Stretch) int { return x.Until.Compare(y.Until) }).Until
	}
	if good.Time.IsZero() || !good.Time.Before(bad.Time) {
		return usageError{fmt.Errorf("--good must be earlier than the bad moment, %s", exactTime(bad.Time))}
	}
	var result bisect.Result
	err = b.good.search(c, r, list[0], good, func(copies *isolated.Search) (err error) {
		result, err = b.search(c, copies, history, bisect.Query{Good: good.Time, Bad: bad.Time, Latest: latest})
		return err
	})
	if err != nil && len(result.Steps) > 2 {
		return fmt.Errorf("%w; to continue, use --good '%s' --bad '%s'", err, exactTime(result.Good), exactTime(result.Bad))
	} else if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), result, func(w io.Writer) { b.print(c, w, list[0], result) })
}

// search calls use while copies of moments from one on can be run.
func (f *readFlags) search(c *cobra.Command, r archiveReader, vm string, first client.Moment, use func(*isolated.Search) error) error {
	conn, err := r.SearchArchive(c.Context(), vm, first)
	if err != nil {
		return err
	}
	return f.over(c, conn, use)
}

// over calls use once the other end of a connection is ready to run copies.
func (f *readFlags) over(c *cobra.Command, conn net.Conn, use func(*isolated.Search) error) error {
	defer conn.Close()
	if !f.isDirect() { // otherwise the search ends with the context, and then removes its files
		defer context.AfterFunc(c.Context(), func() { conn.Close() })()
	}
	copies, err := isolated.BeginSearch(conn)
	if err != nil {
		return err
	}
	defer copies.End()
	return use(copies)
}

func (b *bisectFlags) search(c *cobra.Command, copies *isolated.Search, history []client.Stretch, q bisect.Query) (bisect.Result, error) {
	ctx := c.Context()
	return bisect.Search(bisect.History{Stretches: history, Quick: copies.Quick}, q, func(t time.Time) (s bisect.Step, err error) {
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

func (b *bisectFlags) print(c *cobra.Command, w io.Writer, vm string, r bisect.Result) {
	fmt.Fprintf(w, "The check passed at %s and failed at %s.\n", exactTime(r.Good), exactTime(r.Bad))
	if r.Bad.Sub(r.Good) > time.Second {
		fmt.Fprintln(w, "Between those, the archive has a gap or the check could not tell.")
	}
	if !b.good.isDirect() {
		fmt.Fprintf(w, "To go back: tandem rewind %s --to '%s'%s\n", vm, exactTime(r.Good), typedFlags(c, "archive", "branch", "as-of"))
	}
	fmt.Fprintf(w, "To get data out: tandem archive open %s --at '%s'%s\n", vm, exactTime(r.Good),
		typedFlags(c, "port", "address", "source", "archive", "key-file", "branch", "as-of"))
}

// typedFlags repeats those of some flags that were given.
func typedFlags(c *cobra.Command, names ...string) (text string) {
	for _, name := range names {
		if f := c.Flags().Lookup(name); f.Changed {
			value := f.Value.String()
			if strings.ContainsAny(value, " ?&'\"$;") {
				value = "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
			}
			text += fmt.Sprintf(" --%s %s", name, value)
		}
	}
	return text
}

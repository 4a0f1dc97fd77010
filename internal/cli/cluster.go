// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/image"
)

// asks are the flags of commands that ask the local daemon.
type asks struct {
	run string
	output
}

func (a *asks) add(c *cobra.Command) {
	a.addRun(c)
	a.output.add(c)
}

func (a *asks) addRun(c *cobra.Command) {
	c.Flags().StringVar(&a.run, "run", defaultRun(), "runtime directory of the daemon; TANDEM_RUN sets the default")
}

func defaultRun() string { return cmp.Or(os.Getenv("TANDEM_RUN"), runFolder) }

func (a *asks) client() *client.Client { return client.NewClient(a.run) }

// asking makes a command that asks the daemon.
func asking(use, short string, min, max int, what string, run func(context.Context, *cobra.Command, *asks, []string) error) *cobra.Command {
	a := &asks{}
	c := &cobra.Command{Use: use, Short: short, Args: args(min, max, what),
		RunE: func(c *cobra.Command, list []string) error {
			if err := a.check(); err != nil {
				return err
			}
			if min > 0 && list[0] == "" { // as from a variable that the shell does not have
				return fmt.Errorf("the first argument is empty: give %s", what)
			}
			return a.explain(c.Context(), run(c.Context(), c, a, list))
		}}
	a.add(c)
	return c
}

// lookups are the names that the daemon may miss, as it says so, and where they are.
var lookups = []struct {
	prefix, list string
	names        func(context.Context, *client.Client) []string
}{
	{"there is no VM ", "tandem list", vmNames},
	{"there is no node ", "tandem nodes", nodeNames},
}

// explain adds to a name that the cluster doesn't know which was perhaps meant.
func (a *asks) explain(ctx context.Context, err error) error {
	if !client.Missing(err) {
		return err
	}
	for _, l := range lookups {
		name, ok := strings.CutPrefix(err.Error(), l.prefix)
		if !ok {
			continue
		}
		if known := l.names(ctx, a.client()); len(known) == 0 {
			return fmt.Errorf("%w, and there are no others", err)
		} else if near := image.Nearest(name, known); near != "" {
			return fmt.Errorf("%w: did you mean %s?", err, near)
		}
		return fmt.Errorf("%w: %s shows the names", err, l.list)
	}
	return err
}

// pollEvery is how often a command that waits asks the daemon.
const pollEvery = 100 * time.Millisecond

func clusterCommand() *cobra.Command {
	return group(&cobra.Command{Use: "cluster", Short: "Create and manage a cluster of hosts"},
		clusterInit(), clusterJoin(), tokenCommand(), certificatesCommand(), clusterEvacuate(),
		clusterRecover(), clusterBackup(), clusterRestore(), clusterEvents(),
		clusterSet(), clusterDead(), clusterRemove(), clusterLeave(), clusterRebalance(), clusterShutdown(), clusterStart(), clusterPrepareReboot(),
		asking("confirm", "Accept an etcd database that was wiped or restored from a backup", 0, 0, "no arguments",
			func(ctx context.Context, _ *cobra.Command, a *asks, _ []string) error {
				return a.client().Confirm(ctx)
			}))
}

func tellToken(w io.Writer, a *asks, token string, err error) error {
	if err != nil {
		return err
	}
	return a.print(w, map[string]string{"token": token}, func(w io.Writer) { fmt.Fprintln(w, token) })
}

func clusterInit() *cobra.Command {
	var q client.InitRequest
	var urls string
	c := asking("init", "Create a cluster with this host as its first member, and print a join token", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			if q.Address == "" {
				return usageError{errors.New("--address is missing: give an IP address of this host that the other hosts can reach")}
			}
			if urls != "" {
				q.Etcd = strings.Split(urls, ",")
			}
			if err := a.startMemberService(ctx, c.ErrOrStderr(), false); err != nil {
				return err
			}
			token, err := a.client().Init(ctx, q)
			return tellToken(c.OutOrStdout(), a, token, err)
		})
	f := c.Flags()
	addMember(f, &q.Name, &q.Address, &q.Port, &q.Domain, &q.Labels)
	f.StringVar(&urls, "etcd", "", "comma-separated https:// addresses of an external etcd; default: use the embedded etcd")
	f.StringVar(&q.EtcdCA, "etcd-ca", "", "CA certificate of the external etcd")
	f.StringVar(&q.EtcdCert, "etcd-cert", "", "client certificate for the external etcd, if it requires one")
	f.StringVar(&q.EtcdKey, "etcd-key", "", "private key for --etcd-cert")
	return c
}

func clusterJoin() *cobra.Command {
	var q client.JoinRequest
	c := asking("join", "Join this host to a cluster", 0, 1, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			if q.Address == "" {
				return usageError{errors.New("--address is missing: give an IP address of this host that the other hosts can reach")}
			}
			if q.Token, err = joinToken(c, append(list, fromInput)[0]); err != nil {
				return err
			}
			if err := a.startMemberService(ctx, c.ErrOrStderr(), q.Witness); err != nil {
				return err
			}
			return a.client().Join(ctx, q)
		})
	c.Long = "The command asks for the token that tandem cluster init or tandem cluster token has printed, or reads it from\n" +
		"standard input. It also takes the token as an argument, but other users can read that in the list of processes."
	c.Flags().BoolVar(&q.Witness, "witness", false, "join as a witness, which counts toward the quorum but runs no VMs")
	addMember(c.Flags(), &q.Name, &q.Address, &q.Port, &q.Domain, &q.Labels)
	return c
}

// joinToken returns the token that was given, or asks for it.
func joinToken(c *cobra.Command, given string) (string, error) {
	token, err := secretOf(c, given, "Join token")
	if c.Context().Err() == nil && (err != nil || token == "") {
		err = usageError{errors.New("the join token is missing: run tandem cluster token on a host of the cluster, and give its one line on standard input")}
	}
	return strings.TrimSpace(token), err
}

func clusterEvacuate() *cobra.Command {
	var force, dry, leave bool
	var wait time.Duration
	c := asking("evacuate NODE", "Move all primaries and backups off a host, without losing protection", 1, 1, "the name of a node",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			gaps, _ := a.client().EvacuationGaps(ctx, list[0], force) // the request itself reports an error
			warnOfGaps(c.ErrOrStderr(), gaps)
			if dry {
				return wouldMove(ctx, c.OutOrStdout(), a, list[0], force)
			}
			how := "evacuate"
			if force {
				how = "force"
			}
			if err := a.client().ChangeNode(ctx, list[0], client.NodeChange{Evacuation: &how}); err != nil {
				return err
			}
			var late error
			if !leave && (wait > 0 || !c.Flags().Changed("wait")) {
				stuckAfter := stuckTime
				if forced, _ := a.client().EvacuationGaps(ctx, list[0], true); !force && len(forced) > 0 { // no host is free for those VMs
					stuckAfter = 2 * noteTime
				}
				if late = awaitEvacuation(ctx, c.ErrOrStderr(), a.client(), list[0], stuckAfter, wait); ctx.Err() != nil {
					return fmt.Errorf("interrupted, but the evacuation continues: 'tandem cluster restore %s' cancels it", list[0])
				}
			}
			return errors.Join(tellEvacuation(ctx, c.OutOrStdout(), a, list[0], force), late)
		})
	c.Long = "Running VMs move with their disks. The replicated disks of stopped VMs and templates, detached disks\n" +
		"and snapshots are copied to other hosts. The command returns when all that is done, and says what\n" +
		"cannot be moved. It fails if the evacuation makes no progress, which does not cancel it."
	c.Flags().BoolVar(&force, "force", false, "proceed even if VMs lose their protection")
	c.Flags().BoolVar(&dry, "dry-run", false, "only list the copies that would move")
	c.Flags().DurationVar(&wait, "wait", 0, "wait up to this long, with or without progress")
	c.Flags().BoolVar(&leave, "no-wait", false, noWaitHelp)
	return c
}

func clusterRestore() *cobra.Command {
	c := asking("restore NODE", "Let a host that was evacuated run copies of VMs again", 1, 1, "the name of a node",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().ChangeNode(ctx, list[0], client.NodeChange{Evacuation: new(""), Cordoned: new(false)})
		})
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if none, is := errors.AsType[*pflag.NotExistError](err); is && none.GetSpecifiedName() == "from" {
			return usageError{errors.New("this command has no --from: restore a cluster backup with tandem cluster recover --from FILE")}
		}
		return flagError(c, err)
	})
	return c
}

// copied is a copy on a host.
type copied struct {
	VM     string `json:"vm"`
	Role   string `json:"role"`
	Name   string `json:"name,omitempty"`   // of a disk or snapshot; Role is then its kind
	Detail string `json:"detail,omitempty"` // what becomes of it
}

// copiesOn finds the replicas and routed addresses on a host, and the data that only this host has.
func copiesOn(ctx context.Context, daemon *client.Client, host string) (list, data []copied, err error) {
	vms, err := daemon.VMs(ctx)
	if err != nil {
		return nil, nil, err
	}
	list = []copied{}
	for _, v := range vms {
		if v.Primary != nil && v.Primary.Node == host && v.Primary.State != cluster.PoweredOff.String() && (v.Power || v.Primary.State != cluster.Dead.String()) {
			list = append(list, copied{VM: v.Name, Role: "primary", Detail: v.Detail})
		}
		if slices.ContainsFunc(v.Backups(), func(c *client.CopyInfo) bool { return c.Node == host && c.State != cluster.PoweredOff.String() }) {
			list = append(list, copied{VM: v.Name, Role: "backup", Detail: v.Detail})
		}
	}
	if data, err = dataOn(ctx, daemon, host, list); err != nil {
		return nil, nil, err
	}
	addresses, err := addressesOn(ctx, daemon, host, list)
	return append(list, addresses...), data, err
}

// addressesOn lists the routed addresses that may arrive through a host, of the VMs that have no replica there.
func addressesOn(ctx context.Context, daemon *client.Client, host string, replicas []copied) (list []copied, _ error) {
	nodes, err := daemon.Nodes(ctx)
	for _, h := range nodes {
		for _, a := range h.Entrances {
			if h.Name == host && !slices.ContainsFunc(replicas, func(r copied) bool { return r.VM == a.VM }) {
				list = append(list, copied{VM: a.VM, Role: addressRole, Name: a.Address.String(), Detail: a.Address.String() + " may still arrive through " + host + ", which must stay on"})
			}
		}
	}
	return list, err
}

const addressRole = "address"

func isReplica(c copied) bool { return c.Role != addressRole }

const copyStays = "A copy stays until another host is suitable for it; --force moves it even if its VM loses its protection."

// tellEvacuation says which copies are on their way, and which have nowhere to go.
func tellEvacuation(ctx context.Context, w io.Writer, a *asks, host string, forced bool) error {
	list, data, err := copiesOn(ctx, a.client(), host)
	if err != nil {
		return fmt.Errorf("%s is being evacuated, but the progress could not be read: %w", host, err)
	}
	return a.print(w, append(list, data...), func(w io.Writer) {
		for _, c := range list {
			fmt.Fprintf(w, "%s of %s\t%s\n", c.Role, c.VM, cmp.Or(c.Detail, "waiting for its turn"))
		}
		tellData(w, data, "is being copied to another host")
		if len(data) > 0 {
			fmt.Fprintf(w, "Run this command again to see what is still only on %s; tandem events VM shows why a copy fails.\n", host)
		}
		switch {
		case len(list)+len(data) == 0:
			fmt.Fprintf(w, "no copy runs on %s now, and it will get no new ones\n", host)
		case !forced && slices.ContainsFunc(list, isReplica):
			fmt.Fprintln(w, copyStays)
		}
	})
}

// wouldMove lists the copies on a host.
func wouldMove(ctx context.Context, w io.Writer, a *asks, host string, forced bool) error {
	daemon := a.client()
	if known := nodeNames(ctx, daemon); !slices.Contains(known, host) {
		return api.Failf(http.StatusNotFound, "there is no node %s", host)
	}
	list, data, err := copiesOn(ctx, daemon, host)
	if err != nil {
		return err
	}
	for i := range list {
		list[i].Detail = "" // of now, not of then
	}
	return a.print(w, append(list, data...), func(w io.Writer) {
		for _, c := range list {
			fmt.Fprintf(w, "would move %s\tof %s\n", c.Role, c.VM)
		}
		tellData(w, data, "would be copied to another host")
		switch {
		case len(list)+len(data) == 0:
			fmt.Fprintf(w, "there is nothing on %s to move\n", host)
		case !forced && slices.ContainsFunc(list, isReplica):
			fmt.Fprintln(w, copyStays)
		}
	})
}

// size prints bytes for people.
func size(n int64) string {
	if n >= 10<<30 {
		return fmt.Sprintf("%dG", n>>30)
	}
	return fmt.Sprintf("%dM", n>>20)
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/atomicfile"
	"tandem/internal/base/textfile"
	"tandem/internal/host"
)

func clusterBackup() *cobra.Command {
	var keyFile string
	c := asking("backup FILE", "Save the definitions of the cluster's VMs to a file", 1, 1, "a file, or - for standard output",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			b, err := takeBackup(ctx, a.client(), list[0], keyFile, c.ErrOrStderr())
			if err != nil {
				return err
			}
			text, err := json.MarshalIndent(b, "", "  ")
			if err != nil {
				return err
			}
			text = append(text, '\n')
			if list[0] == "-" {
				_, err := c.OutOrStdout().Write(text)
				return err
			}
			if err := backupOutput.mayReplace(list[0]); err != nil {
				return err
			}
			if err := atomicfile.Write(list[0], 0o600, text); err != nil {
				return fmt.Errorf("backup %s: %w; name a file that can be written", list[0], host.Why(err))
			}
			return a.print(c.OutOrStdout(), map[string]int{"vms": len(b.VMs), "tokens": len(b.Tokens)}, func(w io.Writer) {
				fmt.Fprintf(w, "VMs: %d, API tokens: %d, saved in %s\n", len(b.VMs), len(b.Tokens), list[0])
			})
		})
	c.Long = "The file contains each VM's definition, placement rules, FT setting, schedules and record of\n" +
		"outages, and the hashes of the API tokens. It contains no disks or snapshots. 'tandem cluster\n" +
		"recover --from FILE' recreates the VMs in another cluster, with the disks that they had.\n\n" +
		"With --key-file it also contains the archives' keys, fence devices, address agents, notification\n" +
		"targets and secrets of checks, encrypted with that key. Keep a copy of the key outside the cluster."
	c.Flags().StringVar(&keyFile, "key-file", "", "include the secrets, encrypted with the key in this file, which is created if it does not exist")
	return c
}

// restored is what came of one thing of a backup.
type restored struct {
	Kind  string `json:"kind"` // vm, outages, schedule, verification, token, or a client.SecretKind
	Name  string `json:"name"`
	Kept  bool   `json:"kept,omitempty"` // it was there already
	Error string `json:"error,omitempty"`

	Missing string `json:"missing,omitempty"` // how to add what the backup can't bring back
	Revoked bool   `json:"revoked,omitempty"` // this cluster has revoked the token
}

// recovery holds the flags with which a cluster backup is restored.
type recovery struct {
	from, keyFile string
	start, force  bool
	leave         bool
}

func clusterRecover() *cobra.Command {
	var r recovery
	c := asking("recover", "Recreate the VMs of a lost cluster from a cluster backup", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			if r.from == "" {
				return usageError{errors.New("give the file of tandem cluster backup with --from")}
			}
			return restore(ctx, c.OutOrStdout(), c.ErrOrStderr(), a, r)
		})
	c.Long = "Recreates the VMs of a cluster whose hosts were lost. Run it in a new cluster that can\n" +
		"reach the old disks; hosts join that cluster in the usual way. A VM that already exists only gets\n" +
		"the schedules and outages that it lacks, and one whose disk the old cluster still uses is refused.\n" +
		"A token that this cluster has revoked stays revoked. One that only the lost cluster revoked, after the\n" +
		"backup, comes back: revoke it again.\n\n" +
		"A store notices within 10 seconds that a host is lost. With --force the store disconnects the old\n" +
		"cluster's VMs immediately: a VM that is still running loses its disks, as in a power cut."
	flags := c.Flags()
	flags.BoolVar(&r.force, "force", false, "take the VMs and their disks even from an old cluster that is still running")
	flags.StringVar(&r.from, "from", "", "file written by tandem cluster backup")
	flags.BoolVar(&r.start, "start", false, "start the VMs that were set to run")
	flags.BoolVar(&r.leave, "no-wait", false, "with --start: do not wait until the VMs run")
	flags.StringVar(&r.keyFile, "key-file", "", "key that the backup was made with, to restore its secrets too")
	return c
}

// maxBackupFile is four times the largest answer of a daemon, which leaves room for the indentation.
const maxBackupFile = 256 << 20

func restore(ctx context.Context, w, warnings io.Writer, a *asks, how recovery) error {
	path := how.from
	text, err := textfile.Read(path, maxBackupFile)
	if err != nil {
		return fmt.Errorf("--from %s: %w; give a file that tandem cluster backup wrote", path, host.Why(err))
	}
	var b client.Backup
	switch err := textfile.JSON(text, &b); {
	case b.Version > client.BackupVersion:
		return fmt.Errorf("--from %s: a newer tandem wrote this file: restore it with that version", path)
	case err != nil:
		return fmt.Errorf("--from %s: %w; this is not a valid cluster backup: correct it, or give a file that tandem cluster backup wrote", path, err)
	case b.Version == 0:
		return fmt.Errorf("--from %s: this is not a cluster backup; tandem cluster backup writes one", path)
	}
	secrets, err := openSecrets(b, how.keyFile)
	if err != nil {
		return err
	}
	daemon, list := a.client(), []restored{}
	there, err := daemon.VMs(ctx)
	if err != nil {
		return err
	}
	if err := succeed(ctx, warnings, daemon, b, how.force); err != nil {
		return err
	}
	note := func(kind, name string, err error) {
		r := restored{Kind: kind, Name: name}
		if err != nil {
			r.Error = err.Error()
		}
		list = append(list, r)
	}
	var started []client.VMInfo
	for _, v := range b.VMs {
		if at := slices.IndexFunc(there, func(o client.VMInfo) bool { return o.Name == v.Name }); at >= 0 {
			list = append(list, restored{Kind: "vm", Name: v.Name, Kept: true})
			restoreBeside(ctx, daemon, b, there[at], note)
			continue
		}
		q := client.RestoreRequest{Cluster: b.Cluster, Epoch: b.Epochs[v.Name], Start: how.start, Force: how.force, VM: &v, Template: slices.Contains(b.Templates, v.Name), Copies: b.Copies[v.Name], Variables: b.Variables[v.Name]}
		if r, has := b.Schedules[v.Name]; has {
			q.Schedule = &r
		}
		note("vm", v.Name, daemon.Restore(ctx, q))
		if now, err := daemon.VM(ctx, v.Name); err == nil {
			restoreBeside(ctx, daemon, b, now, note)
			if now.Power && !how.leave {
				started = append(started, client.VMInfo{VM: now.VM, Epoch: q.Epoch})
			}
		}
	}
	tokens, _ := daemon.Tokens(ctx) // Without the list, each token is restored.
	for _, t := range b.Tokens {
		if slices.ContainsFunc(tokens, func(o client.Token) bool { return o.ID == t.ID }) {
			list = append(list, restored{Kind: "token", Name: t.Name, Kept: true})
			continue
		}
		if err := daemon.Restore(ctx, client.RestoreRequest{Cluster: b.Cluster, Token: &t}); client.TokenRevoked.Is(err) {
			list = append(list, restored{Kind: "token", Name: t.Name, Revoked: true})
		} else {
			note("token", t.Name, err)
		}
	}
	if err := printRestored(w, a, append(list, restoreSecrets(ctx, daemon, b, secrets)...)); err != nil {
		return err
	}
	return awaitAllRunning(ctx, warnings, daemon, started)
}

// succeed tells the cluster which one it replaces, and warns about the machines of that one.
func succeed(ctx context.Context, w io.Writer, daemon *client.Client, b client.Backup, force bool) error {
	if info, err := daemon.Info(ctx); err != nil || info.Cluster == b.Cluster || b.Cluster == "" {
		return err
	}
	if len(b.Origins) == 0 { // a release before 0.10 has made it
		b.Origins = []client.Origin{{Cluster: b.Cluster}}
	}
	old, err := daemon.Succeed(ctx, client.SucceedRequest{Origins: b.Origins, Force: force})
	if err != nil {
		return err
	}
	if len(old.Rejoin) > 0 {
		fmt.Fprintf(w, "warning: keep %s off unless it can reach this host, or the VMs may run twice. It then joins this cluster by itself, and newer disks there are set aside.\n",
			strings.Join(old.Rejoin, " and "))
	}
	if len(old.Strangers) > 0 || len(b.Origins[0].Machines) == 0 && len(old.Rejoin) == 0 {
		fmt.Fprintf(w, "warning: keep %s off, or the VMs may run twice. To use such a server again, boot it without its network, run 'tandem cluster leave --yes' there, and join it to this cluster.\n",
			cmp.Or(strings.Join(old.Strangers, " and "), "the servers of the old cluster"))
	}
	return nil
}

// printRestored fails if anything in the list has.
func printRestored(w io.Writer, a *asks, list []restored) error {
	failed := len(slices.DeleteFunc(slices.Clone(list), func(r restored) bool { return r.Error == "" }))
	err := a.print(w, list, func(w io.Writer) {
		for _, r := range list {
			outcome := "restored"
			switch {
			case r.Kept:
				outcome = "already exists, and was not changed"
			case r.Revoked:
				outcome = "was revoked, and stays so"
			case r.Missing != "":
				outcome = "is still missing: " + r.Missing
			}
			fmt.Fprintf(w, "%s\t%s\t%s\n", r.Kind, r.Name, cmp.Or(r.Error, outcome))
		}
	})
	if err == nil && failed > 0 {
		err = fmt.Errorf("%d of %d could not be restored: do what the errors above say, and restore the same file again if anything is missing", failed, len(list))
	}
	return err
}

// restoreBeside gives a VM its record of outages, and those of its schedules in a backup that it lacks. A VM that was imported from a snapshot has none.
func restoreBeside(ctx context.Context, daemon *client.Client, b client.Backup, v client.VMInfo, note func(kind, name string, err error)) {
	if err := daemon.RestoreOutages(ctx, v.Name, b.Outages[v.Name]); err != nil {
		note("outages", v.Name, err)
	}
	if r, has := b.Schedules[v.Name]; has && v.Schedule == nil && !v.Template {
		note("schedule", v.Name, daemon.Schedule(ctx, v.Name, client.ScheduleRequest{Every: r.Every, Keep: r.Keep, First: &r.Next}))
	}
	if q, has := b.Verifications[v.Name]; has && v.Verification != nil && v.Verification.IsDefault {
		_, err := daemon.ScheduleVerifying(ctx, v.Name, q)
		note("verification", v.Name, err)
	}
}

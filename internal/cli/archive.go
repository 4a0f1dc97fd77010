// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

func archiveCommand() *cobra.Command {
	c := &cobra.Command{Use: "archive", Short: "Keep the history of VMs in a directory or an S3 bucket, and restore from it",
		Long: "An archive has a base of each of its VMs from time to time, and their log between the bases. 'tandem rewind' makes a VM\n" +
			"as it was at any second, and 'tandem archive restore' brings it back after the loss of the whole cluster.\nSee docs/data/archive.md.",
		Example: "  tandem archive add offsite s3://bucket/plant\n  tandem set db --archive offsite --archive-keep 7d\n  tandem archive history db"}
	return group(c, addArchiveCommand(), confirmArchiveCommand(), listArchivesCommand(), removeArchiveCommand(), historyCommand(), verifyArchiveCommand(),
		restoreArchiveCommand(), leaveArchiveCommand(), openCommand(), lsCommand(), fetchCommand(), putBackCommand(), mountCommand(), diffCommand(),
		versionsCommand(), bisectCommand(), exportMomentCommand(), archivedRecordingCommand(), pruneCommand())
}

func addArchiveCommand() *cobra.Command {
	var place placeFlags
	c := asking("add NAME ADDRESS", "Create an archive, or change its credentials and settings", 2, 2, "a name, and s3://BUCKET/PREFIX or a directory",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			q, err := place.request(c, list[1], false)
			if err != nil {
				return err
			}
			known, err := a.client().Archives(ctx)
			if err != nil {
				return err
			}
			q.Name = list[0]
			stays := !c.Flags().Changed("append-only") && slices.ContainsFunc(known, func(x client.Archive) bool { return x.Name == q.Name && x.AppendOnly })
			q.AppendOnly = q.AppendOnly || stays
			added, err := a.client().AddArchive(ctx, q)
			if err != nil {
				return err
			}
			for _, text := range added.Warnings {
				printWarning(c, text)
			}
			return a.print(c.OutOrStdout(), added, func(w io.Writer) {
				fmt.Fprintf(w, "the archive %s is at %s; to use it: tandem set VM --archive %[1]s\n", added.Name, added.Address)
				if stays {
					fmt.Fprintln(w, "it stays append-only; to let the cluster prune it, add --append-only=false")
				}
				if added.Key != "" {
					fmt.Fprintf(w, "\nNothing can be restored without this key. Keep it outside the cluster, with the address and the credentials:\n\n    %s\n\n"+
						"Then run 'tandem archive confirm %s' with your copy. The status and the notifications remind you until you have.\n", added.Key, added.Name)
				}
			})
		})
	c.Long = addressHelp + "\n\nA new archive gets a new key, which is printed. For an archive that exists, give its key with --key-file. To change the\n" +
		"credentials or a setting, repeat the command; the other settings stay. A directory must be the same shared one on all servers."
	c.Example = "  tandem archive add offsite s3://bucket/plant\n  tandem archive add offsite 's3://bucket/plant?endpoint=https://s3.example.org' --append-only\n" +
		"  tandem archive add nas /mnt/nas/tandem"
	place.addAll(c)
	return c
}

func confirmArchiveCommand() *cobra.Command {
	var place placeFlags
	c := asking("confirm NAME", "Show that the key of an archive is kept outside the cluster", 1, 1, "the name of an archive",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			key, err := place.key(c, true)
			if err != nil {
				return err
			}
			return a.client().ConfirmArchiveKey(ctx, list[0], key)
		})
	c.Example = "  tandem archive confirm offsite\n  tandem archive confirm offsite --key-file /media/stick/offsite.key"
	place.add(c)
	return c
}

func listArchivesCommand() *cobra.Command {
	var in readFlags
	c := asking("list [NAME]", "List the archives, or the VMs of which one has a history", 0, 1, "the name or the address of an archive, or none",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if len(list) == 1 {
				in.archive = list[0]
				vms, err := in.vms(c, a)
				if err != nil {
					return err
				}
				return a.print(c.OutOrStdout(), vms, func(w io.Writer) { fmt.Fprint(w, strings.Join(append(vms, ""), "\n")) })
			}
			all, err := a.client().Archives(ctx)
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), all, func(w io.Writer) {
				fmt.Fprintln(w, "NAME\tADDRESS\tVMS\tKEY\tPRUNED\tSETTINGS\t")
				for _, x := range all {
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t\n", x.Name, x.Address, cmp.Or(strings.Join(x.VMs, ","), "-"),
						map[bool]string{true: "confirmed", false: "not confirmed"}[x.KeyConfirmed], map[bool]string{true: "by hand", false: "by the cluster"}[x.AppendOnly], lineOf(x))
				}
			})
		})
	c.Example = "  tandem archive list\n  tandem archive list offsite\n  tandem archive list s3://bucket/plant --key-file offsite.key"
	c.Long = "NAME can also be an address, and then no cluster is needed.\n\n" + addressHelp
	in.addAsOf(c)
	in.place.addReading(c)
	return c
}

func removeArchiveCommand() *cobra.Command {
	loss := gate{otherwise: "try again when the archive can be reached"}
	c := asking("remove NAME", "Make the cluster forget an archive; its content stays", 1, 1, "the name of an archive",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			return loss.ifAsked(ctx, c, func(ctx context.Context) error { return a.client().RemoveArchive(ctx, list[0]) })
		})
	loss.add(c, "discard history that was not uploaded yet, and forget an unconfirmed key even if the archive can't be read")
	c.Example = "  tandem archive remove offsite"
	return c
}

// exactTime writes a time so that it can be typed again.
func exactTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05.000 MST") }

func verifyArchiveCommand() *cobra.Command {
	var at readFlags
	c := asking("verify NAME", "Rehearse the restore of a VM from its archive", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			m, err := at.moment()
			if err != nil {
				return err
			}
			job, err := at.verify(c, a, list[0], m)
			if err != nil {
				return err
			}
			err = a.print(c.OutOrStdout(), job, func(w io.Writer) {
				fmt.Fprintf(w, "%s can be restored as of %s: its base is undamaged, and the replay is exact (hashes compared: %d)\n", job.VM, exactTime(job.Time), job.Checks)
				for _, line := range job.Trial.Lines() {
					fmt.Fprintln(w, line)
				}
			})
			if err == nil && job.Trial.Failing() != "" {
				return fmt.Errorf("the archive is undamaged, but the copy of %s fails checks that the VM passes: examine it with tandem archive open", job.VM)
			}
			return err
		})
	c.Long = "Downloads and checks all of a base, and replays the log after it, without touching the VM. For the latest moment, it\n" +
		"also checks that all other moments have their objects, and warns if not. Each VM is also verified on a schedule:\n" +
		"see --archive-verify of tandem set. After a failure, the VM gets a new base.\n\n" +
		"It then starts copies of the VM and of those that it talks to, which reach only each other, and runs the VM's checks."
	c.Example = "  tandem archive verify db\n  tandem archive verify db --at 'yesterday 23:10'"
	at.add(c, "at", "moment to verify; default: the latest")
	return c
}

// archiveLine describes a VM's archive at a time.
func archiveLine(a *client.ArchiveStatus, runs bool, now time.Time) string {
	parts := []string{a.Name}
	if runs {
		parts = append(parts, a.Loss(now))
	}
	if a.Copied > 0 {
		parts = append(parts, fmt.Sprintf("a base is being taken (%d MiB so far)", a.Copied>>20))
	}
	switch parts = append(parts, a.Trouble, a.RiskText()); {
	case a.VerifyError != "":
		parts = append(parts, "the last rehearsal failed: "+a.VerifyError)
	case !a.Verified.IsZero():
		parts = append(parts, "rehearsed at "+a.Verified.Local().Format(time.DateTime))
	}
	if !a.KeyConfirmed {
		parts = append(parts, "its key is not confirmed: tandem archive confirm "+a.Name)
	}
	return client.Joined(parts...)
}

// archiveProblem says in a few words what is wrong with a VM's archive, or nothing.
func archiveProblem(a *client.ArchiveStatus) string {
	switch {
	case a == nil:
	case a.Behind:
		return "archive behind"
	case a.VerifyError != "":
		return "archive unproven"
	case len(a.Risks) > 0:
		return "archive: " + strings.ReplaceAll(string(a.Risks[0].Kind), "-", " ")
	case !a.KeyConfirmed:
		return "archive key not confirmed"
	}
	return ""
}

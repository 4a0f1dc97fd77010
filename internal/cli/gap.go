// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"tandem/client"
)

// warnOfGaps names the VMs that a move will leave without a backup. It never asks for confirmation,
// because scripts run these commands.
func warnOfGaps(w io.Writer, list []client.Gap) {
	for _, g := range list {
		fmt.Fprintf(w, "warning: %s will not be protected until it has a new backup: %s\n", g.VM, g.Reason)
	}
}

// tryMove says what a move would mean for a VM's protection.
func tryMove(ctx context.Context, w io.Writer, a *asks, vm string, q client.MoveRequest) error {
	list, err := a.client().MoveGaps(ctx, vm, q)
	if err != nil {
		return err
	}
	return a.print(w, list, func(w io.Writer) {
		warnOfGaps(w, list)
		if len(list) == 0 {
			fmt.Fprintf(w, "moving the %s to %s would not interrupt the protection of %s\n", q.Role, q.To, vm)
		}
	})
}

// backupsOf describes each backup of a VM, separated by commas. It describes nil if there is none.
func backupsOf(v client.VMInfo, describe func(*client.CopyInfo) string) string {
	list := []string{describe(v.Backup)}
	for _, c := range v.MoreBackups {
		list = append(list, describe(c))
	}
	return strings.Join(list, ",")
}

// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"

	"tandem/internal/host/control"
)

// RunInGuest has the guest agent of a VM run a command with some input.
func (rl *Relay) RunInGuest(ctx context.Context, vm, command string, input []byte) (control.Piped, error) {
	conn, err := rl.openStream(ctx, vm, "pipe", nil, rl.table.PipeHere, pipedSilence)
	if err != nil {
		return control.Piped{}, err
	}
	return control.RunPiped(ctx, conn, command, input)
}

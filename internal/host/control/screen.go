// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"net"
)

// ErrNoScreen refuses a viewer of a VM that has no screen.
var ErrNoScreen = errors.New("this VM has no screen, because it does not boot through firmware (--firmware uefi or bios): use its serial console, with tandem console")

// ErrBackupScreen refuses a viewer who has asked a backup.
var ErrBackupScreen = errors.New("this copy is a backup, which shows no screen: ask the VM's primary")

// DialScreen opens a stream of the screen through the control socket at path.
func DialScreen(ctx context.Context, path string) (net.Conn, error) {
	return dialStream(ctx, path, "/screen")
}

// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"tandem/internal/services/store/wire"
)

// A store lets one VM write to a disk, and has to be told which one is at the door. Other
// servers are not: who knows what they make of an option of ours.

// Owner is the VM that a store keeps a disk for.
type Owner struct {
	wire.User
	Epoch uint64 // the newest that has had the disk
}

// Owner is what the store said when the disk was opened; it is empty for other servers.
func (d *Disk) Owner() Owner { return d.owner }

// Free says that the VM to which a store keeps a disk, as it was seen, is gone for good: the
// next one gets it, and its epochs begin again. It is refused while anybody uses the disk.
func Free(ctx context.Context, url string, from wire.User) error {
	return free(ctx, url, from, wire.OptFree, "stop the server, remove the export's .epoch file and start the server again")
}

// Evict is Free that disconnects whoever uses the disk. A VM among them that still runs is fenced.
func Evict(ctx context.Context, url string, from wire.User) error {
	return free(ctx, url, from, wire.OptEvict, "restart the server, which closes all connections, and try again without --force")
}

// InUse reports whether Free was refused because somebody has the disk open.
func InUse(err error) bool {
	no := (*refusedError)(nil)
	return errors.As(err, &no) && no.kind == wire.RepErrPolicy && bytes.Contains(no.text, []byte(" is in use by "))
}

// free sends an option that frees a disk. remedy is for a server that does not know the option.
func free(ctx context.Context, url string, from wire.User, option uint32, remedy string) error {
	t, err := parseURL(url)
	if err != nil {
		return fmt.Errorf("disk %s: %w", url, err)
	}
	s, err := reach(ctx, t, func(s *session) error {
		return s.tell(option, wire.Free{From: from, Export: t.export}.Append(nil))
	})
	if no := (*refusedError)(nil); errors.As(err, &no) && no.kind == wire.RepErrUnsup {
		err = errors.New("the server is not a tandem store: " + remedy)
	}
	if err != nil {
		return fmt.Errorf("disk %s: %w", url, err)
	}
	return s.raw.Close()
}

// introduce says for which VM an export will be opened, if the server is a store.
func (s *session) introduce(u wire.User, n wire.Name) error {
	if !u.Known() || !n.Fenced() && (s.ask(wire.OptInfo, n.Export) != nil || !s.fences()) {
		return nil // what is wrong with the export shows when it is chosen
	}
	err := s.tell(wire.OptUser, u.Append(nil))
	if no := (*refusedError)(nil); errors.As(err, &no) && no.kind == wire.RepErrUnsup {
		return nil
	}
	return err
}

// tell sends an option that is answered by yes or no.
func (s *session) tell(option uint32, data []byte) error {
	if _, err := s.nc.Write(wire.AppendOption(nil, option, data)); err != nil {
		return err
	}
	kind, text, err := s.readOptReply(option)
	if err == nil && kind != wire.RepAck {
		err = refused(kind, text)
	}
	return err
}

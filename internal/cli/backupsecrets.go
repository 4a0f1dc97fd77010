// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/vmspec"
)

// takeBackup asks for the backup that is to be written to a file. It includes the secrets if there is a key file.
func takeBackup(ctx context.Context, daemon *client.Client, file, keyFile string, notes io.Writer) (client.Backup, error) {
	if keyFile == "" {
		b, err := daemon.Backup(ctx)
		if len(b.SecretItems) > 0 {
			fmt.Fprintln(notes, "This backup leaves out archives, fence devices, address agents, notification targets and the secrets of checks: add --key-file to include them.")
		}
		return b, err
	}
	public, err := ensureBackupKey(keyFile, notes)
	if err != nil {
		return client.Backup{}, err
	}
	key, _ := os.Stat(keyFile)
	if old, err := os.Stat(file); err == nil && os.SameFile(old, key) {
		return client.Backup{}, usageError{errors.New("the backup would overwrite its own key: give two different files")}
	}
	return daemon.BackupWithSecrets(ctx, string(public))
}

// openSecrets decrypts the secrets of a backup. Without a key file there are none.
func openSecrets(b client.Backup, keyFile string) (all client.BackupSecrets, _ error) {
	if keyFile == "" {
		return all, nil
	}
	keys, _, err := readBackupKey(keyFile)
	if err != nil {
		return all, err
	}
	switch text, err := keys.Open(b.Secrets); {
	case b.Secrets == "":
		return all, errors.New("this backup was made without a key, so it has no secrets: leave out --key-file")
	case errors.Is(err, seal.ErrNoKey):
		return all, fmt.Errorf("--key-file %s: the backup was made with another key: give that one, or leave out --key-file", keyFile)
	case err != nil || !seal.IsSealed(b.Secrets) || json.Unmarshal([]byte(text), &all) != nil:
		return all, errors.New("the secrets in this backup are damaged: use another backup, or leave out --key-file")
	}
	return all, nil
}

// restoreSecrets gives a cluster the secrets that it lacks, and lists what it still lacks then.
func restoreSecrets(ctx context.Context, daemon *client.Client, b client.Backup, all client.BackupSecrets) (list []restored) {
	adders := map[client.SecretItem]func() error{}
	for _, q := range all.Archives {
		adders[client.SecretItem{Kind: client.SecretOfArchive, Name: q.Name}] = func() error { return restoreArchive(ctx, daemon, q) }
	}
	for _, t := range all.Targets {
		adders[client.SecretItem{Kind: client.SecretOfTarget, Name: t.Name}] = func() error { return daemon.SetNotificationTarget(ctx, t) }
	}
	for _, s := range all.Checks {
		adders[client.CheckItem(s.VM, s.Name)] = func() error { return daemon.SetSecret(ctx, s.VM, s.SecretRequest) }
	}
	for host, d := range all.FenceDevices {
		adders[client.SecretItem{Kind: client.SecretOfFence, Name: host}] = func() error { return daemon.SetFenceDevice(ctx, host, d) }
	}
	for vm, agents := range all.AddressAgents {
		for _, a := range agents {
			adders[client.AgentItem(vm, a)] = func() error { return daemon.SetAddressAgent(ctx, vm, a) }
		}
	}
	for _, item := range neededSecrets(b) {
		r := restored{Kind: string(item.Kind), Name: item.Name}
		present, command, err := findSecret(ctx, daemon, item)
		switch add := adders[item]; {
		case present:
			r.Kept = true
		case add != nil && err == nil:
			err = add()
		case add == nil && b.Secrets != "" && slices.Contains(b.SecretItems, item):
			r.Missing, err = "repeat this command with --key-file, or use "+command, nil
		case add == nil:
			r.Missing, err = "use "+command, nil
		}
		if err != nil {
			r.Error = err.Error()
		}
		list = append(list, r)
	}
	return list
}

func restoreArchive(ctx context.Context, daemon *client.Client, q client.ArchiveRequest) error {
	_, err := daemon.AddArchive(ctx, q)
	return err
}

// neededSecrets adds what the VMs refer to, because backups before release 0.9 list nothing.
func neededSecrets(b client.Backup) []client.SecretItem {
	items := slices.Clone(b.SecretItems)
	need := func(name string, item client.SecretItem) {
		if name != "" && !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	for _, v := range b.VMs {
		archive := vmspec.Parse(v.Spec).Archive().Name
		need(archive, client.SecretItem{Kind: client.SecretOfArchive, Name: archive})
		for _, c := range vmspec.Parse(v.Spec).Checks() {
			need(c.Secret, client.CheckItem(v.Name, c.Secret))
		}
	}
	return items
}

// findSecret reports whether a cluster has an item, and returns the command that adds it.
func findSecret(ctx context.Context, daemon *client.Client, item client.SecretItem) (present bool, command string, _ error) {
	switch item.Kind {
	case client.SecretOfArchive:
		list, err := daemon.Archives(ctx)
		return slices.ContainsFunc(list, func(a client.Archive) bool { return a.Name == item.Name }), "tandem archive add with the archive's key", err
	case client.SecretOfTarget:
		list, err := daemon.NotificationTargets(ctx)
		return slices.ContainsFunc(list, func(t client.NotificationTarget) bool { return t.Name == item.Name }), "tandem notify add", err
	case client.SecretOfFence:
		list, err := daemon.FenceDevices(ctx)
		return slices.ContainsFunc(list, func(d client.FenceInfo) bool { return d.Host == item.Name }), "tandem fence set " + item.Name, err
	case client.SecretOfAgent:
		vm, address, _ := strings.Cut(item.Name, "/")
		list, err := daemon.Addresses(ctx)
		has := func(i client.AddressInfo) bool {
			return i.Agent != "" && client.AgentItem(i.VM, i.AddressAgent) == item
		}
		return slices.ContainsFunc(list, has), "tandem address set " + vm + " AGENT --address " + address, err
	case client.SecretOfCheck:
		vm, name, _ := strings.Cut(item.Name, "/")
		list, err := daemon.Secrets(ctx, vm)
		return slices.Contains(list, name), "tandem secret set " + vm + " " + name, err
	}
	return false, "the release of tandem that wrote the backup", nil
}

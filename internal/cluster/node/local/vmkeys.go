// SPDX-License-Identifier: Apache-2.0

package local

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
)

// keysDir is in RUN. It has a directory for each replica, with its key for the embedded etcd.
const keysDir = "keys"

// VMKey is the key with which a VM's replica on this host reaches its own records.
func (lh *Host) VMKey(vm string) etcd.KeyPair {
	return etcd.KeyPair(filepath.Join(lh.Run, keysDir, vm, "etcd"))
}

// IssueVMKey makes a new key for a replica that is about to start.
func (lh *Host) IssueVMKey(vm string, owner *Account) error {
	lh.keysMu.Lock()
	defer lh.keysMu.Unlock()
	dir := filepath.Dir(string(lh.VMKey(vm)))
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o711), os.Chmod(dir, 0o711)); err != nil {
		return err
	}
	return lh.renewKey(lh.VMKey(vm), vm, owner)
}

// RemoveVMKey deletes the key of a replica that has ended.
func (lh *Host) RemoveVMKey(vm string) error {
	lh.keysMu.Lock()
	defer lh.keysMu.Unlock()
	return os.RemoveAll(filepath.Dir(string(lh.VMKey(vm))))
}

// RenewVMKeys replaces the keys of the replicas if the host has a new certificate.
func (lh *Host) RenewVMKeys(set *Settings) error {
	if !set.Embedded || set.Witness {
		return nil
	}
	lh.keysMu.Lock()
	defer lh.keysMu.Unlock()
	dirs, err := os.ReadDir(filepath.Join(lh.Run, keysDir))
	for _, dir := range dirs {
		vm := dir.Name()
		err = errors.Join(err, lh.renewKey(lh.VMKey(vm), vm, lh.Account.OwnerOf(lh.VMKey(vm).Key())))
	}
	return err
}

// renewKey makes sure that a VM's certificate has the CA and the dates of the host's. So etcd accepts it whenever it
// accepts the host, even while the daemon is dead.
func (lh *Host) renewKey(pair etcd.KeyPair, vm string, owner *Account) error {
	chain, err := readChain(lh.PKI(HostPair + ".pem"))
	if err != nil {
		return err
	}
	if old, err := readChain(pair.Cert()); err == nil && belongsWith(old[0], chain[0]) {
		return nil
	}
	caKey, noKey := os.ReadFile(lh.PKI(CAKeyFile))
	caCert, noCert := os.ReadFile(lh.PKI("ca.pem")) // the first release stored the key without its certificate
	ca, err := certs.ParseCA(append(caKey, caCert...))
	if err = cmp.Or(noKey, noCert, err); err != nil {
		return fmt.Errorf("issue a VM's key for etcd: %w: run tandem cluster certificates rotate on another server", err)
	}
	cert, key, err := ca.IssueForVM(vm, chain[0].NotBefore, chain[0].NotAfter)
	if err != nil {
		return err
	}
	err = atomicfile.Fill(pair.Key(), 0o600, func(f *os.File) error {
		_, err := f.Write(key)
		return errors.Join(err, owner.Give(f.Name()))
	})
	if err != nil {
		return err
	}
	return etcd.WriteFile(pair.Cert(), append(cert, certs.Encode(chain[1:]...)...), 0o644)
}

func belongsWith(vm, host *x509.Certificate) bool {
	_, isVM := certs.VMOf(vm)
	return isVM && bytes.Equal(vm.AuthorityKeyId, host.AuthorityKeyId) && vm.NotAfter.Equal(host.NotAfter)
}

func readChain(path string) ([]*x509.Certificate, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return certs.Parse(b)
}

// SPDX-License-Identifier: Apache-2.0

package tap

// CheckBridge returns why a tap can't join the bridge that cfg names on this host, or nil.
func CheckBridge(cfg Config) error {
	_, err := findBridge(cfg, 0)
	return err
}

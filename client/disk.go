// SPDX-License-Identifier: Apache-2.0

package client

// Disk is one of a VM's disks as --disk gives it: an address, and then options such as reads=backup, each
// after a comma. Package volume reads it.
type Disk string

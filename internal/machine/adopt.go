// SPDX-License-Identifier: Apache-2.0

package machine

import "tandem/internal/machine/mem"

// AdoptPage is Page for a Blank machine whose memory was not zero: the page keeps what it holds.
func (m *Machine) AdoptPage(p mem.PFN) []byte {
	m.ram.Use(p)
	return m.Page(p)
}

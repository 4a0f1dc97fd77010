// SPDX-License-Identifier: Apache-2.0

package client

// CDROMs returns the fields that say what each CD-ROM drive holds.
func (s *PlainSettings) CDROMs() [2]*string { return [2]*string{&s.CDROM, &s.SecondCDROM} }

// CDROMs returns the fields with the hash of the image in each CD-ROM drive.
func (p *Pins) CDROMs() [2]*string { return [2]*string{&p.CDROM, &p.SecondCDROM} }

// SPDX-License-Identifier: Apache-2.0

package ext4

// metaBG is the feature that spreads the group descriptors over the disk. Linux turns it on when a mounted
// file system outgrows the blocks that it has for them, as ours does when it grows.
const metaBG = 0x10

// metaGroups says where those descriptors are: each block of them is in the first group that it describes.
type metaGroups struct {
	enabled    bool
	first      uint64 // the blocks of descriptors before this one follow the superblock
	firstBlock uint64 // of group 0
	perGroup   uint64 // blocks
	hasSuper   func(group uint64) bool
}

func readMetaGroups(super []byte) metaGroups {
	const sparseSuper, sparseSuper2 = 0x1, 0x200
	field := func(at int) uint64 { return uint64(le.Uint32(super[at:])) }
	m := metaGroups{enabled: field(0x60)&metaBG != 0, first: field(0x104), firstBlock: field(0x14), perGroup: field(0x20), hasSuper: hasSuper}
	if field(0x5C)&sparseSuper2 != 0 {
		m.hasSuper = func(group uint64) bool { return group == field(0x24C) || group == field(0x250) }
	} else if field(0x64)&sparseSuper == 0 {
		m.hasSuper = func(uint64) bool { return true }
	}
	return m
}

// descriptorAt returns the offset of a group's descriptor.
func (r *Reader) descriptorAt(group uint64) int64 {
	perBlock := uint64(r.block / r.descSize)
	if !r.meta.enabled || group/perBlock < max(r.meta.first, 1) {
		return r.descs + int64(group)*r.descSize
	}
	leader := group - group%perBlock
	block := r.meta.firstBlock + leader*r.meta.perGroup
	if r.meta.hasSuper(leader) {
		block++
	}
	return int64(block)*r.block + int64(group%perBlock)*r.descSize
}

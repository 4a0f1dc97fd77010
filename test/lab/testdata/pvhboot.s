# SPDX-License-Identifier: Apache-2.0
#
# The boot sector of the Intel test bed. It copies the first ATA disk from sector FIRST on to the memory from BASE
# to END, puts the BIOS's memory map into the hvm_start_info at START_INFO, and enters Linux at ENTRY.

	MAP = 0x8000		# for the memory map; its entries have 24 bytes
	DATA = 0x1f0
	COUNT = 0x1f2		# followed by the three low bytes of the sector's number, the drive, and the command
	STATUS = 0x1f7

	.code16
	.globl	_start
_start:	xor	%ebx, %ebx
	mov	%bx, %ds
	mov	%bx, %es
	mov	$MAP, %di
	xor	%ebp, %ebp	# counts the entries
range:	mov	$0xe820, %eax
	mov	$0x534d4150, %edx
	mov	$20, %ecx
	int	$0x15
	add	$24, %di
	inc	%bp
	test	%ebx, %ebx
	jnz	range

	mov	$0x2401, %ax	# enable A20
	int	$0x15
	cli
	lgdt	table
	mov	$0x11, %eax	# protected mode, with caches
	mov	%eax, %cr0
	ljmp	$code - descriptors, $load

	.code32
load:	mov	$data - descriptors, %eax
	mov	%eax, %ds
	mov	%eax, %es
	mov	%eax, %ss
	cld
	mov	$BASE, %edi
	mov	$FIRST, %esi	# the next sector
request:
	mov	$COUNT, %edx
	mov	$128, %al
	out	%al, %dx
	lea	0xe0000000(%esi), %eax	# the master drive, by block address
	mov	$4, %ecx
address:
	inc	%edx
	out	%al, %dx
	shr	$8, %eax
	loop	address
	inc	%edx
	mov	$0x20, %al	# READ SECTORS
	out	%al, %dx
	mov	$128, %ebx
	add	%ebx, %esi
await:	mov	$STATUS, %edx
	in	%dx, %al
	test	$0x80, %al	# busy
	jnz	await
	mov	$DATA, %edx
	mov	$256, %ecx
	rep insw
	dec	%ebx
	jnz	await
	cmp	$END, %edi
	jb	request

	mov	$START_INFO, %ebx
	movl	$MAP, 40(%ebx)
	mov	%ebp, 48(%ebx)
	ljmp	$code - descriptors, $ENTRY

	.balign	8
descriptors:
	.quad	0
code:	.quad	0x00cf9b000000ffff
data:	.quad	0x00cf93000000ffff
table:	.word	table - descriptors - 1
	.long	descriptors

	.org	510
	.byte	0x55, 0xaa

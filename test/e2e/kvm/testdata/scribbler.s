# SPDX-License-Identifier: Apache-2.0
#
# A whole x86-64 guest. It adds random numbers to the first words of PAGES random pages, which are STRIDE bytes apart,
# with 2 * REST idle instructions between two stores. Until it receives a character it uses only 16 of the pages, which
# keeps a clone short. After ROUND stores it prints a character:
#
#	.	all is well
#	M	the words do not add up to the sum in a register, so a write was lost
#	S	IA32_MISC_ENABLE does not allow fast strings, which Linux before 6.5 needs if the processor has FSRM
#	F	CPUID faulting, which it has turned on, is off again

	WORDS = 0x400000
	MISC_ENABLE = 0x1a0
	MISC_FEATURES = 0x140
	SERIAL = 0x3f8

	.globl	_start
_start:	mov	$MISC_FEATURES, %ecx
	mov	$1, %eax
	xor	%edx, %edx
	wrmsr
	mov	$88172645463325252, %r8		# the state of xorshift64
	xor	%r9d, %r9d			# the sum
	mov	$16, %r10d			# the pages in use

	mov	$PAGES * STRIDE, %edx		# the host allocates a page at its first store, with or without a backup
touch:	movq	$0, WORDS - STRIDE(%rdx)
	sub	$STRIDE, %edx
	jnz	touch

round:	mov	$SERIAL + 5, %edx		# line status
	in	%dx, %al
	mov	$PAGES, %ecx
	test	$1, %al
	cmovnz	%ecx, %r10d
	mov	$ROUND, %ebx
store:	mov	$REST, %ecx
rest:	sub	$1, %ecx
	jnc	rest
	.macro	shift direction, bits
	mov	%r8, %rax
	\direction $\bits, %rax
	xor	%rax, %r8
	.endm
	shift	shl, 13
	shift	shr, 7
	shift	shl, 17
	mov	%r8, %rax
	mul	%r10
	imul	$STRIDE, %rdx
	add	%r8, WORDS(%rdx)
	add	%r8, %r9
	dec	%ebx
	jnz	store

	mov	%r9, %rax
	mov	$PAGES * STRIDE, %edx
check:	sub	WORDS - STRIDE(%rdx), %rax
	sub	$STRIDE, %edx
	jnz	check
	mov	$'M', %bl
	test	%rax, %rax
	jnz	print

	.macro	expect msr, character
	mov	$\character, %bl
	mov	$\msr, %ecx
	rdmsr
	test	$1, %al
	jz	print
	.endm
	expect	MISC_ENABLE, 'S'
	expect	MISC_FEATURES, 'F'
	mov	$'.', %bl
print:	mov	%bl, %al
	mov	$SERIAL, %edx
	out	%al, %dx
	jmp	round

// SPDX-License-Identifier: Apache-2.0

// x86-64's board, a PC: entry in 64-bit mode, interrupts and where devices are.

#define FINISHER 0xfed10000
#define PORT 0x3f8
#define FUNCTION(slot) (0xe0000000 + ((slot) + 1) * 0x8000) // its configuration space
#define BAR(slot, n) ((u64)W(FUNCTION(slot) + 0x10 + 4 * (n)))

#define CONFIG(slot) (BAR(slot, 0) + 0x3000)
#define KICK(slot, queue) (W(BAR(slot, 0) + 0x1000 + 4 * (queue)) = queue)
#define FENCE() asm volatile("mfence" ::: "memory")
#define SEND(c) outb(PORT, c)

// LOCK keeps interrupts out until UNLOCK; SLEEP waits for one in between.
#define LOCK() asm volatile("cli" ::: "memory")
#define SLEEP() asm volatile("sti; hlt; cli" ::: "memory")
#define UNLOCK() asm volatile("sti" ::: "memory")

static void outb(u16 port, u8 v) { asm volatile("outb %0, %1" ::"a"(v), "Nd"(port)); }

static u8 inb(u16 port)
{
	u8 v;
	asm volatile("inb %1, %0" : "=a"(v) : "Nd"(port));
	return v;
}

static void wrmsr(u32 msr, u64 v) { asm volatile("wrmsr" ::"c"(msr), "a"((u32)v), "d"((u32)(v >> 32)) : "memory"); }

static u64 rdmsr(u32 msr)
{
	u32 low, high;
	asm volatile("rdmsr" : "=a"(low), "=d"(high) : "c"(msr));
	return (u64)high << 32 | low;
}

static u64 tsc(void)
{
	u32 low, high;
	asm volatile("rdtsc" : "=a"(low), "=d"(high));
	return (u64)high << 32 | low;
}

static u64 now(void) { return tsc() / 100; }

// MSRs of the local APIC, and the vectors of interrupts.
enum { BASE = 0x1b, DEADLINE = 0x6e0, SPURIOUS = 0x80f, EOI = 0x80b, ICR = 0x830, LVT_TIMER = 0x832 };
enum { TICKS = 0x40, CALLED, CONSOLE, DEVICE, PRESSED };
#define OTHERS (3 << 18)

// A processor enters by _start, the others by way of trampoline, which is copied to 0x8000.
// Its ways to 64-bit mode are those that the first has: page tables and descriptors.
asm(".globl _start\n"
    "_start:\n"
    "	lea stacks+4096, %rsp\n"
    "	xor %edi, %edi\n"
    "	call begin\n"
    "	xor %edi, %edi\n"
    "	push $0\n" // the stack is as after a call
    "	jmp enter\n"

    ".globl trampoline, trampoline_end\n"
    ".code16\n"
    "trampoline:\n"
    "	xor %ax, %ax\n"
    "	mov %ax, %ds\n"
    "	lgdtl 0x8000 + gdt - trampoline\n"
    "	mov $0x620, %eax\n" // PAE, OSFXSR, OSXMMEXCPT
    "	mov %eax, %cr4\n"
    "	mov 0x8ff8, %eax\n"
    "	mov %eax, %cr3\n"
    "	mov $0xc0000080, %ecx\n"
    "	rdmsr\n"
    "	or $0x100, %eax\n" // LME
    "	wrmsr\n"
    "	mov $0x80000013, %eax\n" // PG, ET, MP, PE
    "	mov %eax, %cr0\n"
    "	ljmpl $0x10, $0x8000 + long - trampoline\n"
    "gdt:	.word 31; .long 0x500\n"
    ".code64\n"
    "long:\n"
    "	mov $0x18, %ax\n"
    "	mov %ax, %ds\n"
    "	mov %ax, %es\n"
    "	mov %ax, %ss\n"
    "	mov $1, %eax\n"
    "	lock xaddl %eax, 0x8ff0\n"
    "	mov %eax, %edi\n"
    "	lea 1(%rax), %rsp\n"
    "	shl $12, %rsp\n"
    "	add $stacks, %rsp\n"
    "	push %rdi\n"
    "	push %rdi\n"
    "	mov $begin, %rax\n"
    "	call *%rax\n"
    "	pop %rdi\n"
    "	pop %rdi\n"
    "	mov $enter, %rax\n"
    "	push $0\n"
    "	jmp *%rax\n"
    "trampoline_end:\n"

    // One entry for each vector, which pushes its number.
    ".balign 16\n"
    "entries:\n"
    ".set n, 0\n"
    ".rept 256\n"
    "	.balign 16\n"
    "	push $n\n"
    "	jmp common\n"
    "	.set n, n + 1\n"
    ".endr\n"
    "common:\n"
    "	push %rax; push %rcx; push %rdx; push %rsi; push %rdi; push %r8; push %r9; push %r10; push %r11; push %rbp\n"
    "	mov %rsp, %rbp\n"
    "	mov 80(%rbp), %rdi\n"
    "	mov 88(%rbp), %rsi\n"
    "	sub $512, %rsp\n"
    "	and $-16, %rsp\n"
    "	fxsave (%rsp)\n"
    "	call trap\n"
    "	fxrstor (%rsp)\n"
    "	mov %rbp, %rsp\n"
    "	pop %rbp; pop %r11; pop %r10; pop %r9; pop %r8; pop %rdi; pop %rsi; pop %rdx; pop %rcx; pop %rax\n"
    "	add $8, %rsp\n"
    "	iretq\n");

extern u8 entries[256][16], trampoline[], trampoline_end[];
static struct { u16 low, selector, kind, middle; u32 high, reserved; } idt[256];

static void pressed(void);

void trap(u64 vector, u64 pc)
{
	switch (vector) {
	case TICKS:
		ticks++;
		mix(pc); // an instruction too late is another guest
		wrmsr(DEADLINE, tsc() + TICK * 100ul);
		break;
	case CALLED:
	case DEVICE:
		break;
	case CONSOLE:
		while (inb(PORT + 5) & 1) {
			u8 key = inb(PORT);
			if (key == 'q' || key == 'r')
				wish = key;
#ifdef SECOND_DISK
			wish = key;
#endif
			mix(key);
		}
		break;
	case PRESSED:
		pressed();
		break;
	default:
		W(FINISHER) = 0x3333 | 99 << 16;
	}
	wrmsr(EOI, 0);
}

// begin readies a processor for floating point and interrupts. The first wakes the others.
void begin(u64 cpu)
{
	struct { u16 size; u64 at; } __attribute__((packed)) table = {sizeof idt - 1, (u64)idt}, descriptors = {31, 0x500};
	u64 cr4, cr3;
	asm volatile("mov %%cr4, %0" : "=r"(cr4));
	asm volatile("mov %0, %%cr4" ::"r"(cr4 | 0x600));
	for (int i = 0; i < 256 && !cpu; i++) {
		u64 at = (u64)entries[i];
		idt[i].low = at;
		idt[i].selector = 0x10;
		idt[i].kind = 0x8e00;
		idt[i].middle = at >> 16;
		idt[i].high = at >> 32;
	}
	asm volatile("lidt %0; lgdt %1" ::"m"(table), "m"(descriptors));
	wrmsr(BASE, rdmsr(BASE) | 1 << 10);
	wrmsr(SPURIOUS, 0x1ff);
	if (cpu)
		return;
	for (u8 *p = trampoline; p < trampoline_end; p++)
		((volatile u8 *)0x8000)[p - trampoline] = *p;
	asm volatile("mov %%cr3, %0" : "=r"(cr3));
	W(0x8ff8) = cr3;
	W(0x8ff0) = 1; // number of the next
	wrmsr(ICR, OTHERS | 0x4500);
	wrmsr(ICR, OTHERS | 0x4608);
}

// redirect has the I/O APIC send a pin's interrupt.
static void redirect(u32 pin, u32 vector)
{
	W(0xfec00000) = 0x10 + 2 * pin;
	W(0xfec00010) = vector;
}

// LISTEN has the console interrupt; there is no clock with ALARMS. TIMER starts the ticks.
#define LISTEN() (redirect(4, CONSOLE), outb(PORT + 1, 1))
#define ALARMS() LISTEN()
#define ALARM() ((void)0)
#define TIMER() (wrmsr(LVT_TIMER, 2 << 17 | TICKS), wrmsr(DEADLINE, tsc() + TICK * 100ul))

// CALL interrupts all other processors.
#define CALL() wrmsr(ICR, OTHERS | CALLED)

// The common configuration of virtio over PCI.
#define KIND(slot) ((int)(W(FUNCTION(slot)) >> 16) - 0x1040)
#define STATUS(slot) (*(volatile u8 *)(W(FUNCTION(slot) + 4) = 6, BAR(slot, 0) + 0x14))
#define FEATURES(slot, half, v) (W(BAR(slot, 0) + 8) = half, W(BAR(slot, 0) + 12) = v)

static void attach(int slot, int n, volatile struct queue *q)
{
	u64 at = BAR(slot, 0);
	*(volatile u16 *)(at + 0x16) = n;
	*(volatile u16 *)(at + 0x18) = SIZE;
	*(volatile u16 *)(at + 0x1a) = 0;
	D(at + 0x20) = (u64)&q->desc;
	D(at + 0x28) = (u64)&q->avail;
	D(at + 0x30) = (u64)&q->used;
	*(volatile u16 *)(at + 0x1c) = 1;
}

// CONNECT sends vector 0 of a device, which all its queues have, to the first processor.
#define CONNECT(slot) connect(slot, (slot) == 8 ? PRESSED : DEVICE)

static void connect(int slot, u32 vector)
{
	u64 table = BAR(slot, 1), at = FUNCTION(slot);
	W(table) = 0xfee00000;
	W(table + 4) = 0;
	W(table + 8) = vector;
	W(table + 12) = 0;
	for (u8 c = *(volatile u8 *)(at + 0x34); c; c = *(volatile u8 *)(at + c + 1))
		if (*(volatile u8 *)(at + c) == 0x11)
			*(volatile u16 *)(at + c + 2) = 0x8000;
}

// helper is what the other processors do: count to a number at every interrupt.
static void helper(void)
{
	for (;;) {
		SLEEP();
		for (int i = 0; i < 50; i++)
			asm volatile("lock incq %0" : "+m"(shared));
	}
}

// SPDX-License-Identifier: Apache-2.0

// RISC-V's board, which is QEMU's virt: entry, interrupts and where devices are.

#define FINISHER 0x100000
#define RTC 0x101000
#define CLINT 0x2000000
#define PLIC 0xc000000
#define UART 0x10000000
#define VIRTIO(slot) (0x10001000 + (slot) * 0x1000)

#define CONFIG(slot) (VIRTIO(slot) + 0x100)
#define KICK(slot, queue) (W(VIRTIO(slot) + 0x50) = queue)
#define FENCE() asm volatile("fence" ::: "memory")
#define SEND(c) (*(volatile u8 *)UART = c)

// LOCK keeps interrupts out until UNLOCK; SLEEP waits for one in between.
#define LOCK() asm volatile("csrc mstatus, 8" ::: "memory")
#define SLEEP() asm volatile("wfi" ::: "memory")
#define UNLOCK() asm volatile("csrs mstatus, 8" ::: "memory")

asm(".globl _start\n"
    "_start:\n"
    "	la sp, stacks\n"
    "	addi t0, a0, 1\n"
    "	slli t0, t0, 12\n"
    "	add sp, sp, t0\n"
    "	la t0, trap\n"
    "	csrw mtvec, t0\n"
    "	li t0, 0x6000\n" // floating point on
    "	csrs mstatus, t0\n"
    "	tail enter\n");

static u64 now(void)
{
	u64 t;
	asm volatile("rdtime %0" : "=r"(t));
	return t;
}

static void pressed(void);

// external serves one interrupt of the PLIC: 1 to 9 virtio, the last of them the
// power button's; 10 UART, 11 RTC.
static void external(void)
{
	u32 irq = W(PLIC + 0x200004);
	if (irq >= 1 && irq <= 9)
		W(VIRTIO(irq - 1) + 0x64) = W(VIRTIO(irq - 1) + 0x60);
	if (irq == 9)
		pressed();
	else if (irq == 10)
		while (*(volatile u8 *)(UART + 5) & 1) {
			u8 key = *(volatile u8 *)UART;
			if (key == 'q' || key == 'r')
				wish = key;
#ifdef SECOND_DISK
			wish = key;
#endif
			mix(key);
		}
	else if (irq == 11) {
		W(RTC + 0x1c) = 1;
		alarms++;
		mix(W(RTC));
	}
	if (irq)
		W(PLIC + 0x200004) = irq;
}

__attribute__((interrupt("machine"), aligned(4))) void trap(void)
{
	u64 cause, hart, pc;
	asm volatile("csrr %0, mcause" : "=r"(cause));
	asm volatile("csrr %0, mhartid" : "=r"(hart));
	switch (cause) {
	case 1ul << 63 | 3:
		W(CLINT + 4 * hart) = 0;
		break;
	case 1ul << 63 | 7:
		ticks++;
		asm volatile("csrr %0, mepc" : "=r"(pc));
		mix(pc); // an instruction too late is another guest
		D(CLINT + 0x4000) = now() + TICK;
		break;
	case 1ul << 63 | 11:
		external();
		break;
	default:
		W(FINISHER) = 0x3333 | 99 << 16;
	}
}

// LISTEN has the console interrupt, and ALARMS the clock too. TIMER starts the ticks, and all
// interrupts with them.
#define LISTEN() (*(volatile u8 *)(UART + 1) = 1, W(PLIC + 40) = 1, W(PLIC + 0x2000) = 1 << 10)
#define ALARMS() (*(volatile u8 *)(UART + 1) = 1, W(PLIC + 40) = W(PLIC + 44) = 1, W(PLIC + 0x2000) = 3 << 10, W(RTC + 0x10) = 1)
#define TIMER()                                   \
	do {                                          \
		D(CLINT + 0x4000) = now() + TICK;         \
		asm volatile("csrs mie, %0" ::"r"(0x888)); \
	} while (0)

// ALARM has the clock ring in 1 ms.
#define ALARM()                                         \
	do {                                                \
		u64 at = W(RTC) | (u64)W(RTC + 4) << 32;        \
		at += 1000000;                                  \
		W(RTC + 0xc) = at >> 32;                        \
		W(RTC + 8) = at;                                \
	} while (0)

// CALL interrupts all other harts; those that are not there don't mind.
#define CALL()                          \
	do                                  \
		for (u64 i = 1; i < HARTS; i++) \
			W(CLINT + 4 * i) = 1;       \
	while (0)

static void attach(int slot, int n, volatile struct queue *q)
{
	u64 at = VIRTIO(slot);
	W(at + 0x30) = n;
	W(at + 0x38) = SIZE;
	W(at + 0x80) = (u64)&q->desc;
	W(at + 0x90) = (u64)&q->avail;
	W(at + 0xa0) = (u64)&q->used;
	W(at + 0x44) = 1;
}

#define KIND(slot) W(VIRTIO(slot) + 8)
#define STATUS(slot) W(VIRTIO(slot) + 0x70)
#define FEATURES(slot, half, v) (W(VIRTIO(slot) + 0x24) = half, W(VIRTIO(slot) + 0x20) = v)
#define CONNECT(slot) (W(PLIC + 4 * (slot + 1)) = 1, W(PLIC + 0x2000) |= 1 << (slot + 1))

// helper is what the other harts do: count to a number at every interrupt.
static void helper(void)
{
	asm volatile("csrs mie, %0" ::"r"(8));
	for (;;) {
		asm volatile("csrs mstatus, 8; wfi; csrc mstatus, 8" ::: "memory");
		for (int i = 0; i < 50; i++) {
			u64 v, failed;
			do
				asm volatile("lr.d %0, %2; addi %0, %0, 1; sc.d %1, %0, %2" : "=&r"(v), "=&r"(failed), "+A"(shared));
			while (failed);
		}
	}
}

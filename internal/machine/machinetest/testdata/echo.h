// SPDX-License-Identifier: Apache-2.0

// ECHO_CARDS further network cards, from slot 3 on, answer each frame of 64 bytes that ends with a question mark. The answer
// is the same frame from the card's own address, with its VLAN tag. That to a broadcast is a broadcast.

static volatile struct {
	struct queue in, out;
	struct { u8 net[12], dst[6], src[6], rest[52]; } frames[SIZE];
	u16 seen;
} cards[ECHO_CARDS];

static void start_echo(void)
{
	for (int c = 0; c < ECHO_CARDS; c++) {
		STATUS(3 + c) = 3;
		FEATURES(3 + c, 1, 1); // VERSION_1
		STATUS(3 + c) = 11;
		attach(3 + c, 0, &cards[c].in);
		attach(3 + c, 1, &cards[c].out);
		STATUS(3 + c) = 15;
		CONNECT(3 + c);
		for (int i = 0; i < SIZE; i++) {
			chain(&cards[c].in, i, &cards[c].frames[i], sizeof cards[c].frames[i], 2);
			chain(&cards[c].out, i, &cards[c].frames[i], sizeof cards[c].frames[i], 0);
			offer(&cards[c].in, i);
		}
		KICK(3 + c, 0);
	}
}

static int echo_due(void)
{
	for (int c = 0; c < ECHO_CARDS; c++)
		if (cards[c].seen != cards[c].in.used.idx)
			return 1;
	return 0;
}

static void echo(void)
{
	for (int c = 0; c < ECHO_CARDS; c++)
		for (; cards[c].seen != cards[c].in.used.idx; cards[c].seen++) {
			u32 id = cards[c].in.used.ring[cards[c].seen % SIZE].id;
			typeof(&cards[c].frames[id]) f = &cards[c].frames[id];
			if (f->rest[51] == '?') {
				for (int i = 0; i < 6; i++) {
					if (f->dst[0] != 0xff)
						f->dst[i] = f->src[i];
					f->src[i] = *(volatile u8 *)(CONFIG(3 + c) + i);
				}
				offer(&cards[c].out, id);
				KICK(3 + c, 1);
				WAIT(cards[c].out.used.idx == cards[c].out.avail.idx);
			}
			f->rest[51] = 0;
			offer(&cards[c].in, id);
			KICK(3 + c, 0);
		}
}

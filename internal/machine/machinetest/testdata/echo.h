// SPDX-License-Identifier: Apache-2.0

// ECHO_CARDS network cards in consecutive slots answer each frame of 64 bytes that ends with a question mark. The answer
// is the same frame from the card's own address, with its VLAN tag. That to a broadcast is a broadcast.

static volatile struct {
	struct queue in, out;
	struct { u8 net[12], dst[6], src[6], rest[52]; } frames[SIZE];
	u16 seen;
} cards[ECHO_CARDS];

static int first_card;

static void start_echo(int slot)
{
	first_card = slot;
	for (int c = 0; c < ECHO_CARDS; c++) {
		STATUS(first_card + c) = 3;
		FEATURES(first_card + c, 1, 1); // VERSION_1
		STATUS(first_card + c) = 11;
		attach(first_card + c, 0, &cards[c].in);
		attach(first_card + c, 1, &cards[c].out);
		STATUS(first_card + c) = 15;
		CONNECT(first_card + c);
		for (int i = 0; i < SIZE; i++) {
			chain(&cards[c].in, i, &cards[c].frames[i], sizeof cards[c].frames[i], 2);
			chain(&cards[c].out, i, &cards[c].frames[i], sizeof cards[c].frames[i], 0);
			offer(&cards[c].in, i);
		}
		KICK(first_card + c, 0);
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
					f->src[i] = *(volatile u8 *)(CONFIG(first_card + c) + i);
				}
				offer(&cards[c].out, id);
				KICK(first_card + c, 1);
				WAIT(cards[c].out.used.idx == cards[c].out.avail.idx);
			}
			f->rest[51] = 0;
			offer(&cards[c].in, id);
			KICK(first_card + c, 0);
		}
}

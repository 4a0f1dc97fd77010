// SPDX-License-Identifier: Apache-2.0

// A guest that only answers frames on its first two network cards, as echo.h says.

#define TICK 10000000 // a second
#define ECHO_CARDS 2
#include "board.h"
#include "echo.h"

void enter(u64 hart)
{
	int slot = 0;
	if (hart)
		helper();
	while (KIND(slot) != 1)
		slot++;
	start_echo(slot);
	TIMER();
	for (;;) {
		WAIT(echo_due());
		echo();
	}
}

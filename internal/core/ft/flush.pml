// SPDX-License-Identifier: Apache-2.0

/* Rule 17 of package ft, deferred flushes: a model for spin. make trial T=model checks it, and that each of its parts
   is needed: without it (-DNO_...) a property fails. Who may be the primary is the matter of the other two models.

   Three hosts have two disks each. The guest makes three writes, to the disks in turn, and flushes after each.
   It answers a client after the second and the third flush:

       entry   1 write   2 flush   3 done     4 write   5 flush   6 done   7 answer     8 write   9 flush   10 done   11 answer

   A host's cache may store any write at any time, and a flush may take for ever. All hosts may lose power in any
   state, and keep only what is stable, so Power checks each state. Up to two copies are lost, in any order.
   Any copy may be of a release that does not defer. The primary sees a backup's progress directly: that only
   grows, so an acknowledgement that is late allows nothing more. */

#define HOSTS 3
#define LAST  11

#define WRITE(e)  (e == 1 || e == 4 || e == 8)
#define FLUSH(e)  (e == 2 || e == 5 || e == 9)
#define DONE(e)   (e == 3 || e == 6 || e == 10)
#define BIT(e)    (e < 4 -> 1 : (e < 8 -> 2 : 4))	// of the write that an entry belongs to
#define DISK(e)   (BIT(e) == 2 -> 2 : 5)		// the writes to that disk

byte lead, length;		// the primary, and its log
byte received[HOSTS], executed[HOSTS];
byte asked[HOSTS], flushed[HOSTS];	// the entry of the last flush that was begun, and that has ended
byte cached[HOSTS], stable[HOSTS];	// writes, as bits
bool dead[HOSTS], old[HOSTS];
bool member[HOSTS] = true;	// the primary waits for it
bool current[HOSTS] = true;	// the VM may start from its disks
byte owed[2];			// the last deferred entry before each answer
byte told;			// the writes that clients know of
byte faults = 2;

#define BACKUP(h) (h != lead && member[h])
#define ALL(p)    ((!BACKUP(0) || p(0)) && (!BACKUP(1) || p(1)) && (!BACKUP(2) || p(2)))

#define KNOWS(h)   (!old[h])
#define DID(h)     (flushed[h] >= length)
#define HAS(h)     (received[h] > executed[me])
#define HAS7(h)    (received[h] >= 7 && (executed[h] >= owed[0] || SPARED(h)))
#define HAS11(h)   (received[h] >= 11 && (executed[h] >= owed[1] || SPARED(h)))

#ifdef NO_FALLBACK
#define DEFERS (!old[lead])
#else
#define DEFERS (!old[lead] && ALL(KNOWS))
#endif
#if defined NO_WAIT
#define SPARED(h) true
#elif defined NO_ALL
#define SPARED(h) (h == 2)
#else
#define SPARED(h) false
#endif
#ifdef NO_ORDER	// the first flush alone is overtaken
#define OWN(h) (h != lead && executed[h] < 3 || flushed[h] >= executed[h])
#else
#define OWN(h) (flushed[h] >= executed[h])
#endif

inline execute(h) {
	executed[h]++;
	if
	:: WRITE(executed[h]) -> cached[h] = cached[h] | BIT(executed[h])
	:: FLUSH(executed[h]) -> asked[h] = executed[h]
	:: else
	fi
}

inline owe(e) {
	if
	:: e <= 7 -> owed[0] = e
	:: else
	fi;
	owed[1] = e
}

/* A claim names the backups that remain, and makes all other disks stale. */
inline claim() {
	for (i : 0 .. HOSTS - 1) {
		if
		:: dead[i] -> member[i] = false; current[i] = false
		:: else
		fi
	}
	i = 0
}

proctype Copy(byte me) {
	byte i;
end:	do
	/* The disks. */
	:: d_step { !dead[me] && asked[me] > flushed[me] ->
		stable[me] = stable[me] | cached[me] & DISK(asked[me]); flushed[me] = asked[me] }
	:: d_step { !dead[me] && cached[me] > stable[me] -> stable[me] = stable[me] | (cached[me] > 3 -> 4 : (cached[me] > 1 -> 2 : 1)) }

	/* A backup executes what all the others have (rule 13), and a completion only when its own disk is done. */
	:: d_step { !dead[me] && BACKUP(me) && !dead[lead] && received[me] < length -> received[me]++ }
	:: d_step { !dead[me] && executed[me] < received[me] && (me == lead || ALL(HAS)) && (!DONE(executed[me] + 1) || OWN(me)) ->
		execute(me) }

	/* The primary's guest runs. It is told of a flush when all have done it, or it is deferred. */
	:: d_step { me == lead && !dead[me] && executed[me] == length && length < LAST &&
			(!DONE(length + 1) || flushed[me] == length && (DEFERS || ALL(DID))) ->
		if
		:: DONE(length + 1) && !ALL(DID) -> owe(length + 1)
		:: else
		fi;
		length++; received[me] = length; execute(me) }

	/* Answers leave. */
	:: d_step { me == lead && !dead[me] && executed[me] >= 7 && told < 3 && ALL(HAS7) -> told = 3 }
	:: d_step { me == lead && !dead[me] && executed[me] >= 11 && told == 3 && ALL(HAS11) -> told = 7 }

	/* A copy is lost, or its disk fails or hangs and it is given up. */
	:: d_step { faults > 0 && !dead[me] -> faults--; dead[me] = true }
	:: d_step { me == lead && !dead[me] && (BACKUP(0) && dead[0] || BACKUP(1) && dead[1] || BACKUP(2) && dead[2]) ->
#ifdef NO_STALE
		for (i : 0 .. HOSTS - 1) { member[i] = member[i] && !dead[i] }
		i = 0
#else
		claim()
#endif
		}

	/* A backup takes over. It can't know which of the former primary's flushes were deferred. */
	:: d_step { BACKUP(me) && !dead[me] && dead[lead] ->
		lead = me; length = received[me]; claim();
		for (i : 0 .. HOSTS - 1) { received[i] = (received[i] > length -> length : received[i]) }
		i = 0; owed[0] = 0; owed[1] = 0;
#ifndef NO_INHERIT
		if
		:: !old[me] -> owed[0] = length; owed[1] = length
		:: else
		fi
#endif
		}
	od
}

/* The VM may start from any current disk, which has all that was told. And no host has a write without those that
   were flushed before it. */
#define WHOLE(h)   (!current[h] || (told & stable[h]) == told)
#define ORDERED(h) (stable[h] == 0 || stable[h] == 1 || stable[h] == 3 || stable[h] == 7)

active proctype Power() {
end:	atomic { !(WHOLE(0) && WHOLE(1) && WHOLE(2) && ORDERED(0) && ORDERED(1) && ORDERED(2)) -> assert(false) }
}

#ifdef REACH	// this assertion must fail: the model does get as far as the last answer, with a flush deferred and no copy lost
active proctype Reached() {
end:	atomic { told == 7 && owed[1] > 0 && faults == 2 -> assert(false) }
}
#endif

init {
	atomic {
		if
		:: old[0] = true
		:: old[1] = true
		:: skip
		fi;
		run Copy(0); run Copy(1); run Copy(2)
	}
}

// SPDX-License-Identifier: Apache-2.0

/* A clone onto kept memory (reuse.go): a model for spin. make trial T=model checks that the Target ends with the memory that
   the Source had at Freeze, and that this fails without any one rule (-DNO_...).

   There are two pages, which hold 0, 1 or 2. Both sides start with any content. The guest writes three times, at any moment up
   to Freeze, and may write back what the Target had. A tag is the content itself, so different pages never match. */

#define PAGES 2

byte source[PAGES], target[PAGES];
bool due[PAGES] = true;	// not looked at since it was last written
byte tag[PAGES];	// as the Source has it; 0 if the page is not listed
byte listed;		// the lists are complete before this page
bool skipped[PAGES], frozen;

chan tags = [PAGES] of { byte };
chan pages = [PAGES] of { byte, byte };

proctype Guest() {
	byte writes, p;
end:	do
	:: atomic { writes < 3 && !frozen ->
		select(p : 0 .. 1);
		if
		:: source[p] = 0
		:: source[p] = 1
		:: source[p] = 2
		fi;
#ifdef NO_TRACK
		due[p] = !skipped[p];
#else
		due[p] = true;
#endif
		writes++; p = 0 }
	od
}

proctype Target() {
	byte next, p, content;
end:	do
	:: atomic { next < PAGES -> tags!target[next]; next++ }
	:: atomic { pages?p, content -> target[p] = content; p = 0; content = 0 }
	od
}

#if defined(NO_TAG)
#define SAME (round == 0 && (tag[p] != 0) == (source[p] != 0))
#elif defined(NO_ZERO)
#define SAME (round == 0 && (tag[p] == source[p] || source[p] == 0))
#elif defined(NO_FIRST)
#define SAME (tag[p] == source[p])
#else
#define SAME (round == 0 && tag[p] == source[p])
#endif

#ifdef NO_WAIT
#define KNOWN true
#else
#define KNOWN (p < listed)
#endif

proctype Source() {
	byte round, p;
	do
	:: atomic { nempty(tags) -> tags?tag[listed]; listed++ }
	:: atomic { p < PAGES && KNOWN && nfull(pages) ->
		if
		:: !due[p]
		:: due[p] && SAME -> skipped[p] = true
		:: else -> pages!p, source[p]
		fi;
		due[p] = false; p++ }
	:: atomic { p == PAGES && !frozen -> round++; p = 0; frozen = (round == 2) }
	:: p == PAGES && frozen && empty(pages) -> break
	od;
	assert(target[0] == source[0] && target[1] == source[1])
}

init {
	byte p, content;
	atomic {
		for (p : 0 .. 1) {
			select(content : 0 .. 2); source[p] = content;
			select(content : 0 .. 2); target[p] = content
		}
		run Guest(); run Target(); run Source()
	}
}

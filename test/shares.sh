#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Divides the long tests into shares, and prints the number, the package and the tests of each.
# Tests that match the argument are left out. Three end-to-end tests run at the same time, so that many make a share.
set -eu
git grep -lF 'tier.Long(' '*_test.go' | xargs awk -v without="$1" '
	/^func / { test = $2; sub(/\(.*/, "", test) }
	/tier\.Long\(/ && test !~ without && !seen[FILENAME, test]++ {
		if (test !~ /^Test/) { print FILENAME ": call tier.Long in the test itself, or it gets no share" >"/dev/stderr"; exit 1 }
		dir = FILENAME; sub(/\/[^\/]*$/, "", dir)
		if (dir != last || dir ~ /e2e/ && size == 3) { share[++n] = "./" dir " " test; size = 0 } else share[n] = share[n] "|" test
		last = dir; size++
	}
	END { for (i = 1; i <= n; i++) print i, share[i] }'

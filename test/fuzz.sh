#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# fuzz.sh TIME [WORDS] runs each fuzz target whose name has WORDS for TIME, one on each CPU. Their logs are in bin/fuzz.
# A failing input is in testdata/fuzz: keep it there as a test.
set -u
export time=$1 logs=bin/fuzz
rm -rf $logs && mkdir -p $logs || exit 1

# Go's fuzzer sometimes takes the end of its time for a failure, so a target that fails without such an input runs once more.
fuzz() {
	local dir=$1 target=$2 log=$logs/${1//\//-}-$2.log
	for _ in 1 2; do
		if "${GO:-go}" test -run '^$' -fuzz "^$target\$" -fuzztime "$time" -fuzzminimizetime 1s -parallel 1 "./$dir" >"$log" 2>&1; then
			echo "$(grep -o 'execs: [0-9]*' "$log" | awk '{ n = $2 } END { print n + 0 }') inputs: $dir $target" | tee -a $logs/passed
			return
		fi
		test -z "$(git status --porcelain "$dir/testdata")" || break
	done
	cat "$log"
	echo "$dir $target" >>$logs/failed
}
export -f fuzz

git grep --untracked -o "^func Fuzz\w*${2:-}\w*" -- '*_test.go' | sed 's|/[^/]*:func | |' | xargs -rL1 -P "$(nproc)" bash -c 'fuzz "$@"' fuzz
if [ -e $logs/failed ]; then
	echo "These targets failed: $(paste -sd, $logs/failed)." | tee -a "${TANDEM_RESULT:-/dev/null}"
	exit 1
fi
test -e $logs/passed || { echo "no fuzz target has that name: leave out FUZZ"; exit 1; }
sort -n $logs/passed | awk '{ n[NR] = $1 } END { printf "None of %d targets failed. A target tried %d inputs in the median, and %d at least.\n", NR, n[int((NR + 1) / 2)], n[1] }' |
	tee -a "${TANDEM_RESULT:-/dev/null}"

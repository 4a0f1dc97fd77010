#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# licences.sh PACKAGE ALLOWED: prints the licences and notices of all that the Go program in the directory PACKAGE links.
# It fails if one is unknown, or not in the list ALLOWED. GO_LICENSES names that tool.
set -eu
GOROOT=$("${GO:-go}" env GOROOT) # without this, a go-licenses that was built with -trimpath takes all code for Go's own
export GOROOT LC_ALL=C PATH="$GOROOT/bin:$PATH"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$1"
{ "$GO_LICENSES" check --ignore tandem --allowed_licenses "$2" . && "$GO_LICENSES" save --ignore tandem --save_path "$work/saved" .; } 2>"$work/said" || {
	grep -v -e 'non-Go code' -e '^/' "$work/said"
	echo "$1 may link only code under $2: see docs/internals/extending.md"
	exit 1
} >&2

echo "This program contains Go's standard library and these Go modules. Their source is at the addresses that their names give."
echo
go list -deps -f '{{with .Module}}{{.Path}} {{.Version}}{{end}}' . | grep -v '^tandem' | sort -u
echo
cd "$work/saved" # which is missing if the tool has found nothing
mkdir go
cp "$GOROOT/LICENSE" go || cp "/usr/share/doc/golang-${GOROOT##*-}-go/copyright" go/LICENSE # where Debian keeps it
find -- * -type f -regextype egrep -iregex '.*/((un)?licen[cs]e|copying|notice)[^/]*' | sort | xargs tail -v -n +1

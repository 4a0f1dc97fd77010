#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# make install: the program, and what it writes of itself, below $PREFIX, with $DESTDIR
# before it. The units call the program where it is.
set -eu
umask 022
program=$1 to=$DESTDIR$PREFIX
units=$to/lib/systemd/system share=$to/share
mkdir -p "$to/bin" "$units" "$to/lib/sysusers.d" "$share/man/man1" "$share/tandem/etc" \
	"$share/bash-completion/completions" "$share/zsh/site-functions" "$share/fish/vendor_completions.d"

[ -n "$DESTDIR" ] || [ "$(id -u)" != 0 ] || INSTALLED=$to/bin/tandem sh "$(dirname "$0")/upgrade.sh"
install -m 755 "$program" "$to/bin/tandem"
"$program" man "$share/man/man1" >/dev/null
gzip -nf9 "$share"/man/man1/tandem*.1
"$program" completion bash >"$share/bash-completion/completions/tandem"
"$program" completion zsh >"$share/zsh/site-functions/_tandem"
"$program" completion fish >"$share/fish/vendor_completions.d/tandem.fish"

from=$(dirname "$0")
for unit in "$from"/*.service; do
	sed "s|/usr/bin/tandem|$PREFIX/bin/tandem|" "$unit" >"$units/${unit##*/}"
done
install -m 644 "$from/tandem.sysusers" "$to/lib/sysusers.d/tandem.conf"
install -m 644 "$from"/etc/* "$share/tandem/etc"
echo "tandem is in $to/bin"

#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Runs before the files are replaced.
set -e

# Up to 0.10.0, a store took --folder for --dir.
old='(^|[^[:alnum:]/._-])--folder([^[:alnum:]/._-]|$)'
if grep -Eqs "$old" /etc/tandem/store; then
	sed -Ei --follow-symlinks "s#$old#\\1--dir\\2#g" /etc/tandem/store ||
		echo "tandem: replace --folder by --dir in /etc/tandem/store before the store's next start" >&2
fi

# Up to 0.10.0, a store or a switch admitted everybody without being told to. Those that are in use
# get a note, so that they still do after their next restart.
installed=${INSTALLED:-/usr/bin/tandem}
if [ ! -x "$installed" ] || "$installed" store --insecure --help >/dev/null 2>&1; then
	exit 0 # a first installation, or the installed release has the flag
fi
for unit in tandem-store tandem-switch; do
	if systemctl --quiet is-enabled $unit 2>/dev/null || systemctl --quiet is-active $unit 2>/dev/null; then
		(umask 077 && mkdir -p /var/lib/$unit && touch /var/lib/$unit/upgraded) ||
			echo "tandem: $unit may need --tls or --insecure at its next start" >&2
	fi
done

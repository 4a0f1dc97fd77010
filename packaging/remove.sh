#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Before the package goes for good (not before an upgrade, which stops nothing): who
# would look after VMs' copies here? Protected VMs go on elsewhere. Data stay.
set -e
case "$1" in
remove | 0) ;;
*) exit 0 ;;
esac
if [ -d /run/systemd/system ]; then
	systemctl kill tandem-node || true # all its processes, copies too
	systemctl disable --now tandem-node tandem-witness tandem-store tandem-switch || true
	systemctl stop 'tandem-witness@*' || true
fi

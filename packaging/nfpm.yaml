# SPDX-License-Identifier: Apache-2.0
# make packages puts values for the words between @.
name: tandem
arch: @ARCH@
platform: linux
version: "@VERSION@"
version_schema: none
section: admin
priority: optional
maintainer: The tandem authors <tandem@localhost>
description: |
  Fault-tolerant virtual machines by deterministic replay
  tandem runs a virtual machine twice, on two hosts, in virtual lockstep. When a
  host dies the other copy carries on from the same instruction: TCP connections
  stay open, no acknowledged write is lost, and the guest knows nothing of it.
  Guests are x86-64 or 64-bit RISC-V Linux systems. It is one static binary.
license: Apache-2.0
recommends:
  - ca-certificates
rpm:
  group: System/Emulators
  buildhost: localhost
contents:
  - {src: "@DIST@/@ARCH@/tandem", dst: /usr/bin/tandem, file_info: {mode: 0755}}
  - {src: "@DIST@/man/*.1.gz", dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: "@DIST@/completion/tandem.bash", dst: /usr/share/bash-completion/completions/tandem, file_info: {mode: 0644}}
  - {src: "@DIST@/completion/_tandem", dst: /usr/share/zsh/vendor-completions/_tandem, file_info: {mode: 0644}, packager: deb}
  - {src: "@DIST@/completion/_tandem", dst: /usr/share/zsh/site-functions/_tandem, file_info: {mode: 0644}, packager: rpm}
  - {src: "@DIST@/completion/tandem.fish", dst: /usr/share/fish/vendor_completions.d/tandem.fish, file_info: {mode: 0644}}
  - {src: packaging/tandem-node.service, dst: /usr/lib/systemd/system/tandem-node.service, file_info: {mode: 0644}}
  - {src: "packaging/tandem-witness@.service", dst: "/usr/lib/systemd/system/tandem-witness@.service", file_info: {mode: 0644}}
  - {src: packaging/tandem-witness.service, dst: /usr/lib/systemd/system/tandem-witness.service, file_info: {mode: 0644}}
  - {src: packaging/tandem-store.service, dst: /usr/lib/systemd/system/tandem-store.service, file_info: {mode: 0644}}
  - {src: packaging/tandem-switch.service, dst: /usr/lib/systemd/system/tandem-switch.service, file_info: {mode: 0644}}
  - {src: packaging/tandem.sysusers, dst: /usr/lib/sysusers.d/tandem.conf, file_info: {mode: 0644}}
  - {src: packaging/etc/store, dst: /etc/tandem/store, type: config|noreplace, file_info: {mode: 0644}}
  - {src: packaging/etc/switch, dst: /etc/tandem/switch, type: config|noreplace, file_info: {mode: 0644}}
  - {dst: /var/lib/tandem-store, type: dir, file_info: {mode: 0700}}
  - {src: packaging/monitoring/tandem.rules.yml, dst: /usr/share/tandem/tandem.rules.yml, file_info: {mode: 0644}}
  - {src: packaging/monitoring/tandem.grafana.json, dst: /usr/share/tandem/tandem.grafana.json, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/tandem/copyright, file_info: {mode: 0644}, packager: rpm}
  - {src: packaging/copyright, dst: /usr/share/doc/tandem/copyright, file_info: {mode: 0644}, packager: deb}
  - {src: "@DIST@/changelog.gz", dst: /usr/share/doc/tandem/changelog.gz, file_info: {mode: 0644}, packager: deb}
  - {src: packaging/tandem.lintian, dst: /usr/share/lintian/overrides/tandem, file_info: {mode: 0644}, packager: deb}
  - {src: "@DIST@/@ARCH@/NOTICES", dst: /usr/share/doc/tandem/NOTICES, file_info: {mode: 0644}}
  - {src: "@DIST@/@ARCH@/sbom.cdx.json", dst: /usr/share/doc/tandem/sbom.cdx.json, file_info: {mode: 0644}}
  - {src: README.md, dst: /usr/share/doc/tandem/README.md, file_info: {mode: 0644}}
  - {src: CHANGELOG.md, dst: /usr/share/doc/tandem/CHANGELOG.md, file_info: {mode: 0644}}
  - {src: "docs/*.md", dst: /usr/share/doc/tandem/docs/, file_info: {mode: 0644}}
  - {src: "docs/start/*", dst: /usr/share/doc/tandem/docs/start/, file_info: {mode: 0644}}
  - {src: "docs/run/*", dst: /usr/share/doc/tandem/docs/run/, file_info: {mode: 0644}}
  - {src: "docs/data/*", dst: /usr/share/doc/tandem/docs/data/, file_info: {mode: 0644}}
  - {src: "docs/guests/*", dst: /usr/share/doc/tandem/docs/guests/, file_info: {mode: 0644}}
  - {src: "docs/reference/*", dst: /usr/share/doc/tandem/docs/reference/, file_info: {mode: 0644}}
  - {src: "docs/internals/*.md", dst: /usr/share/doc/tandem/docs/internals/, file_info: {mode: 0644}}
scripts:
  preinstall: packaging/upgrade.sh
  postinstall: packaging/reload.sh
  preremove: packaging/remove.sh
  postremove: packaging/reload.sh

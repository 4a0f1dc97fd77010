# SPDX-License-Identifier: Apache-2.0
# make packages puts values for the words between @.
name: tandem-automation
arch: @ARCH@
platform: linux
version: "@VERSION@"
version_schema: none
section: admin
priority: optional
maintainer: The tandem authors <tandem@localhost>
description: |
  Ansible role and OpenTofu provider for tandem
  The role builds and upgrades a tandem cluster, and the provider for OpenTofu
  and Terraform manages its virtual machines. Install this package on the
  machine from which you administer the cluster.
license: Apache-2.0
suggests:
  - ansible-core
rpm:
  group: System/Emulators
  buildhost: localhost
contents:
  - {src: "@DIST@/ansible/roles/tandem", dst: /usr/share/ansible/roles/tandem, type: tree}
  - {src: "ansible/*.yml", dst: /usr/share/tandem-automation/, file_info: {mode: 0644}}
  - {src: "@DIST@/@ARCH@/plugins/tandem.internal", dst: /usr/share/terraform/plugins/tandem.internal, type: tree}
  - {src: LICENSE, dst: /usr/share/doc/tandem-automation/copyright, file_info: {mode: 0644}, packager: rpm}
  - {src: packaging/copyright, dst: /usr/share/doc/tandem-automation/copyright, file_info: {mode: 0644}, packager: deb}
  - {src: "@DIST@/changelog.gz", dst: /usr/share/doc/tandem-automation/changelog.gz, file_info: {mode: 0644}, packager: deb}
  - {src: packaging/tandem-automation.lintian, dst: /usr/share/lintian/overrides/tandem-automation, file_info: {mode: 0644}, packager: deb}
  - {src: docs/run/automation.md, dst: /usr/share/doc/tandem-automation/automation.md, file_info: {mode: 0644}}

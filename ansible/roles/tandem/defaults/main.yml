# SPDX-License-Identifier: Apache-2.0
# docs/run/automation.md describes these variables.
tandem_package: ""
tandem_address: "{{ ansible_host if ansible_host | default('') is match('[0-9.]+$|.*:') else ansible_facts.default_ipv4.address }}"
tandem_bridge: br0
tandem_api: ""
tandem_ca_file: ""
tandem_server_flags: []
tandem_witness_flags: []
tandem_join_flags: []
tandem_wait_minutes: 30
tandem_replace_copies: true

# SPDX-License-Identifier: Apache-2.0
tandem_witness: "{{ 'tandem_witnesses' in group_names }}"
tandem_daemon: "{{ 'witness' if tandem_witness else 'node' }}"
tandem_unit: tandem-{{ tandem_daemon }}
tandem_drop_in: /etc/systemd/system/{{ tandem_unit }}.service.d/ansible.conf
tandem_flags: "{{ tandem_witness_flags if tandem_witness else (['--api', tandem_api] if tandem_api else []) + tandem_server_flags }}"
tandem_settings: /var/lib/tandem/node.json
tandem_retries: "{{ tandem_wait_minutes | int * 30 }}" # two seconds apart

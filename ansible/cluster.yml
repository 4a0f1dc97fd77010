# SPDX-License-Identifier: Apache-2.0
# Takes the hosts of the groups tandem_servers and tandem_witnesses to a working cluster. See docs/run/automation.md.
- name: Set up the cluster
  hosts: tandem_servers:tandem_witnesses
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [tandem]

- name: Restart the daemons whose flags have changed
  hosts: tandem_witnesses:tandem_servers
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - ansible.builtin.import_role: {name: tandem, tasks_from: restart}

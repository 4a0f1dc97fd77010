# SPDX-License-Identifier: Apache-2.0
# Upgrades a cluster to tandem_package while its VMs keep running. See docs/run/automation.md.
- name: Upgrade one host at a time
  hosts: tandem_witnesses:tandem_servers
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - ansible.builtin.import_role: {name: tandem, tasks_from: package}
    - ansible.builtin.import_role: {name: tandem, tasks_from: restart}

- name: Replace the copies that run an older program
  hosts: tandem_servers
  become: true
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  tasks:
    - ansible.builtin.import_role: {name: tandem, tasks_from: copies}
      when: tandem_replace_copies | bool

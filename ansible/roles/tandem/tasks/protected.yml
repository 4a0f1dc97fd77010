# SPDX-License-Identifier: Apache-2.0
- name: Wait until all hosts are up
  ansible.builtin.command: tandem nodes --format json
  register: tandem_nodes
  until: tandem_nodes.rc == 0 and tandem_nodes.stdout | from_json | map(attribute='health', default='up') | reject('eq', 'up') | length == 0
  retries: "{{ tandem_retries }}"
  delay: 2
  changed_when: false
  check_mode: false

- name: Wait until all running VMs with fault tolerance are protected
  ansible.builtin.command: tandem list --format json
  register: tandem_vms
  until: >-
    tandem_vms.rc == 0 and tandem_vms.stdout | from_json | selectattr('ft') | selectattr('power') | rejectattr('protected') | rejectattr('paired', 'defined')
    | map(attribute='primary.state', default='') | reject('eq', 'powered off') | length == 0
  retries: "{{ tandem_retries }}"
  delay: 2
  changed_when: false
  check_mode: false

# SPDX-License-Identifier: Apache-2.0
# All servers of the inventory are asked, so that a run for some hosts only never founds a second cluster.
- name: Find out which servers are members
  ansible.builtin.stat: {path: "{{ tandem_settings }}", get_checksum: false}
  delegate_to: "{{ item }}"
  loop: "{{ groups.tandem_servers }}"
  run_once: true
  register: tandem_servers_found

- name: Choose the server that admits the others
  ansible.builtin.set_fact:
    tandem_founded: "{{ members | length > 0 }}"
    tandem_founder: "{{ (members + groups.tandem_servers) | first }}"
  vars:
    members: "{{ tandem_servers_found.results | selectattr('stat.exists') | map(attribute='item') }}"

- name: Found the cluster
  ansible.builtin.command:
    argv: "{{ ['tandem', 'cluster', 'init', '--name', inventory_hostname, '--address', tandem_address] + tandem_join_flags }}"
  register: tandem_init
  failed_when: false
  no_log: true # it prints a token
  when: inventory_hostname == tandem_founder and not tandem_founded

- name: Report why the cluster could not be founded
  ansible.builtin.fail: {msg: "{{ tandem_init.stderr }}"}
  when: tandem_init.rc | default(0) != 0

- name: Find out whether this host is a member
  ansible.builtin.stat: {path: "{{ tandem_settings }}", get_checksum: false}
  register: tandem_member

- name: Join
  when: not tandem_member.stat.exists
  block:
    - name: Get a token
      ansible.builtin.command: tandem cluster token
      delegate_to: "{{ tandem_founder }}"
      register: tandem_token
      failed_when: false
      no_log: true

    - name: Report why there is no token
      ansible.builtin.fail: {msg: "{{ tandem_founder }}: {{ tandem_token.stderr }}"}
      when: tandem_token.rc != 0

    - name: Join the cluster
      ansible.builtin.command:
        argv: >-
          {{ ['tandem', 'cluster', 'join', '-', '--name', inventory_hostname, '--address', tandem_address]
             + (['--witness'] if tandem_witness else []) + tandem_join_flags }}
        stdin: "{{ tandem_token.stdout }}"
      throttle: 1

- name: Wait until the cluster has the hosts of this run
  ansible.builtin.command: tandem nodes --format json
  register: tandem_nodes
  until: tandem_nodes.rc == 0 and ansible_play_hosts | difference(tandem_nodes.stdout | from_json | selectattr('health', 'defined') | selectattr('health', 'eq', 'up') | map(attribute='name')) | length == 0
  retries: 60
  delay: 2
  changed_when: false
  check_mode: false

# SPDX-License-Identifier: Apache-2.0
- name: Check the inventory
  ansible.builtin.assert:
    that: groups.tandem_servers | default([]) | length > 0 and (('tandem_servers' in group_names) != tandem_witness)
    fail_msg: Put each host into either tandem_servers or tandem_witnesses, and at least one into tandem_servers.
    quiet: true

- name: Install what Ansible needs on an empty host
  ansible.builtin.raw: >-
    sh -c 'if python3 -c "import apt" 2>/dev/null && command -v ip && command -v xz; then exit 0; fi;
    apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends python3 python3-apt iproute2 xz-utils &&
    echo tandem-installed'
  register: tandem_bootstrap
  changed_when: "'tandem-installed' in tandem_bootstrap.stdout"

- name: Gather facts
  ansible.builtin.setup:
    gather_subset: [network]

- name: Look for the program
  ansible.builtin.stat: {path: /usr/bin/tandem, get_checksum: false}
  register: tandem_program

- name: Install the package, unless that would be an upgrade
  ansible.builtin.import_tasks: package.yml
  when: not tandem_program.stat.exists

- name: Make the bridge
  ansible.builtin.include_tasks: bridge.yml
  when: not tandem_witness and tandem_bridge | length > 0 and tandem_bridge not in ansible_facts.interfaces

- name: Make the directory for the daemon's flags
  ansible.builtin.file: {path: "{{ tandem_drop_in | dirname }}", state: directory, mode: "0755"}

- name: Set the daemon's flags
  ansible.builtin.template: {src: drop-in.j2, dest: "{{ tandem_drop_in }}", mode: "0644"}

- name: Enable and start the daemon
  ansible.builtin.systemd: {name: "{{ tandem_unit }}", enabled: true, state: started, daemon_reload: true}

- name: Form the cluster
  ansible.builtin.import_tasks: join.yml

- name: Fetch the cluster's CA certificate
  ansible.builtin.fetch: {src: /var/lib/tandem/pki/ca.pem, dest: "{{ tandem_ca_file }}", flat: true}
  run_once: true
  when: tandem_ca_file | length > 0

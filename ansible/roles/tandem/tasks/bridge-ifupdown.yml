# SPDX-License-Identifier: Apache-2.0
- name: Install bridge-utils
  ansible.builtin.apt: {name: bridge-utils, update_cache: true}

- name: Describe the bridge
  ansible.builtin.template: {src: interfaces.j2, dest: "/etc/network/interfaces.d/{{ tandem_bridge }}", mode: "0644"}

- name: Remove the card's own configuration, and keep a backup of the file
  ansible.builtin.replace:
    path: /etc/network/interfaces
    regexp: '^(auto|allow-hotplug) +{{ card }} *\n|^iface +{{ card }} .*\n((?!(iface|auto|allow-|source|mapping)).*\n)*'
    backup: true
  vars:
    card: "{{ tandem_port.ifname | regex_escape }}"
  register: tandem_interfaces

- name: Choose the command that activates the bridge
  ansible.builtin.set_fact:
    tandem_activate: >-
      ifdown --interfaces {{ tandem_interfaces.backup_file | default('/etc/network/interfaces') | quote }} {{ tandem_port.ifname | quote }};
      ip address flush dev {{ tandem_port.ifname | quote }}; ifup {{ tandem_bridge | quote }}

# SPDX-License-Identifier: Apache-2.0
- name: Ask systemd-resolved for the card's name servers, if it runs
  ansible.builtin.command:
    argv: [sh, -c, 'resolvectl dns "$0" || true', "{{ tandem_port.ifname }}"]
  register: tandem_resolved
  changed_when: false
  check_mode: false

- name: Write the files of systemd-networkd
  ansible.builtin.template: {src: "{{ item.src }}", dest: "/etc/systemd/network/05-{{ item.dest }}", mode: "0644"}
  loop:
    - {src: bridge.netdev.j2, dest: "{{ tandem_bridge }}.netdev"}
    - {src: bridge.network.j2, dest: "{{ tandem_bridge }}.network"}
    - {src: port.network.j2, dest: "{{ tandem_port.ifname }}.network"}

- name: Choose the command that activates the bridge
  ansible.builtin.set_fact:
    tandem_activate: >-
      systemctl enable systemd-networkd && systemctl restart systemd-networkd &&
      /usr/lib/systemd/systemd-networkd-wait-online --timeout 60 --interface {{ tandem_bridge | quote }}:routable

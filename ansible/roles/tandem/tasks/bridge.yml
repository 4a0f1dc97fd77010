# SPDX-License-Identifier: Apache-2.0
# The card that has tandem_address becomes the bridge's port. The bridge gets the card's MAC address, its
# permanent addresses, tandem_address and the default route. docs/run/network.md has the same recipes for a shell.
- name: Read the host's addresses
  ansible.builtin.command: ip -json address show
  register: tandem_links
  changed_when: false
  check_mode: false

- name: Find the card that has the host's address
  ansible.builtin.set_fact:
    tandem_port: "{{ item }}"
    tandem_addresses: >-
      {{ item.addr_info | selectattr('scope', 'eq', 'global') | rejectattr('dynamic', 'defined')
         | union(item.addr_info | selectattr('local', 'eq', tandem_address)) }}
    tandem_gateways: >-
      {{ [ansible_facts.default_ipv4, ansible_facts.default_ipv6] | selectattr('gateway', 'defined')
         | selectattr('interface', 'eq', item.ifname) | map(attribute='gateway') }}
  loop: "{{ tandem_links.stdout | from_json }}"
  loop_control: {label: "{{ item.ifname }}"}
  when: tandem_address in item.addr_info | map(attribute='local')

- name: Check the address
  ansible.builtin.assert:
    that: tandem_port is defined
    fail_msg: No card has the address {{ tandem_address }}. Set tandem_address to one of this host's own addresses.
    quiet: true

- name: Find out which program manages the card
  ansible.builtin.shell: |
    card={{ tandem_port.ifname | quote }}
    if [ -e "/sys/class/net/$card/bridge" ]; then echo "another bridge"
    elif systemctl is-active --quiet NetworkManager; then echo NetworkManager
    elif ls /etc/netplan/*.yaml >/dev/null 2>&1; then echo netplan
    elif ! ifquery "$card" >/dev/null 2>&1; then echo systemd-networkd
    elif grep -q "^iface $card " /etc/network/interfaces && grep -q '^source.*interfaces[.]d' /etc/network/interfaces; then echo ifupdown
    else echo "ifupdown, with files of your own"
    fi
  register: tandem_manager
  changed_when: false
  check_mode: false

- name: Check that the role can configure that program
  ansible.builtin.assert:
    that: tandem_manager.stdout in ['systemd-networkd', 'ifupdown']
    fail_msg: >-
      {{ tandem_port.ifname }} is managed by {{ tandem_manager.stdout }}, so the role can't make the bridge {{ tandem_bridge }}.
      Make it as docs/run/network.md shows, or set tandem_bridge to a bridge that exists.
    quiet: true

- name: Configure the bridge
  ansible.builtin.include_tasks: bridge-{{ tandem_manager.stdout }}.yml

# The host is off the network for a moment, and the command must end even if the connection does.
- name: Move the address to the bridge
  ansible.builtin.shell: "{{ tandem_activate }}"
  async: 120
  poll: 2

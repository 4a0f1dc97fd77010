# SPDX-License-Identifier: Apache-2.0
# A handover to a backup ends the primary and starts one new copy. So three of them replace up to three copies.
- ansible.builtin.import_tasks: protected.yml

- name: Replace the copies of each protected VM, once all daemons run the same program
  ansible.builtin.include_tasks: handover.yml
  loop: "{{ tandem_vms.stdout | from_json | selectattr('ft') | map(attribute='name') | product([1, 2, 3]) | map('first') }}"
  loop_control: {loop_var: tandem_vm_name}
  when: tandem_nodes.stdout | from_json | map(attribute='program') | unique | length == 1

- name: Name the VMs that keep their program
  ansible.builtin.debug:
    msg: "{{ item.name }} has no backup. It keeps the older program until you migrate it or start it again."
  loop: "{{ tandem_vms.stdout | from_json | rejectattr('ft') | selectattr('primary.program', 'defined') }}"
  loop_control: {label: "{{ item.name }}"}
  when: item.primary.program != (tandem_nodes.stdout | from_json)[0].program

# SPDX-License-Identifier: Apache-2.0
- name: Hand over if a copy runs an older program
  vars:
    program: "{{ (tandem_nodes.stdout | from_json)[0].program }}"
    vm: "{{ tandem_vms.stdout | from_json | selectattr('name', 'eq', tandem_vm_name) | first }}"
    backups: "{{ [vm.backup] + vm.more_backups | default([]) }}"
    older_backups: "{{ backups | rejectattr('program', 'eq', program) }}"
  block:
    - name: Hand over to a backup of {{ tandem_vm_name }}
      ansible.builtin.command:
        argv: [tandem, migrate, "{{ tandem_vm_name }}", --to, "{{ (older_backups + backups)[0].node }}"]
      register: tandem_handover
      when: vm.paired | default(vm.protected) and (vm.primary.program != program or older_backups | length > 0)

    - ansible.builtin.include_tasks: protected.yml
      when: tandem_handover is changed

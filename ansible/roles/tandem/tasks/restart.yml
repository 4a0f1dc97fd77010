# SPDX-License-Identifier: Apache-2.0
# This asks the running daemon instead of using a handler, so that a run which was interrupted is completed by the next.
- name: Find out whether the daemon is older than its program or its flags
  ansible.builtin.shell: |
    pid=$(systemctl show --property MainPID --value {{ tandem_unit }})
    started=$(TZ=UTC systemctl show --property ExecMainStartTimestamp --value {{ tandem_unit }})
    flags=$(stat --format %Y {{ tandem_drop_in }} 2>/dev/null || echo 0)
    [ "/proc/$pid/exe" -ef /usr/bin/tandem ] && [ "$flags" -le "$(date --date "$started" +%s)" ] || echo outdated
  register: tandem_running
  changed_when: false
  check_mode: false

- name: Restart the daemon while the cluster can do without it
  when: tandem_running.stdout == 'outdated'
  block:
    - ansible.builtin.import_tasks: protected.yml

    - name: Restart the daemon
      ansible.builtin.systemd: {name: "{{ tandem_unit }}", state: restarted, daemon_reload: true}

    - ansible.builtin.import_tasks: protected.yml

# SPDX-License-Identifier: Apache-2.0
# Alerts on what tandem node --metrics exports, for Prometheus: docs/run/monitoring.md.
# A VM's numbers come from each host with a copy of it; tandem_protected only from that of
# its primary, so "and on (instance, vm) tandem_protected" chooses the primary's.
groups:
  - name: tandem
    rules:
      - alert: TandemVMDown
        expr: max by (vm) (tandem_vm_wanted) == 1 unless on (vm) tandem_protected
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#not-running"
          summary: "{{ $labels.vm }} is not running"
          description: "No host runs the VM's primary. tandem ft status {{ $labels.vm }} says why; if both its hosts were lost and one is known to be off, tandem cluster dead HOST lets the VM start elsewhere."
      - alert: TandemGuestDown
        expr: max by (vm) (tandem_guest_crashed) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#guest-crashed"
          summary: "The guest of {{ $labels.vm }} has crashed and is down"
          description: "tandem console {{ $labels.vm }} shows its last messages, and tandem reset {{ $labels.vm }} restarts it."
      - alert: TandemGuestSilent
        expr: min by (vm) (tandem_guest_answers) == 0 and on (vm) tandem_protected unless on (vm) tandem_guest_crashed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#guest-silent"
          summary: "{{ $labels.vm }} runs, but its guest does not answer"
          description: "Clients are probably not served. tandem ft status {{ $labels.vm }} shows which check fails."
      - alert: TandemGuestPoweredOff
        expr: max by (vm) (tandem_condition{kind="powered-off", muted="false"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#powered-off"
          summary: "{{ $labels.vm }} has powered off, and nobody asked for that"
          description: "Run tandem start {{ $labels.vm }}, or tandem stop {{ $labels.vm }} if it should stay off."
      - alert: TandemGuestCrashed
        expr: max by (vm) (increase(tandem_guest_crashes_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#guest-crashed"
          summary: "The guest of {{ $labels.vm }} has crashed in the last hour"
          description: "Its kernel panicked or its watchdog expired. See tandem events {{ $labels.vm }} and the console log."
      - alert: TandemNotProtected
        expr: max by (vm) (tandem_protected) == 0 and on (vm) max by (vm) (tandem_protection_wanted) == 1 unless on (vm) tandem_condition{kind="no-witness"}
        for: 3m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#no-backup"
          summary: "{{ $labels.vm }} is not protected"
          description: "The VM would not survive the loss of a host, or has lost its disk or network. tandem ft status {{ $labels.vm }} says why."
      - alert: TandemCannotFailOver
        expr: min by (vm) (tandem_failover_works) == 0 and on (vm) tandem_protected unless on (vm) (tandem_condition{kind="no-witness"} unless on (vm) tandem_condition{severity!="info"})
        for: 3m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/run/monitoring.html#how-the-status-is-decided"
          summary: "{{ $labels.vm }} could not fail over now"
          description: "It has no backup, or its backup fails a rehearsal of what it would need as the primary. tandem ft status {{ $labels.vm }} shows which."
      - alert: TandemBackupMissing
        expr: (max by (vm) (tandem_backups_ready) > 0) < on (vm) max by (vm) (tandem_backups_wanted)
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#few-backups"
          summary: "{{ $labels.vm }} has only one of its two backups"
          description: "The VM would survive the loss of one copy, but not of two. tandem ft status {{ $labels.vm }} says why."
      - alert: TandemFailover
        expr: sum by (vm) (increase(tandem_unplanned_failovers_total[10m])) > 0
        labels: {severity: info}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/run/failures.html#failures-with-two-servers-and-a-witness"
          summary: "{{ $labels.vm }} has failed over"
          description: "The VM is still running. Find out why its previous primary failed; tandem events {{ $labels.vm }} shows what happened."
      - alert: TandemDiskDamaged
        expr: max by (vm) (tandem_disk_unresolved_sectors) > 0
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#disk-damaged"
          summary: "The disks of {{ $labels.vm }} have damage that could not be repaired"
          description: "No copy is known to be right there. tandem disk verify {{ $labels.vm }} names the place, and says how to choose a copy."
      - alert: TandemDiverged
        expr: sum by (vm) (increase(tandem_state_hash_mismatches_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/run/failures.html#failures-with-two-servers-and-a-witness"
          summary: "The two copies of {{ $labels.vm }} diverged"
          description: "The backup was discarded and is being replaced. The cause is a bug in tandem or faulty memory. Run tandem support-bundle on both hosts and keep the files."
      - alert: TandemGuestSlowed
        expr: avg_over_time(tandem_cpu_share[10m]) < 0.7 and on (instance, vm) tandem_protected
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/run/failures.html#servers-that-are-half-dead"
          summary: "{{ $labels.vm }} is slowed to {{ $value | humanizePercentage }} of a CPU"
          description: "The backup's host executes the VM more slowly than the primary's. Move the backup: tandem ft migrate-backup {{ $labels.vm }} --to HOST."
      - alert: TandemHostDown
        expr: max by (host) (tandem_host_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#host-down"
          summary: "The host {{ $labels.host }} is down"
          description: "Its VMs have failed over to other hosts where possible. Bring the host back, or remove it: tandem cluster remove {{ $labels.host }}."
      - alert: TandemClusterNotFollowed
        expr: tandem_cluster_followed == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#no-quorum"
          summary: "{{ $labels.instance }} cannot read the cluster's state"
          description: "The host cannot reach etcd, or does not trust its data, so no VM can fail over to this host. tandem nodes on that host says why."
      - alert: TandemVoteMissing
        expr: max(tandem_etcd_voters - tandem_etcd_voters_heard) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#no-arbiter"
          summary: "{{ $value }} of etcd's voting members are unreachable"
          description: "If etcd loses its quorum, no VM can fail over. tandem nodes shows which members are missing."
      - alert: TandemLinkDown
        expr: max by (link) (tandem_link_up) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#link-down"
          summary: "The link {{ $labels.link }} is down"
          description: "tandem nodes says why, and whether another network is left."
      - alert: TandemStoreDown
        expr: max by (store) (tandem_store_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#store-down"
          summary: "The store {{ $labels.store }} is down"
          description: "VMs with a disk on it wait until it is back. tandem nodes shows which hosts cannot reach it."
      - alert: TandemSwitchDown
        expr: max by (switch) (tandem_switch_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#switch-down"
          summary: "The switch {{ $labels.switch }} is down"
          description: "Its VMs have no network. tandem nodes shows which hosts cannot reach it."
      - alert: TandemBridgeDown
        expr: max by (vm, bridge, host) (tandem_bridge_up) == 0 and on (vm) max by (vm) (tandem_vm_wanted) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#bridge-down"
          summary: "The bridge {{ $labels.bridge }} on {{ $labels.host }} is down"
          description: "{{ $labels.vm }} has no network on that host. Run tandem doctor there."
      - alert: TandemDiskDown
        expr: max by (vm, slot) (tandem_disk_up) == 0 and on (vm) max by (vm) (tandem_vm_wanted) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#disk-down"
          summary: "{{ $labels.vm }} cannot use its disk {{ $labels.slot }}"
          description: "tandem ft status {{ $labels.vm }} says why."
      - alert: TandemWitnessDown
        expr: max by (witness) (tandem_witness_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#witness-down"
          summary: "The witness {{ $labels.witness }} is down"
          description: "VMs keep running, but with two hosts none can fail over until it is back."
      - alert: TandemSinglePointOfFailure
        expr: max by (vm, machine) (tandem_single_point_of_failure) == 1 and on (vm) max by (vm) (tandem_protection_wanted) == 1
        for: 1h
        labels: {severity: info}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/run/failures.html#failures-with-a-store-or-a-switch"
          summary: "{{ $labels.vm }} depends on one machine: {{ $labels.machine }}"
          description: "The VM stops if that machine is lost. Replicated disks and a bridge avoid this."
      - alert: TandemSingleDiskCopy
        expr: sum by (vm) (max by (vm, host) (tandem_disk_copy_usable)) < 2 and on (vm) max by (vm) (tandem_protection_wanted) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/data/disks.html#which-copy-is-current"
          summary: "{{ $labels.vm }} has no second copy of its disks"
          description: "Its data would not survive the loss of one more disk. tandem ft status {{ $labels.vm }} shows each copy."
      - alert: TandemDiskSpaceLow
        expr: max by (host) (tandem_host_disk_free_bytes / tandem_host_disk_size_bytes) < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#low-space"
          summary: "The host {{ $labels.host }} is running out of disk space"
          description: "Replicated disks are sparse and grow as guests write. tandem disk list shows what takes the space."
      - alert: TandemStoreSpaceLow
        expr: max by (store) (tandem_store_disk_free_bytes / tandem_store_disk_size_bytes) < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#low-space"
          summary: "The store {{ $labels.store }} is running out of disk space"
          description: "Its disks are sparse and grow as guests write. When it is full, guests get I/O errors."
      - alert: TandemArchiveBehind
        expr: max by (vm) (tandem_archive_behind) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#archive-behind"
          summary: "The archive of {{ $labels.vm }} is behind"
          description: "Its newest history would be lost with the cluster. tandem info {{ $labels.vm }} says how much, and why."
      - alert: TandemArchiveUnproven
        expr: max by (vm) (tandem_archive_verify_failed) == 1
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#archive-unproven"
          summary: "A restore of {{ $labels.vm }} from its archive would fail"
          description: "tandem info {{ $labels.vm }} names the damage and the latest good moment."
      - alert: TandemArchiveAtRisk
        expr: max by (vm, kind) (tandem_archive_risk) == 1
        labels: {severity: warning}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#archive-at-risk"
          summary: "The archive of {{ $labels.vm }} needs attention: {{ $labels.kind }}"
          description: "tandem info {{ $labels.vm }} has the details."
      - alert: TandemSilent
        expr: absent(tandem_cluster_followed)
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: "{{ $externalLabels.dashboard_url }}/manual/reference/conditions.html#host-down"
          summary: "No tandem node is scraped"
          description: "The VMs are not being monitored. Check that the daemons run with --api or --metrics, and that Prometheus can reach them."

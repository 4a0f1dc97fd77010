# SPDX-License-Identifier: Apache-2.0
# promtool test rules tandem.test.yml: three hosts; web loses its primary's host a, batch
# has no FT, old has powered off.
rule_files: [tandem.rules.yml]
evaluation_interval: 30s
tests:
  - name: a host is lost, and its VM goes on elsewhere without a backup
    interval: 30s
    input_series:
      - {series: 'tandem_vm_wanted{vm="web", instance="b"}', values: 1x40}
      - {series: 'tandem_vm_wanted{vm="batch", instance="b"}', values: 1x40}
      - {series: 'tandem_vm_wanted{vm="old", instance="b"}', values: 0x40}
      - {series: 'tandem_protection_wanted{vm="web", instance="b"}', values: 1x40}
      - {series: 'tandem_protection_wanted{vm="batch", instance="b"}', values: 0x40}
      - {series: 'tandem_protected{vm="web", instance="a"}', values: 1x10 stale}
      - {series: 'tandem_protected{vm="web", instance="b"}', values: _x11 0x28}
      - {series: 'tandem_protected{vm="batch", instance="c"}', values: 0x40}
      - {series: 'tandem_unplanned_failovers_total{vm="web", instance="b"}', values: 0x10 1x29}
      - {series: 'tandem_host_up{host="a", instance="b"}', values: 1x10 0x29}
      - {series: 'tandem_host_up{host="b", instance="b"}', values: 1x40}
      - {series: 'tandem_cluster_followed{instance="b"}', values: 1x40}
      - {series: 'tandem_etcd_voters{instance="b"}', values: 3x40}
      - {series: 'tandem_etcd_voters_heard{instance="b"}', values: 3x10 2x29}
    alert_rule_test:
      - {eval_time: 5m, alertname: TandemFailover}
      - {eval_time: 5m, alertname: TandemNotProtected}
      - eval_time: 7m
        alertname: TandemFailover
        exp_alerts:
          - exp_labels: {severity: info, vm: web}
            exp_annotations:
              runbook_url: "/manual/run/failures.html#failures-with-two-servers-and-a-witness"
              summary: web has failed over
              description: The VM is still running. Find out why its previous primary failed; tandem events web shows what happened.
      - {eval_time: 7m, alertname: TandemNotProtected}
      - eval_time: 10m
        alertname: TandemNotProtected
        exp_alerts:
          - exp_labels: {severity: warning, vm: web}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#no-backup"
              summary: web is not protected
              description: The VM would not survive the loss of a host, or has lost its disk or network. tandem ft status web says why.
      - eval_time: 10m
        alertname: TandemHostDown
        exp_alerts:
          - exp_labels: {severity: warning, host: a}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#host-down"
              summary: The host a is down
              description: "Its VMs have failed over to other hosts where possible. Bring the host back, or remove it: tandem cluster remove a."
      - eval_time: 10m
        alertname: TandemVoteMissing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#no-arbiter"
              summary: 1 of etcd's voting members are unreachable
              description: If etcd loses its quorum, no VM can fail over. tandem nodes shows which members are missing.
      - {eval_time: 15m, alertname: TandemVMDown}
      - {eval_time: 15m, alertname: TandemClusterNotFollowed}
      - {eval_time: 15m, alertname: TandemSilent}

  - name: both hosts of a VM are lost
    interval: 30s
    input_series:
      - {series: 'tandem_vm_wanted{vm="web", instance="c"}', values: 1x20}
      - {series: 'tandem_vm_wanted{vm="old", instance="c"}', values: 0x20}
      - {series: 'tandem_protected{vm="web", instance="a"}', values: 1x4 stale}
      - {series: 'tandem_cluster_followed{instance="c"}', values: 1x4 0x15}
    alert_rule_test:
      - {eval_time: 2m, alertname: TandemVMDown}
      - eval_time: 5m
        alertname: TandemVMDown
        exp_alerts:
          - exp_labels: {severity: critical, vm: web}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#not-running"
              summary: web is not running
              description: No host runs the VM's primary. tandem ft status web says why; if both its hosts were lost and one is known to be off, tandem cluster dead HOST lets the VM start elsewhere.
      - eval_time: 5m
        alertname: TandemClusterNotFollowed
        exp_alerts:
          - exp_labels: {severity: warning, instance: c}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#no-quorum"
              summary: c cannot read the cluster's state
              description: "The host cannot reach etcd, or does not trust its data, so no VM can fail over to this host. tandem nodes on that host says why."

  - name: a backup that is slow, and one that differs
    interval: 30s
    input_series:
      - {series: 'tandem_protected{vm="web", instance="a"}', values: 1x60}
      - {series: 'tandem_cpu_share{vm="web", instance="a"}', values: 0.5x60}
      - {series: 'tandem_cpu_share{vm="web", instance="b"}', values: 1x60}
      - {series: 'tandem_state_hash_mismatches_total{vm="web", instance="b"}', values: 0x20 1x39}
      - {series: 'tandem_disk_unresolved_sectors{vm="web", instance="b"}', values: 0x20 3x39}
    alert_rule_test:
      - {eval_time: 9m, alertname: TandemDiskDamaged}
      - eval_time: 12m
        alertname: TandemDiskDamaged
        exp_alerts:
          - exp_labels: {severity: critical, vm: web}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#disk-damaged"
              summary: The disks of web have damage that could not be repaired
              description: "No copy is known to be right there. tandem disk verify web names the place, and says how to choose a copy."
      - {eval_time: 9m, alertname: TandemDiverged}
      - eval_time: 12m
        alertname: TandemDiverged
        exp_alerts:
          - exp_labels: {severity: critical, vm: web}
            exp_annotations:
              runbook_url: "/manual/run/failures.html#failures-with-two-servers-and-a-witness"
              summary: The two copies of web diverged
              description: "The backup was discarded and is being replaced. The cause is a bug in tandem or faulty memory. Run tandem support-bundle on both hosts and keep the files."
      - eval_time: 25m
        alertname: TandemGuestSlowed
        exp_alerts:
          - exp_labels: {severity: warning, vm: web, instance: a}
            exp_annotations:
              runbook_url: "/manual/run/failures.html#servers-that-are-half-dead"
              summary: web is slowed to 50% of a CPU
              description: "The backup's host executes the VM more slowly than the primary's. Move the backup: tandem ft migrate-backup web --to HOST."
      - eval_time: 25m
        alertname: TandemSilent
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#host-down"
              summary: No tandem node is scraped
              description: The VMs are not being monitored. Check that the daemons run with --api or --metrics, and that Prometheus can reach them.

  - name: the machine with the witness, the store and the switch loses power; later a bridge is removed
    interval: 30s
    input_series:
      - {series: 'tandem_vm_wanted{vm="web", instance="a"}', values: 1x130}
      - {series: 'tandem_vm_wanted{vm="old", instance="a"}', values: 0x130}
      - {series: 'tandem_protection_wanted{vm="web", instance="a"}', values: 1x130}
      - {series: 'tandem_protection_wanted{vm="old", instance="a"}', values: 0x130}
      - {series: 'tandem_witness_up{witness="w", instance="a"}', values: 1x4 0x10 1x115}
      - {series: 'tandem_link_up{link="between a and b", instance="a"}', values: 1x4 0x10 1x115}
      - {series: 'tandem_store_up{store="10.0.0.3:10809", instance="a"}', values: 1x4 0x10 1x115}
      - {series: 'tandem_switch_up{switch="10.0.0.3:7077", instance="a"}', values: 1x4 0x10 1x115}
      - {series: 'tandem_disk_up{vm="web", slot="0", instance="a"}', values: 1x4 0x10 1x115}
      - {series: 'tandem_disk_up{vm="old", slot="0", instance="a"}', values: 1x4 0x10 1x115}
      - {series: 'tandem_bridge_up{vm="web", bridge="br0", host="b", instance="a"}', values: 1x20 0x109}
      - {series: 'tandem_single_point_of_failure{vm="web", machine="w", instance="a"}', values: 1x130}
      - {series: 'tandem_single_point_of_failure{vm="old", machine="w", instance="a"}', values: 1x130}
    alert_rule_test:
      - eval_time: 5m
        alertname: TandemLinkDown
        exp_alerts:
          - exp_labels: {severity: warning, link: "between a and b"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#link-down"
              summary: "The link between a and b is down"
              description: "tandem nodes says why, and whether another network is left."
      - eval_time: 5m
        alertname: TandemStoreDown
        exp_alerts:
          - exp_labels: {severity: critical, store: "10.0.0.3:10809"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#store-down"
              summary: "The store 10.0.0.3:10809 is down"
              description: "VMs with a disk on it wait until it is back. tandem nodes shows which hosts cannot reach it."
      - eval_time: 5m
        alertname: TandemSwitchDown
        exp_alerts:
          - exp_labels: {severity: critical, switch: "10.0.0.3:7077"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#switch-down"
              summary: "The switch 10.0.0.3:7077 is down"
              description: "Its VMs have no network. tandem nodes shows which hosts cannot reach it."
      - eval_time: 5m
        alertname: TandemDiskDown
        exp_alerts:
          - exp_labels: {severity: critical, vm: "web", slot: "0"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#disk-down"
              summary: "web cannot use its disk 0"
              description: "tandem ft status web says why."
      - eval_time: 5m
        alertname: TandemWitnessDown
        exp_alerts:
          - exp_labels: {severity: warning, witness: "w"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#witness-down"
              summary: "The witness w is down"
              description: "VMs keep running, but with two hosts none can fail over until it is back."
      - {eval_time: 9m, alertname: TandemStoreDown}
      - {eval_time: 9m, alertname: TandemSwitchDown}
      - {eval_time: 9m, alertname: TandemBridgeDown}
      - {eval_time: 9m, alertname: TandemDiskDown}
      - {eval_time: 9m, alertname: TandemWitnessDown}
      - {eval_time: 9m, alertname: TandemSinglePointOfFailure}
      - eval_time: 15m
        alertname: TandemBridgeDown
        exp_alerts:
          - exp_labels: {severity: critical, vm: "web", bridge: "br0", host: "b"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#bridge-down"
              summary: "The bridge br0 on b is down"
              description: "web has no network on that host. Run tandem doctor there."
      - eval_time: 62m
        alertname: TandemSinglePointOfFailure
        exp_alerts:
          - exp_labels: {severity: info, vm: "web", machine: "w"}
            exp_annotations:
              runbook_url: "/manual/run/failures.html#failures-with-a-store-or-a-switch"
              summary: "web depends on one machine: w"
              description: "The VM stops if that machine is lost. Replicated disks and a bridge avoid this."

  - name: the copy of db on b is stale, and a fills up; both hosts export the same
    interval: 1m
    input_series:
      - {series: 'tandem_protection_wanted{vm="db", instance="a"}', values: 1x30}
      - {series: 'tandem_protection_wanted{vm="batch", instance="a"}', values: 0x30}
      - {series: 'tandem_disk_copy_usable{vm="batch", host="a", instance="a"}', values: 1x30}
      - {series: 'tandem_disk_copy_usable{vm="db", host="a", instance="a"}', values: 1x30}
      - {series: 'tandem_disk_copy_usable{vm="db", host="a", instance="b"}', values: 1x30}
      - {series: 'tandem_disk_copy_usable{vm="db", host="b", instance="a"}', values: 0x15 1x14}
      - {series: 'tandem_host_disk_free_bytes{host="a", instance="a"}', values: 5x15 50x14}
      - {series: 'tandem_host_disk_size_bytes{host="a", instance="a"}', values: 100x30}
      - {series: 'tandem_store_disk_free_bytes{store="nas:10809", instance="a"}', values: 5x15 50x14}
      - {series: 'tandem_store_disk_size_bytes{store="nas:10809", instance="a"}', values: 100x30}
    alert_rule_test:
      - eval_time: 12m
        alertname: TandemSingleDiskCopy
        exp_alerts:
          - exp_labels: {severity: warning, vm: "db"}
            exp_annotations:
              runbook_url: "/manual/data/disks.html#which-copy-is-current"
              summary: "db has no second copy of its disks"
              description: "Its data would not survive the loss of one more disk. tandem ft status db shows each copy."
      - eval_time: 12m
        alertname: TandemDiskSpaceLow
        exp_alerts:
          - exp_labels: {severity: warning, host: "a"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#low-space"
              summary: "The host a is running out of disk space"
              description: "Replicated disks are sparse and grow as guests write. tandem disk list shows what takes the space."
      - eval_time: 12m
        alertname: TandemStoreSpaceLow
        exp_alerts:
          - exp_labels: {severity: warning, store: "nas:10809"}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#low-space"
              summary: "The store nas:10809 is running out of disk space"
              description: "Its disks are sparse and grow as guests write. When it is full, guests get I/O errors."
      - {eval_time: 20m, alertname: TandemStoreSpaceLow}
      - {eval_time: 20m, alertname: TandemSingleDiskCopy}
      - {eval_time: 20m, alertname: TandemDiskSpaceLow}
  - name: one guest crashes and is reset at once, and another stays down
    interval: 30s
    input_series:
      - {series: 'tandem_guest_crashes_total{vm="web", instance="a"}', values: 0x10 1x19}
      - {series: 'tandem_guest_crashed{vm="web", instance="a"}', values: 0x10 1 0x18}
      - {series: 'tandem_guest_crashed{vm="db", instance="a"}', values: 0x10 1x19}
      - {series: 'tandem_guest_crashed{vm="db", instance="b"}', values: 0x10 1x19}
    alert_rule_test:
      - {eval_time: 4m, alertname: TandemGuestCrashed}
      - eval_time: 8m
        alertname: TandemGuestCrashed
        exp_alerts:
          - exp_labels: {severity: warning, vm: web}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#guest-crashed"
              summary: The guest of web has crashed in the last hour
              description: Its kernel panicked or its watchdog expired. See tandem events web and the console log.
      - eval_time: 8m
        alertname: TandemGuestDown
        exp_alerts:
          - exp_labels: {severity: critical, vm: db}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#guest-crashed"
              summary: The guest of db has crashed and is down
              description: tandem console db shows its last messages, and tandem reset db restarts it.
  - name: db loses one of its two backups, and web loses its only one
    interval: 30s
    input_series:
      - {series: 'tandem_backups_wanted{vm="db", instance="b"}', values: 2x40}
      - {series: 'tandem_backups_ready{vm="db", instance="a"}', values: 2x10 1x29}
      - {series: 'tandem_backups_wanted{vm="web", instance="b"}', values: 1x40}
      - {series: 'tandem_backups_ready{vm="web", instance="a"}', values: 1x10 0x29}
    alert_rule_test:
      - {eval_time: 12m, alertname: TandemBackupMissing}
      - eval_time: 18m
        alertname: TandemBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning, vm: db}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#few-backups"
              summary: db has only one of its two backups
              description: "The VM would survive the loss of one copy, but not of two. tandem ft status db says why."
  - name: web stops answering, db fails a rehearsal, and mail and old have alerts of their own
    interval: 30s
    input_series:
      - {series: 'tandem_protected{vm="web", instance="a"}', values: 1x10 0x29}
      - {series: 'tandem_guest_answers{vm="web", instance="a"}', values: 1x10 0x29}
      - {series: 'tandem_guest_answers{vm="web", instance="b"}', values: 1x10 0x29}
      - {series: 'tandem_failover_works{vm="web", instance="a"}', values: 1x40}
      - {series: 'tandem_protected{vm="db", instance="a"}', values: 1x10 0x29}
      - {series: 'tandem_guest_answers{vm="db", instance="a"}', values: 1x40}
      - {series: 'tandem_failover_works{vm="db", instance="a"}', values: 1x10 0x29}
      - {series: 'tandem_protected{vm="mail", instance="a"}', values: 0x40}
      - {series: 'tandem_guest_crashed{vm="mail", instance="a"}', values: 1x40}
      - {series: 'tandem_guest_answers{vm="mail", instance="a"}', values: 0x40}
      - {series: 'tandem_guest_answers{vm="old", instance="a"}', values: 0x40}
      - {series: 'tandem_failover_works{vm="old", instance="a"}', values: 0x40}
    alert_rule_test:
      - {eval_time: 6m, alertname: TandemGuestSilent}
      - {eval_time: 8m, alertname: TandemCannotFailOver}
      - eval_time: 7m
        alertname: TandemGuestSilent
        exp_alerts:
          - exp_labels: {severity: critical, vm: web}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#guest-silent"
              summary: web runs, but its guest does not answer
              description: Clients are probably not served. tandem ft status web shows which check fails.
      - eval_time: 10m
        alertname: TandemCannotFailOver
        exp_alerts:
          - exp_labels: {severity: warning, vm: db}
            exp_annotations:
              runbook_url: "/manual/run/monitoring.html#how-the-status-is-decided"
              summary: db could not fail over now
              description: It has no backup, or its backup fails a rehearsal of what it would need as the primary. tandem ft status db shows which.
  - name: two guests power off by themselves, and one of them is muted
    interval: 30s
    input_series:
      - {series: 'tandem_condition{kind="powered-off", vm="web", muted="false", instance="a"}', values: 1x10}
      - {series: 'tandem_condition{kind="powered-off", vm="old", muted="true", instance="a"}', values: 1x10}
    alert_rule_test:
      - eval_time: 2m
        alertname: TandemGuestPoweredOff
        exp_alerts:
          - exp_labels: {severity: warning, vm: web}
            exp_annotations:
              runbook_url: "/manual/reference/conditions.html#powered-off"
              summary: web has powered off, and nobody asked for that
              description: Run tandem start web, or tandem stop web if it should stay off.

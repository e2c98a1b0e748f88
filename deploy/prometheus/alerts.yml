# Generated from monitor/src/alerts.rs.
groups:
  - name: cadole
    rules:
      - alert: CadoleUnreadable
        expr: "max by (code, id, place) (cadole_problem{code=\"UNREADABLE\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: Some files cannot be read, because too many disks do not answer."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#unreadable"
      - alert: CadoleMetaSilent
        expr: "max by (code, id, place) (cadole_problem{code=\"META_SILENT\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: One of the servers that keep the list of files does not answer."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_silent"
      - alert: CadoleMetaSlow
        expr: "max by (code, id, place) (cadole_problem{code=\"META_SLOW\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: One of the servers that keep the list of files is slow."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_slow"
      - alert: CadoleNodeSilent
        expr: "max by (code, id, place) (cadole_problem{code=\"NODE_SILENT\"})"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A storage server does not answer."
          command: "clusterctl node ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#node_silent"
      - alert: CadoleOutage
        expr: "max by (code, id, place) (cadole_problem{code=\"OUTAGE\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: Many disks stopped answering at once. The power or the network may have failed."
          command: "clusterctl node ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#outage"
      - alert: CadoleNodeTwice
        expr: "max by (code, id, place) (cadole_problem{code=\"NODE_TWICE\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: Two programs claim to be the same storage server."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#node_twice"
      - alert: CadoleDataNearFull
        expr: "max by (code, id, place) (cadole_problem{code=\"DATA_NEAR_FULL\"})"
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: The system disk of a server is almost full."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#data_near_full"
      - alert: CadoleNodeUnsteady
        expr: "max by (code, id, place) (cadole_problem{code=\"NODE_UNSTEADY\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A storage server stops answering again and again."
          command: "clusterctl node ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#node_unsteady"
      - alert: CadoleMetaRefused
        expr: "max by (code, id, place) (cadole_problem{code=\"META_REFUSED\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A server has sent a forged message. This may be an attack."
          command: "clusterctl audit ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_refused"
      - alert: CadoleTimeHeldBack
        expr: "max by (code, id, place) (cadole_problem{code=\"TIME_HELD_BACK\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The clocks have jumped, so deleted files are kept longer than planned."
          command: "clusterctl protect"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#time_held_back"
      - alert: CadolePurgedEarly
        expr: "max by (code, id, place) (cadole_problem{code=\"PURGED_EARLY\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: Space is short, so deleted files were erased earlier than planned."
          command: "clusterctl usage"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#purged_early"
      - alert: CadoleCertificateEnds
        expr: "max by (code, id, place) (cadole_problem{code=\"CERTIFICATE_ENDS\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The certificate of a server has to be renewed."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#certificate_ends"
      - alert: CadoleBackupOld
        expr: "max by (code, id, place) (cadole_problem{code=\"BACKUP_OLD\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The list of files has not been backed up for more than a day."
          command: "journalctl --unit cadole-backup"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#backup_old"
      - alert: CadoleDiskSlow
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_SLOW\"})"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk is slow."
          command: "clusterctl disk ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_slow"
      - alert: CadoleDiskFailed
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_FAILED\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk has failed."
          command: "clusterctl disk replace {{ $labels.id }} --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_failed"
      - alert: CadoleDiskNotServed
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_NOT_SERVED\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A server cannot use one of its disks."
          command: "clusterctl disk ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_not_served"
      - alert: CadoleDiskGivenUp
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_GIVEN_UP\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk has to be replaced."
          command: "clusterctl disk replace {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_given_up"
      - alert: CadoleDiskDamaging
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_DAMAGING\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A disk damages the data on it."
          command: "clusterctl disk replace {{ $labels.id }} --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_damaging"
      - alert: CadoleSetAside
        expr: "max by (code, id, place) (cadole_problem{code=\"SET_ASIDE\"})"
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A part of a file could not be repaired."
          command: "clusterctl disk ls --json"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#set_aside"
      - alert: CadoleContradiction
        expr: "max by (code, id, place) (cadole_problem{code=\"CONTRADICTION\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: The stored parts of a file contradict one another."
          command: "clusterctl scrub status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#contradiction"
      - alert: CadoleDiskFull
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_FULL\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A disk is full."
          command: "clusterctl rebalance --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_full"
      - alert: CadoleDiskBackfillFull
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_BACKFILL_FULL\"})"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk is too full to help with repairs."
          command: "clusterctl rebalance --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_backfill_full"
      - alert: CadoleDiskNearFull
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_NEAR_FULL\"})"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk is almost full."
          command: "clusterctl rebalance --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_near_full"
      - alert: CadoleSpaceShort
        expr: "max by (code, id, place) (cadole_problem{code=\"SPACE_SHORT\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: If a whole rack failed, the other disks would have too little room for the repair."
          command: "clusterctl whatif --add node"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#space_short"
      - alert: CadoleShardsMissing
        expr: "max by (code, id, place) (cadole_problem{code=\"SHARDS_MISSING\"})"
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: Some files have fewer spare parts than planned. They are repaired automatically."
          command: "clusterctl status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#shards_missing"
      - alert: CadoleRebuilding
        expr: "max by (code, id, place) (cadole_problem{code=\"REBUILDING\"})"
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: Data is being copied to other disks."
          command: "clusterctl status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#rebuilding"
      - alert: CadoleBelowPolicy
        expr: "max by (code, id, place) (cadole_problem{code=\"BELOW_POLICY\"})"
        for: 6h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: Some files are spread over fewer racks than planned. They move automatically."
          command: "clusterctl group ls --problems"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#below_policy"
      - alert: CadoleNoLeader
        expr: "absent(cadole_objects)"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No metadata server leads, so nothing can be read or written."
          command: "systemctl status cadole-meta"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadolenoleader"
      - alert: CadoleNoRedundancy
        expr: "max(cadole_redundancy_bytes{disks_tolerated=\"0\"}) > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanize1024 }}B of objects tolerate no further failure."
          command: "clusterctl status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadolenoredundancy"
      - alert: CadoleDaemonDown
        expr: "up{job=\"cadole\"} == 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot reach the daemon at {{ $labels.instance }}."
          command: "systemctl status 'cadole-*'"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadoledaemondown"
      - alert: CadoleCertificateOfDaemon
        expr: "cadole_certificate_end_timestamp_seconds - time() < 7 * 86400"
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "The certificate of the daemon at {{ $labels.instance }} ends within a week."
          command: "cadoled ca list"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadolecertificateofdaemon"
      - alert: CadoleNoBackup
        expr: "max(cadole_objects) > 0 unless max(cadole_backup_age_seconds)"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "The metadata have never been backed up."
          command: "systemctl enable --now cadole-backup.timer"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadolenobackup"
      - alert: CadoleScrubLate
        expr: "max by (disk) (cadole_disk_scrub_age_seconds / cadole_disk_scrub_period_seconds) > 1.25"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Disk {{ $labels.disk }} was not read completely within its period."
          command: "clusterctl scrub status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadolescrublate"
      - alert: CadoleFullSoon
        expr: "max(cadole_space_free_bytes / (cadole_space_growth_bytes_per_second > 0)) < 90 * 86400"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "At the growth of the last month, the disks are full in {{ $value | humanizeDuration }}."
          command: "clusterctl whatif --add node"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/monitoring.md#cadolefullsoon"

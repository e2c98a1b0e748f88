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
      - alert: CadoleUnwritable
        expr: "max by (code, id, place) (cadole_problem{code=\"UNWRITABLE\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: New files cannot be stored, because too many disks do not answer."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#unwritable"
      - alert: CadoleMetaSilent
        expr: "max by (code, id, place) (cadole_problem{code=\"META_SILENT\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: One of the servers that keep the list of files does not answer."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_silent"
      - alert: CadoleSiteSilent
        expr: "max by (code, id, place) (cadole_problem{code=\"SITE_SILENT\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A whole site does not answer. Check its power and its network."
          command: "clusterctl tree --problems"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#site_silent"
      - alert: CadoleSiteCut
        expr: "max by (code, id, place) (cadole_problem{code=\"SITE_CUT\"})"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: The connection between two sites is broken. The storage goes on without one of them."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#site_cut"
      - alert: CadoleMetaAway
        expr: "max by (code, id, place) (cadole_problem{code=\"META_AWAY\"})"
        for: 2m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: One of the servers that keep the list of files is switched off for planned work."
          command: "clusterctl maintenance ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_away"
      - alert: CadoleMetaStalled
        expr: "max by (code, id, place) (cadole_problem{code=\"META_STALLED\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: One of the servers that keep the list of files is stuck. Its disk may have failed."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_stalled"
      - alert: CadoleMetaSlow
        expr: "max by (code, id, place) (cadole_problem{code=\"META_SLOW\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: One of the servers that keep the list of files is slow."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_slow"
      - alert: CadoleCommandFailed
        expr: "max by (code, id, place) (cadole_problem{code=\"COMMAND_FAILED\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A change was refused because of a fault in the software. Stored files are not affected."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#command_failed"
      - alert: CadoleNodeSilent
        expr: "max by (code, id, place) (cadole_problem{code=\"NODE_SILENT\"})"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A storage server does not answer."
          command: "clusterctl node ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#node_silent"
      - alert: CadoleNodeAway
        expr: "max by (code, id, place) (cadole_problem{code=\"NODE_AWAY\"})"
        for: 2m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: A storage server is switched off for planned work."
          command: "clusterctl maintenance ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#node_away"
      - alert: CadoleNodeUnreachable
        expr: "max by (code, id, place) (cadole_problem{code=\"NODE_UNREACHABLE\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A storage server is running, but cannot be reached over the network."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#node_unreachable"
      - alert: CadoleLabelUnconfirmed
        expr: "max by (code, id, place) (cadole_problem{code=\"LABEL_UNCONFIRMED\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: An operator has to confirm where a storage server stands."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#label_unconfirmed"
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
      - alert: CadoleTimeAhead
        expr: "max by (code, id, place) (cadole_problem{code=\"TIME_AHEAD\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: The time of the storage is ahead of the clocks of its servers, and stands still."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#time_ahead"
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
          summary: "{{ $labels.place }}: A certificate has to be renewed."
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
      - alert: CadoleDiskOftenSlow
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_OFTEN_SLOW\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk is slow again and again."
          command: "clusterctl disk show {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_often_slow"
      - alert: CadoleDiskWearing
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_WEARING\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk shows signs of wear."
          command: "clusterctl disk show {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_wearing"
      - alert: CadoleDiskHot
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_HOT\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk is too hot. The cooling may have failed."
          command: "clusterctl disk show {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_hot"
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
          summary: "{{ $labels.place }}: Some files have fewer spare parts than planned. They are repaired once their disks answer or are replaced."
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
          summary: "{{ $labels.place }}: Some files are spread over fewer racks than planned. They move once enough racks are available."
          command: "clusterctl group ls --problems"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#below_policy"
      - alert: CadoleTaskBlocked
        expr: "max by (code, id, place) (cadole_problem{code=\"TASK_BLOCKED\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: Work that the operators have begun on the storage cannot go on."
          command: "clusterctl task ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#task_blocked"
      - alert: CadoleMassDeletion
        expr: "max by (code, id, place, actor, as_of, bucket) (cadole_problem{code=\"MASS_DELETION\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: A large part of an organisation’s files was deleted or replaced. This may be an attack. It seems to have begun after {{ $labels.as_of }}, by {{ $labels.actor }}{{ with $labels.bucket }}, in bucket {{ . }}{{ end }}. For the evidence, and the command that undoes it: clusterctl tenant incident {{ $labels.id }}"
          command: "clusterctl tenant freeze {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#mass_deletion"
      - alert: CadoleMassRead
        expr: "max by (code, id, place, actor) (cadole_problem{code=\"MASS_READ\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: An unusually large part of an organisation’s files was downloaded. This may be a theft. The suspect is {{ $labels.actor }}."
          command: "clusterctl tenant incident {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#mass_read"
      - alert: CadoleForeignAddress
        expr: "max by (code, id, place, actor) (cadole_problem{code=\"FOREIGN_ADDRESS\"})"
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: An organisation’s access key was tried from a network where it does not belong. It may be stolen. The suspect is {{ $labels.actor }}."
          command: "clusterctl tenant incident {{ $labels.id }}"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#foreign_address"
      - alert: CadoleTenantFrozen
        expr: "max by (code, id, place) (cadole_problem{code=\"TENANT_FROZEN\"})"
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: An organisation is frozen: it can read its files, but cannot change or delete them."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#tenant_frozen"
      - alert: CadoleMetadataFull
        expr: "max by (code, id, place) (cadole_problem{code=\"METADATA_FULL\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: Some organisations cannot store new files, because the list of files has no more room."
          command: "clusterctl usage"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#metadata_full"
      - alert: CadoleMetadataNearFull
        expr: "max by (code, id, place) (cadole_problem{code=\"METADATA_NEAR_FULL\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The servers that keep the list of files will need more space."
          command: "clusterctl usage"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#metadata_near_full"
      - alert: CadoleDeletedOverLimit
        expr: "max by (code, id, place) (cadole_problem{code=\"DELETED_OVER_LIMIT\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: An organisation cannot store new files, because its deleted files take too much space."
          command: "clusterctl tenant purge {{ $labels.id }} --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#deleted_over_limit"
      - alert: CadoleDeletedNearLimit
        expr: "max by (code, id, place) (cadole_problem{code=\"DELETED_NEAR_LIMIT\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The deleted files of an organisation take more than half of the space that is allowed for them."
          command: "clusterctl tenant purge {{ $labels.id }} --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#deleted_near_limit"
      - alert: CadoleKeySuspended
        expr: "max by (code, id, place) (cadole_problem{code=\"KEY_SUSPENDED\"})"
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: An access key is suspended, so the program that uses it is refused."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#key_suspended"
      - alert: CadoleKeyEnds
        expr: "max by (code, id, place) (cadole_problem{code=\"KEY_ENDS\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: An access key has to be replaced."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#key_ends"
      - alert: CadoleVaultBehind
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_BEHIND\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The copy at the second site is incomplete, or more than a day old."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_behind"
      - alert: CadoleVaultMassChange
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_MASS_CHANGE\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: Many files of an organisation were deleted or replaced at the main site. This may be an attack. Their earlier copies are kept."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_mass_change"
      - alert: CadoleVaultConflict
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_CONFLICT\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: The main site has changed or lost a file that must not change. This may be an attack. Its earlier copy is kept."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_conflict"
      - alert: CadoleVaultGap
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_GAP\"})"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.place }}: The main site could not read some files, so the second site has no copy of them. All other files are copied."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_gap"
      - alert: CadoleVaultKeysChanged
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_KEYS_CHANGED\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The main site has changed its encryption key. The operators have to check that they can still open the copy."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_keys_changed"
      - alert: CadoleVaultPaused
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_PAUSED\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The main site was restored or replaced. Nothing is copied until an operator agrees."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_paused"
      - alert: CadoleFullDisksUndecided
        expr: "max by (code, id, place) (cadole_problem{code=\"FULL_DISKS_UNDECIDED\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: When the disks fill up, deleted files are erased early. The operators have to confirm or change this."
          command: "clusterctl protect full-disks refuse-writes"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#full_disks_undecided"
      - alert: CadoleMaintenance
        expr: "max by (code, id, place) (cadole_problem{code=\"MAINTENANCE\"})"
        for: 0s
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: The operators have announced work on a storage server."
          command: "clusterctl maintenance ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#maintenance"
      - alert: CadoleTaskPaused
        expr: "max by (code, id, place) (cadole_problem{code=\"TASK_PAUSED\"})"
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: The operators have paused the copying of data between disks."
          command: "clusterctl task ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#task_paused"
      - alert: CadoleNodesLimited
        expr: "max by (code, id, place) (cadole_problem{code=\"NODES_LIMITED\"})"
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: The operators have slowed down the copying of data between disks."
          command: "clusterctl node limit"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#nodes_limited"
      - alert: CadoleSmartStale
        expr: "max by (code, id, place) (cadole_problem{code=\"SMART_STALE\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The wear of some disks is no longer measured."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#smart_stale"
      - alert: CadoleVaultNoDrill
        expr: "max by (code, id, place) (cadole_problem{code=\"VAULT_NO_DRILL\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The operators have never checked that they can open the encrypted copy."
          command: "clusterctl vault status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#vault_no_drill"
      - alert: CadolePurgesHeld
        expr: "max by (code, id, place) (cadole_problem{code=\"PURGES_HELD\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The list of files was restored from a backup. Newer files can be salvaged for a limited time, during which nothing is erased."
          command: "clusterctl meta salvage --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#purges_held"
      - alert: CadoleNoBackup
        expr: "max by (code, id, place) (cadole_problem{code=\"NO_BACKUP\"})"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: No backup of the list of files is recorded."
          command: "systemctl enable --now cadole-backup.timer"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#no_backup"
      - alert: CadoleDrillOld
        expr: "max by (code, id, place) (cadole_problem{code=\"DRILL_OLD\"})"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: No recent test shows that the backup can be restored."
          command: "journalctl --unit cadole-drill"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#drill_old"
      - alert: CadoleQuotaNearFull
        expr: "max by (code, id, place) (cadole_problem{code=\"QUOTA_NEAR_FULL\"})"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: An organisation is near its limit, or has reached it. At the limit, it cannot store new files."
          command: "clusterctl usage"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#quota_near_full"
      - alert: CadoleGatewaySilent
        expr: "max by (code, id, place) (cadole_problem{code=\"GATEWAY_SILENT\"})"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A gateway, through which programs reach their files, does not answer."
          command: "systemctl status cadole-s3"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#gateway_silent"
      - alert: CadoleGatewayOld
        expr: "max by (code, id, place) (cadole_problem{code=\"GATEWAY_OLD\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A gateway has not been upgraded, so a theft of files through it would not be noticed."
          command: "systemctl restart cadole-s3"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#gateway_old"
      - alert: CadoleSealingKeyMissing
        expr: "max by (code, id, place) (cadole_problem{code=\"SEALING_KEY_MISSING\"})"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A gateway lacks the current encryption key, so programs cannot reach their files through it."
          command: "clusterctl s3 sealing-key status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#sealing_key_missing"
      - alert: CadoleRotationUnfinished
        expr: "max by (code, id, place) (cadole_problem{code=\"ROTATION_UNFINISHED\"})"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The main encryption key is being replaced. The operators have to finish this."
          command: "clusterctl s3 sealing-key status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#rotation_unfinished"
      - alert: CadoleErasureUnfinished
        expr: "max by (code, id, place) (cadole_problem{code=\"ERASURE_UNFINISHED\"})"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The key of an organisation was erased. The operators still have to replace the main encryption key."
          command: "clusterctl s3 sealing-key status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#erasure_unfinished"
      - alert: CadoleRackSplit
        expr: "max by (code, id, place) (cadole_problem{code=\"RACK_SPLIT\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: One rack seems to be known under two names. Its failure could then lose files."
          command: "clusterctl node ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#rack_split"
      - alert: CadoleMetaInOneRack
        expr: "max by (code, id, place) (cadole_problem{code=\"META_IN_ONE_RACK\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: Too many of the servers that keep the list of files stand in one rack."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_in_one_rack"
      - alert: CadoleMetaAtOneSite
        expr: "max by (code, id, place) (cadole_problem{code=\"META_AT_ONE_SITE\"})"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The files are stored at several sites, but the servers that keep their list depend on one site."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_at_one_site"
      - alert: CadoleMetaRackUnknown
        expr: "max by (code, id, place) (cadole_problem{code=\"META_RACK_UNKNOWN\"})"
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: It is not known in which racks the servers stand that keep the list of files."
          command: "clusterctl meta ls"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#meta_rack_unknown"
      - alert: CadoleSaferDomain
        expr: "max by (code, id, place) (cadole_problem{code=\"SAFER_DOMAIN\"})"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: The hardware would allow files to survive larger failures. An operator has to switch this on."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#safer_domain"
      - alert: CadoleRackReserveShort
        expr: "max by (code, id, place) (cadole_problem{code=\"RACK_RESERVE_SHORT\"})"
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: One rack is still too small to help with the repair if a whole other rack failed."
          command: "clusterctl whatif --add node"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#rack_reserve_short"
      - alert: CadoleDiskTooSmall
        expr: "max by (code, id, place) (cadole_problem{code=\"DISK_TOO_SMALL\"})"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.place }}: A disk is too small for the parts of large files."
          command: "clusterctl health"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#disk_too_small"
      - alert: CadoleGroupsCrowded
        expr: "max by (code, id, place) (cadole_problem{code=\"GROUPS_CROWDED\"})"
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: Some files could be spread over more racks or servers. An operator has to rebalance the data."
          command: "clusterctl rebalance --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#groups_crowded"
      - alert: CadoleNoSlots
        expr: "max by (code, id, place) (cadole_problem{code=\"NO_SLOTS\"})"
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.place }}: New disks are not used yet. An operator has to rebalance the data."
          command: "clusterctl rebalance --dry-run"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#no_slots"
      - alert: CadoleNoLeader
        expr: "absent(cadole_objects)"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No metadata server leads, so nothing can be read or written."
          command: "systemctl status cadole-meta"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#cadolenoleader"
      - alert: CadoleNoRedundancy
        expr: "max(cadole_redundancy_bytes{disks_tolerated=\"0\"}) > 0 unless max(cadole_absences_announced) == 1"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanize1024 }}B of objects tolerate no further failure."
          command: "clusterctl status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#cadolenoredundancy"
      - alert: CadoleDaemonDown
        expr: "up{job=\"cadole\"} == 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot reach the daemon at {{ $labels.instance }}."
          command: "systemctl status 'cadole-*'"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#cadoledaemondown"
      - alert: CadoleCertificateOfDaemon
        expr: "cadole_certificate_end_timestamp_seconds - time() < 7 * 86400"
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "The certificate of the daemon at {{ $labels.instance }} ends within a week."
          command: "cadoled ca list"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#cadolecertificateofdaemon"
      - alert: CadoleScrubLate
        expr: "max by (disk) (cadole_disk_scrub_age_seconds / cadole_disk_scrub_period_seconds) > 1.25"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Disk {{ $labels.disk }} was not read completely within its period."
          command: "clusterctl scrub status"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#cadolescrublate"
      - alert: CadoleFullSoon
        expr: "max(cadole_space_free_bytes / (cadole_space_growth_bytes_per_second > 0)) < 90 * 86400"
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "At the growth of the last month, the disks are full in {{ $value | humanizeDuration }}."
          command: "clusterctl whatif --add node"
          runbook_url: "{{ or $externalLabels.cadole_docs \"file:///usr/share/doc/cadole\" }}/health.md#cadolefullsoon"

# Tests for `promtool test rules`; written by `shoal dashboards`.
rule_files: [shoal.rules.yml]
evaluation_interval: 1m
tests:
  - name: ShoalClusterDown fires
    interval: 15s
    input_series:
      - series: "up{job=\"shoal-b\",instance=\"anchor\"}"
        values: "0x160"
      - series: "up{job=\"shoal-a\",instance=\"anchor\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal-a\",instance=\"m2\",roles=\"master\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalClusterDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal-b"
              cause: "no_leader"
            exp_annotations:
              summary: "no master of the cluster can be scraped"
              description: "All masters are down, or Prometheus cannot reach them. Services may be down too, and no other alert can report that. The alert lasts until the cluster has a leader again."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalClusterDown"
  - name: ShoalClusterDown is quiet
    interval: 15s
    input_series:
      - series: "up{job=\"shoal\",instance=\"m1\"}"
        values: "1x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"m1\",roles=\"master,agent\"}"
        values: "1x160"
      - series: "up{job=\"shoal-services\",instance=\"web\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalClusterDown
        exp_alerts: []
  - name: ShoalNoLeader fires
    interval: 15s
    input_series:
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",roles=\"master\"}"
        values: "1x160"
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"b\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNoLeader
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              cause: "no_leader"
            exp_annotations:
              summary: "the cluster has no leader"
              description: "Nothing can be launched, killed or changed. Running tasks continue. The cluster recovers automatically when a majority of the masters can reach each other."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNoLeader"
  - name: ShoalNoLeader is quiet
    interval: 15s
    input_series:
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",roles=\"master\"}"
        values: "1x160"
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"b\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNoLeader
        exp_alerts: []
  - name: ShoalSeveralLeaders fires
    interval: 15s
    input_series:
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"b\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalSeveralLeaders
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              cause: "ShoalSeveralLeaders"
            exp_annotations:
              summary: "more than one master reports that it is the leader"
              description: "Only one of them can commit, so the ledger stays consistent. A partitioned leader steps down within seconds, so either a master hangs or two clusters are scraped under one job."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSeveralLeaders"
  - name: ShoalSeveralLeaders is quiet
    interval: 15s
    input_series:
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_leading{job=\"other\",instance=\"b\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalSeveralLeaders
        exp_alerts: []
  - name: ShoalLeaderUnstable fires
    interval: 15s
    input_series:
      - series: "shoal_raft_term{job=\"shoal\",instance=\"a\"}"
        values: "1+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalLeaderUnstable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalLeaderUnstable"
            exp_annotations:
              summary: "the leader changed more than four times in 15 minutes"
              description: "Each change pauses writes briefly. Frequent changes mean that heartbeats between the masters arrive late."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLeaderUnstable"
  - name: ShoalLeaderUnstable is quiet
    interval: 15s
    input_series:
      - series: "shoal_raft_term{job=\"shoal\",instance=\"a\"}"
        values: "1x60 2x40 3x60"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalLeaderUnstable
        exp_alerts: []
  - name: ShoalQuorumAtRisk fires
    interval: 15s
    input_series:
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_voters{job=\"shoal\",instance=\"a\",status=\"alive\"}"
        values: "2x160"
      - series: "shoal_raft_voters{job=\"shoal\",instance=\"a\",status=\"absent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalQuorumAtRisk
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              cause: "master_missing"
            exp_annotations:
              summary: "the loss of one more master stops all writes"
              description: "The cluster works, but only the minimum number of voters for a quorum is alive."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalQuorumAtRisk"
  - name: ShoalQuorumAtRisk is quiet
    interval: 15s
    input_series:
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_voters{job=\"shoal\",instance=\"a\",status=\"alive\"}"
        values: "4x160"
      - series: "shoal_raft_voters{job=\"shoal\",instance=\"a\",status=\"absent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalQuorumAtRisk
        exp_alerts: []
  - name: ShoalVoterAbsent fires
    interval: 15s
    input_series:
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_voters{job=\"shoal\",instance=\"a\",status=\"absent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalVoterAbsent
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "master_missing"
            exp_annotations:
              summary: "a voting master has been absent for 10 minutes"
              description: "The cluster works, but tolerates fewer failures than intended."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVoterAbsent"
  - name: ShoalVoterAbsent is quiet
    interval: 15s
    input_series:
      - series: "shoal_raft_leading{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "shoal_raft_voters{job=\"shoal\",instance=\"a\",status=\"absent\"}"
        values: "0x150 1x10"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalVoterAbsent
        exp_alerts: []
  - name: ShoalMasterCutOff fires
    interval: 15s
    input_series:
      - series: "shoal_raft_leader_known{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"master\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalMasterCutOff
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "master_stalled"
            exp_annotations:
              summary: "a has no known leader, or receives no log entries"
              description: "This master serves no current reads, and does not count towards the quorum. Without a leader, its frameworks are disconnected after 30 s and fail over to another master."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalMasterCutOff"
  - name: ShoalMasterCutOff is quiet
    interval: 15s
    input_series:
      - series: "shoal_raft_leader_known{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"agent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalMasterCutOff
        exp_alerts: []
  - name: ShoalReplicaBehind fires
    interval: 15s
    input_series:
      - series: "shoal_ledger_applied_index{job=\"shoal\",instance=\"a\"}"
        values: "50000x160"
      - series: "shoal_ledger_applied_index{job=\"shoal\",instance=\"b\"}"
        values: "100x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"b\",name=\"b\",roles=\"agent,master\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalReplicaBehind
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "b"
              cause: "ShoalReplicaBehind"
            exp_annotations:
              summary: "b is more than 10 000 entries behind"
              description: "Reads on this master block until it has caught up, and it cannot lead until then."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaBehind"
  - name: ShoalReplicaBehind is quiet
    interval: 15s
    input_series:
      - series: "shoal_ledger_applied_index{job=\"shoal\",instance=\"a\"}"
        values: "50000x160"
      - series: "shoal_ledger_applied_index{job=\"shoal\",instance=\"b\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"b\",name=\"b\",roles=\"agent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalReplicaBehind
        exp_alerts: []
  - name: ShoalReplicaStale fires
    interval: 15s
    input_series:
      - series: "shoal_ledger_age_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0+15x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"master\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalReplicaStale
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalReplicaStale"
            exp_annotations:
              summary: "a has had no contact with a leader for more than 10 s"
              description: "The master serves outdated data for `?stale=ok`, and refuses all other requests."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaStale"
  - name: ShoalReplicaStale is quiet
    interval: 15s
    input_series:
      - series: "shoal_ledger_age_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0x159 15"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"master\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalReplicaStale
        exp_alerts: []
  - name: ShoalDiskSlow fires
    interval: 15s
    input_series:
      - series: "shoal_disk_persist_duration_seconds_bucket{job=\"shoal\",instance=\"a\",le=\"0.25\"}"
        values: "0+1x160"
      - series: "shoal_disk_persist_duration_seconds_bucket{job=\"shoal\",instance=\"a\",le=\"0.5\"}"
        values: "0+9x160"
      - series: "shoal_disk_persist_duration_seconds_bucket{job=\"shoal\",instance=\"a\",le=\"+Inf\"}"
        values: "0+9x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDiskSlow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalDiskSlow"
            exp_annotations:
              summary: "the p99 log sync latency of a is above 0.25 s"
              description: "Every write waits for a majority of the disks. One slow disk is tolerated on a follower, but slows all writes on the leader."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskSlow"
  - name: ShoalDiskSlow is quiet
    interval: 15s
    input_series:
      - series: "shoal_disk_persist_duration_seconds_bucket{job=\"shoal\",instance=\"a\",le=\"0.1\"}"
        values: "0+9x160"
      - series: "shoal_disk_persist_duration_seconds_bucket{job=\"shoal\",instance=\"a\",le=\"+Inf\"}"
        values: "0+9x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDiskSlow
        exp_alerts: []
  - name: ShoalDiskFull fires
    interval: 15s
    input_series:
      - series: "shoal_disk_full{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDiskFull
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              instance: "a"
              cause: "master_disk_full"
            exp_annotations:
              summary: "the log disk of a is full"
              description: "This master keeps its committed data but accepts no new entries. If a majority of the masters is affected, all writes stop."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskFull"
  - name: ShoalDiskFull is quiet
    interval: 15s
    input_series:
      - series: "shoal_disk_full{job=\"shoal\",instance=\"a\"}"
        values: "1x80 0x80"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDiskFull
        exp_alerts: []
  - name: ShoalRequestsUnavailable fires
    interval: 15s
    input_series:
      - series: "shoal_requests_unavailable_total{job=\"shoal\",instance=\"a\"}"
        values: "0+9x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalRequestsUnavailable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalRequestsUnavailable"
            exp_annotations:
              summary: "requests time out waiting for a leader"
              description: "Clients get 503 and retry. A normal leader change fails no requests, so the problem lasts longer than an election."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalRequestsUnavailable"
  - name: ShoalRequestsUnavailable is quiet
    interval: 15s
    input_series:
      - series: "shoal_requests_unavailable_total{job=\"shoal\",instance=\"a\"}"
        values: "0x100 5x60"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalRequestsUnavailable
        exp_alerts: []
  - name: ShoalCommandsDropped fires
    interval: 15s
    input_series:
      - series: "shoal_ledger_dropped_commands_total{job=\"shoal\",instance=\"a\"}"
        values: "0+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCommandsDropped
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalCommandsDropped"
            exp_annotations:
              summary: "the leader drops commands because its queue is full"
              description: "The load exceeds what the cluster can commit. Dropped commands are retried with the same id, so they are delayed but neither lost nor duplicated."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCommandsDropped"
  - name: ShoalCommandsDropped is quiet
    interval: 15s
    input_series:
      - series: "shoal_ledger_dropped_commands_total{job=\"shoal\",instance=\"a\"}"
        values: "7x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCommandsDropped
        exp_alerts: []
  - name: ShoalMasterBusy fires
    interval: 15s
    input_series:
      - series: "shoal_machine_busy_seconds_sum{job=\"shoal\",instance=\"a\",machine=\"master\"}"
        values: "0+14x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalMasterBusy
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalMasterBusy"
            exp_annotations:
              summary: "a is busy more than 80 % of the time"
              description: "The master's state machine is single-threaded. When it saturates, responses slow down and elections follow."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalMasterBusy"
  - name: ShoalMasterBusy is quiet
    interval: 15s
    input_series:
      - series: "shoal_machine_busy_seconds_sum{job=\"shoal\",instance=\"a\",machine=\"master\"}"
        values: "0+3x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalMasterBusy
        exp_alerts: []
  - name: ShoalBackupFailing fires
    interval: 15s
    input_series:
      - series: "shoal_backups_total{job=\"shoal\",instance=\"a\",result=\"failed\"}"
        values: "0+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalBackupFailing
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "backup_failing"
            exp_annotations:
              summary: "a cannot take its scheduled backups"
              description: "It retries every minute, and keeps its older backups."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupFailing"
  - name: ShoalBackupFailing is quiet
    interval: 15s
    input_series:
      - series: "shoal_backups_total{job=\"shoal\",instance=\"a\",result=\"failed\"}"
        values: "3x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalBackupFailing
        exp_alerts: []
  - name: ShoalBackupOld fires
    interval: 15s
    input_series:
      - series: "shoal_backup_last_success_timestamp_seconds{job=\"shoal\",instance=\"m1\"}"
        values: "60x160"
      - series: "shoal_backup_interval_seconds{job=\"shoal\",instance=\"m1\"}"
        values: "600x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalBackupOld
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "m1"
              cause: "ShoalBackupOld"
            exp_annotations:
              summary: "The newest backup on m1 is older than two backup intervals"
              description: "A restore from this master's backups would lose every change since then."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupOld"
  - name: ShoalBackupOld is quiet
    interval: 15s
    input_series:
      - series: "shoal_backup_last_success_timestamp_seconds{job=\"shoal\",instance=\"m1\"}"
        values: "60x160"
      - series: "shoal_backup_interval_seconds{job=\"shoal\",instance=\"m1\"}"
        values: "3600x160"
      - series: "shoal_backup_last_success_timestamp_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_backup_interval_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_backup_last_success_timestamp_seconds{job=\"shoal\",instance=\"new\"}"
        values: "0x160"
      - series: "shoal_backup_interval_seconds{job=\"shoal\",instance=\"new\"}"
        values: "600x160"
      - series: "process_start_time_seconds{job=\"shoal\",instance=\"new\"}"
        values: "_x80 1200x80"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalBackupOld
        exp_alerts: []
  - name: ShoalAgentsUnreachable fires
    interval: 15s
    input_series:
      - series: "shoal_problem{job=\"shoal\",condition=\"agent_disconnected\",object=\"a1\",cause=\"agent_disconnected\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentsUnreachable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              condition: "agent_disconnected"
              object: "a1"
              cause: "agent_disconnected"
            exp_annotations:
              summary: "the agent a1 is unreachable"
              description: "Its tasks are UNREACHABLE (LOST for frameworks that are not partition-aware), and no new tasks start on it. Tasks that still run are recovered when the agent returns."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentsUnreachable"
  - name: ShoalAgentsUnreachable is quiet
    interval: 15s
    input_series:
      - series: "shoal_problem{job=\"shoal\",condition=\"agent_disconnected\",object=\"a1\",cause=\"agent_disconnected\"}"
        values: "1x80 stale"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentsUnreachable
        exp_alerts: []
  - name: ShoalAgentRemovalPaused fires
    interval: 15s
    input_series:
      - series: "shoal_agent_removal_paused{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentRemovalPaused
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              cause: "agent_disconnected"
            exp_annotations:
              summary: "many agents disconnected at once, and agent removal is paused"
              description: "A network failure is more likely than the failure of all these machines, so the masters wait up to 10 minutes before they mark the agents unreachable. Until then they replace only stateless instances of machines that gossip reports as failed."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentRemovalPaused"
  - name: ShoalAgentRemovalPaused is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_removal_paused{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentRemovalPaused
        exp_alerts: []
  - name: ShoalAgentDisconnected fires
    interval: 15s
    input_series:
      - series: "shoal_agent_connected{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"agent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentDisconnected
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalAgentDisconnected"
            exp_annotations:
              summary: "the agent a is not connected to a master"
              description: "Its tasks keep running. It accepts no new tasks, and queues status updates until it reconnects."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDisconnected"
  - name: ShoalAgentDisconnected is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_connected{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"master\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentDisconnected
        exp_alerts: []
  - name: ShoalKeeperLost fires
    interval: 15s
    input_series:
      - series: "shoal_agent_keeper_reached{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"agent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalKeeperLost
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              instance: "a"
              cause: "ShoalKeeperLost"
            exp_annotations:
              summary: "the agent a cannot reach its keeper"
              description: "The keeper is the parent process of the tasks. Without it, the agent cannot start or stop tasks, and the exit codes of running tasks are lost."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalKeeperLost"
  - name: ShoalKeeperLost is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_keeper_reached{job=\"shoal\",instance=\"a\"}"
        values: "0x100 1x60"
      - series: "shoal_node_info{job=\"shoal\",instance=\"a\",name=\"a\",roles=\"agent\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalKeeperLost
        exp_alerts: []
  - name: ShoalAgentDiskFull fires
    interval: 15s
    input_series:
      - series: "shoal_agent_disk_full{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentDiskFull
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              instance: "a"
              cause: "agent_disk_full"
            exp_annotations:
              summary: "the disk of the agent a is full or read-only"
              description: "The agent is not offered and starts no tasks. Its tasks keep running, and their status updates are held until the disk is writable."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDiskFull"
  - name: ShoalAgentDiskFull is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_disk_full{job=\"shoal\",instance=\"a\"}"
        values: "1x80 0x80"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentDiskFull
        exp_alerts: []
  - name: ShoalAgentClockUntrusted fires
    interval: 15s
    input_series:
      - series: "shoal_agent_clock_untrusted{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentClockUntrusted
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalAgentClockUntrusted"
            exp_annotations:
              summary: "the agent a does not trust its clock"
              description: "The clock is earlier than the agent's last recorded time, or far from the clocks of other members. Jobs that the agent schedules locally use its best time estimate or are held, as each job specifies."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentClockUntrusted"
  - name: ShoalAgentClockUntrusted is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_clock_untrusted{job=\"shoal\",instance=\"a\"}"
        values: "1x80 0x80"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentClockUntrusted
        exp_alerts: []
  - name: ShoalTasksWaiting fires
    interval: 15s
    input_series:
      - series: "shoal_ledger_tasks{job=\"shoal\",instance=\"a\",state=\"waiting\"}"
        values: "3x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalTasksWaiting
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalTasksWaiting"
            exp_annotations:
              summary: "tasks have been waiting for resources for 10 minutes"
              description: "At least one task of `shoal run` does not fit on any agent."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksWaiting"
  - name: ShoalTasksWaiting is quiet
    interval: 15s
    input_series:
      - series: "shoal_ledger_tasks{job=\"shoal\",instance=\"a\",state=\"waiting\"}"
        values: "0x150 3x10"
      - series: "shoal_ledger_tasks{job=\"shoal\",instance=\"a\",state=\"running\"}"
        values: "3x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalTasksWaiting
        exp_alerts: []
  - name: ShoalTasksUnreachable fires
    interval: 15s
    input_series:
      - series: "shoal_ledger_tasks{job=\"shoal\",instance=\"a\",state=\"unreachable\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalTasksUnreachable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalTasksUnreachable"
            exp_annotations:
              summary: "tasks are unreachable"
              description: "Their agents are unreachable, so the tasks may or may not be running. Each framework decides whether to replace them."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksUnreachable"
  - name: ShoalTasksUnreachable is quiet
    interval: 15s
    input_series:
      - series: "shoal_ledger_tasks{job=\"shoal\",instance=\"a\",state=\"unreachable\"}"
        values: "1x100 0x60"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalTasksUnreachable
        exp_alerts: []
  - name: ShoalLaunchesRefused fires
    interval: 15s
    input_series:
      - series: "shoal_agent_refused_tasks_total{job=\"shoal\",instance=\"a\"}"
        values: "0+3x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalLaunchesRefused
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalLaunchesRefused"
            exp_annotations:
              summary: "a refuses to run tasks"
              description: "The tasks request something that the agent lacks or does not support. Their status updates give the reason."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLaunchesRefused"
  - name: ShoalLaunchesRefused is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_refused_tasks_total{job=\"shoal\",instance=\"a\"}"
        values: "0x100 1x60"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalLaunchesRefused
        exp_alerts: []
  - name: ShoalUpdatesRepeated fires
    interval: 15s
    input_series:
      - series: "shoal_agent_updates_sent_total{job=\"shoal\",instance=\"a\",kind=\"again\"}"
        values: "0+15x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalUpdatesRepeated
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              kind: "again"
              cause: "ShoalUpdatesRepeated"
            exp_annotations:
              summary: "a keeps retrying status updates"
              description: "An update is retried until it is committed. Commits are slow, or this agent's connection is."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalUpdatesRepeated"
  - name: ShoalUpdatesRepeated is quiet
    interval: 15s
    input_series:
      - series: "shoal_agent_updates_sent_total{job=\"shoal\",instance=\"a\",kind=\"first\"}"
        values: "0+15x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalUpdatesRepeated
        exp_alerts: []
  - name: ShoalGossipSplit fires
    interval: 15s
    input_series:
      - series: "shoal_members{job=\"shoal\",instance=\"a\",status=\"alive\"}"
        values: "3x160"
      - series: "shoal_members{job=\"shoal\",instance=\"b\",status=\"alive\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalGossipSplit
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalGossipSplit"
            exp_annotations:
              summary: "nodes disagree about which members are alive"
              description: "Membership normally converges within seconds. Some nodes cannot exchange UDP packets with others."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalGossipSplit"
  - name: ShoalGossipSplit is quiet
    interval: 15s
    input_series:
      - series: "shoal_members{job=\"shoal\",instance=\"a\",status=\"alive\"}"
        values: "3x160"
      - series: "shoal_members{job=\"shoal\",instance=\"b\",status=\"alive\"}"
        values: "1x150 3x10"
      - series: "shoal_members{job=\"shoal\",instance=\"c\",status=\"alive\"}"
        values: "2x160"
      - series: "shoal_site_members{job=\"shoal\",instance=\"c\",state=\"up\"}"
        values: "2x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalGossipSplit
        exp_alerts: []
  - name: ShoalFalseSuspicions fires
    interval: 15s
    input_series:
      - series: "shoal_gossip_suspicions_refuted_total{job=\"shoal\",instance=\"a\"}"
        values: "0+6x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalFalseSuspicions
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalFalseSuspicions"
            exp_annotations:
              summary: "live nodes are often suspected of having failed"
              description: "Packets are lost, or nodes respond too late. A refuted suspicion has no effect on tasks."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalFalseSuspicions"
  - name: ShoalFalseSuspicions is quiet
    interval: 15s
    input_series:
      - series: "shoal_gossip_suspicions_refuted_total{job=\"shoal\",instance=\"a\"}"
        values: "0x100 2x60"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalFalseSuspicions
        exp_alerts: []
  - name: ShoalHeldForFailed fires
    interval: 15s
    input_series:
      - series: "shoal_gossip_renewals_total{job=\"shoal\",instance=\"a\"}"
        values: "0+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHeldForFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalHeldForFailed"
            exp_annotations:
              summary: "a was declared failed while it was running"
              description: "More than once, the node was paused or partitioned for longer than the suspicion timeout."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHeldForFailed"
  - name: ShoalHeldForFailed is quiet
    interval: 15s
    input_series:
      - series: "shoal_gossip_renewals_total{job=\"shoal\",instance=\"a\"}"
        values: "0x140 1x20"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHeldForFailed
        exp_alerts: []
  - name: ShoalNodeStalls fires
    interval: 15s
    input_series:
      - series: "shoal_gossip_stalls_total{job=\"shoal\",instance=\"a\"}"
        values: "0+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNodeStalls
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalNodeStalls"
            exp_annotations:
              summary: "a stalls repeatedly"
              description: "The node is starved of CPU, so other members may declare it failed."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeStalls"
  - name: ShoalNodeStalls is quiet
    interval: 15s
    input_series:
      - series: "shoal_gossip_stalls_total{job=\"shoal\",instance=\"a\"}"
        values: "0x140 2x20"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNodeStalls
        exp_alerts: []
  - name: ShoalNameConflict fires
    interval: 15s
    input_series:
      - series: "shoal_gossip_name_conflicts_total{job=\"shoal\",instance=\"a\"}"
        values: "0+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNameConflict
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalNameConflict"
            exp_annotations:
              summary: "another live node has the same name as a"
              description: "The newer node exits after 30 s. A master or agent that is already a member keeps running."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNameConflict"
  - name: ShoalNameConflict is quiet
    interval: 15s
    input_series:
      - series: "shoal_gossip_name_conflicts_total{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNameConflict
        exp_alerts: []
  - name: ShoalForeignGossip fires
    interval: 15s
    input_series:
      - series: "shoal_gossip_datagrams_dropped_total{job=\"shoal\",instance=\"a\",cause=\"label\"}"
        values: "0+30x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalForeignGossip
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalForeignGossip"
            exp_annotations:
              summary: "a receives gossip from outside this cluster"
              description: "The packets are dropped. A sender uses the wrong address, or packets arrive corrupted."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalForeignGossip"
  - name: ShoalForeignGossip is quiet
    interval: 15s
    input_series:
      - series: "shoal_gossip_datagrams_dropped_total{job=\"shoal\",instance=\"a\",cause=\"own\"}"
        values: "0+30x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalForeignGossip
        exp_alerts: []
  - name: ShoalPeersRefused fires
    interval: 15s
    input_series:
      - series: "shoal_peer_handshakes_refused_total{job=\"shoal\",instance=\"a\",cause=\"malformed\"}"
        values: "0+3x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalPeersRefused
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "malformed"
            exp_annotations:
              summary: "a refuses connections on its peer port"
              description: "The `cause` label gives the reason. A refused connection has no effect on the cluster."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalPeersRefused"
  - name: ShoalPeersRefused is quiet
    interval: 15s
    input_series:
      - series: "shoal_peer_handshakes_refused_total{job=\"shoal\",instance=\"a\",cause=\"malformed\"}"
        values: "0x100 2x60"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalPeersRefused
        exp_alerts: []
  - name: ShoalPeerQueueFull fires
    interval: 15s
    input_series:
      - series: "shoal_peer_frames_dropped_total{job=\"shoal\",instance=\"a\",cause=\"queue_full\"}"
        values: "0+30x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalPeerQueueFull
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalPeerQueueFull"
            exp_annotations:
              summary: "the send queue from a to a peer is full"
              description: "Dropped messages are sent again later. The peer or the network path to it is slow."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalPeerQueueFull"
  - name: ShoalPeerQueueFull is quiet
    interval: 15s
    input_series:
      - series: "shoal_peer_frames_dropped_total{job=\"shoal\",instance=\"a\",cause=\"disconnected\"}"
        values: "0+30x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalPeerQueueFull
        exp_alerts: []
  - name: ShoalNodeDown fires
    interval: 15s
    input_series:
      - series: "up{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNodeDown
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalNodeDown"
            exp_annotations:
              summary: "a cannot be scraped"
              description: "The node is down, or Prometheus cannot reach it. The master and agent alerts show the impact on the cluster. The name of the scrape job must contain `shoal`."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeDown"
  - name: ShoalNodeDown is quiet
    interval: 15s
    input_series:
      - series: "up{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
      - series: "up{job=\"shoal\",instance=\"anchor\"}"
        values: "0x160"
      - series: "up{job=\"other\",instance=\"b\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNodeDown
        exp_alerts: []
  - name: ShoalNodeRestarts fires
    interval: 15s
    input_series:
      - series: "process_start_time_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0+60x160"
      - series: "shoal_build_info{job=\"shoal\",instance=\"a\",version=\"1\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNodeRestarts
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalNodeRestarts"
            exp_annotations:
              summary: "a restarted more than twice in 15 minutes"
              description: "The node crashes or is killed repeatedly. Tasks keep running while an agent is down."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeRestarts"
  - name: ShoalNodeRestarts is quiet
    interval: 15s
    input_series:
      - series: "process_start_time_seconds{job=\"shoal\",instance=\"a\"}"
        values: "60x140 90x20"
      - series: "shoal_build_info{job=\"shoal\",instance=\"a\",version=\"1\"}"
        values: "1x160"
      - series: "process_start_time_seconds{job=\"other\",instance=\"a\"}"
        values: "0+60x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalNodeRestarts
        exp_alerts: []
  - name: ShoalDataDiskFilling fires
    interval: 15s
    input_series:
      - series: "shoal_data_available_bytes{job=\"shoal\",instance=\"a\"}"
        values: "5x160"
      - series: "shoal_data_size_bytes{job=\"shoal\",instance=\"a\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDataDiskFilling
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalDataDiskFilling"
            exp_annotations:
              summary: "less than 10 % of the data disk of a is free"
              description: "When the disk is full, a master accepts no new log entries and an agent starts no tasks."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskFilling"
  - name: ShoalDataDiskFilling is quiet
    interval: 15s
    input_series:
      - series: "shoal_data_available_bytes{job=\"shoal\",instance=\"a\"}"
        values: "20x160"
      - series: "shoal_data_size_bytes{job=\"shoal\",instance=\"a\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDataDiskFilling
        exp_alerts: []
  - name: ShoalDataDiskAlmostFull fires
    interval: 15s
    input_series:
      - series: "shoal_data_available_bytes{job=\"shoal\",instance=\"a\"}"
        values: "2x160"
      - series: "shoal_data_size_bytes{job=\"shoal\",instance=\"a\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDataDiskAlmostFull
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              instance: "a"
              cause: "ShoalDataDiskAlmostFull"
            exp_annotations:
              summary: "less than 3 % of the data disk of a is free"
              description: "When the disk is full, a master accepts no new log entries and an agent starts no tasks."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskAlmostFull"
  - name: ShoalDataDiskAlmostFull is quiet
    interval: 15s
    input_series:
      - series: "shoal_data_available_bytes{job=\"shoal\",instance=\"a\"}"
        values: "5x160"
      - series: "shoal_data_size_bytes{job=\"shoal\",instance=\"a\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDataDiskAlmostFull
        exp_alerts: []
  - name: ShoalFilesLow fires
    interval: 15s
    input_series:
      - series: "process_open_fds{job=\"shoal\",instance=\"a\"}"
        values: "900x160"
      - series: "process_max_fds{job=\"shoal\",instance=\"a\"}"
        values: "1000x160"
      - series: "shoal_build_info{job=\"shoal\",instance=\"a\",version=\"1\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalFilesLow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalFilesLow"
            exp_annotations:
              summary: "a has used 80 % of its file descriptors"
              description: "At the limit, the node accepts no more connections."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalFilesLow"
  - name: ShoalFilesLow is quiet
    interval: 15s
    input_series:
      - series: "process_open_fds{job=\"shoal\",instance=\"a\"}"
        values: "100x160"
      - series: "process_max_fds{job=\"shoal\",instance=\"a\"}"
        values: "1000x160"
      - series: "shoal_build_info{job=\"shoal\",instance=\"a\",version=\"1\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalFilesLow
        exp_alerts: []
  - name: ShoalHttpErrors fires
    interval: 15s
    input_series:
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"state\",code=\"5xx\"}"
        values: "0+5x160"
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"state\",code=\"2xx\"}"
        values: "0+5x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHttpErrors
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalHttpErrors"
            exp_annotations:
              summary: "more than 5 % of the HTTP responses of a are server errors"
              description: "These are usually 503s: the cluster has no leader, or this master is partitioned."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpErrors"
  - name: ShoalHttpErrors is quiet
    interval: 15s
    input_series:
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"state\",code=\"5xx\"}"
        values: "0+1x160"
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"state\",code=\"2xx\"}"
        values: "0+99x160"
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"metrics\",code=\"5xx\"}"
        values: "0+99x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHttpErrors
        exp_alerts: []
  - name: ShoalHttpSlow fires
    interval: 15s
    input_series:
      - series: "shoal_http_request_duration_seconds_bucket{job=\"shoal\",instance=\"a\",endpoint=\"state\",le=\"2.5\"}"
        values: "0+1x160"
      - series: "shoal_http_request_duration_seconds_bucket{job=\"shoal\",instance=\"a\",endpoint=\"state\",le=\"5\"}"
        values: "0+9x160"
      - series: "shoal_http_request_duration_seconds_bucket{job=\"shoal\",instance=\"a\",endpoint=\"state\",le=\"+Inf\"}"
        values: "0+9x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHttpSlow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalHttpSlow"
            exp_annotations:
              summary: "the p99 HTTP latency of a is above 2.5 s"
              description: "Requests wait for the ledger because of an election, a slow disk, or a master that is catching up."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpSlow"
  - name: ShoalHttpSlow is quiet
    interval: 15s
    input_series:
      - series: "shoal_http_request_duration_seconds_bucket{job=\"shoal\",instance=\"a\",endpoint=\"state\",le=\"0.1\"}"
        values: "0+9x160"
      - series: "shoal_http_request_duration_seconds_bucket{job=\"shoal\",instance=\"a\",endpoint=\"state\",le=\"+Inf\"}"
        values: "0+9x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHttpSlow
        exp_alerts: []
  - name: ShoalStreamsGivenUp fires
    interval: 15s
    input_series:
      - series: "shoal_streams_given_up_total{job=\"shoal\",instance=\"a\"}"
        values: "0+1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalStreamsGivenUp
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalStreamsGivenUp"
            exp_annotations:
              summary: "frameworks read their event streams too slowly"
              description: "The master closes a slow stream, and the framework must subscribe again. No data is lost."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalStreamsGivenUp"
  - name: ShoalStreamsGivenUp is quiet
    interval: 15s
    input_series:
      - series: "shoal_streams_given_up_total{job=\"shoal\",instance=\"a\"}"
        values: "4x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalStreamsGivenUp
        exp_alerts: []
  - name: ShoalVersionsDiffer fires
    interval: 15s
    input_series:
      - series: "shoal_build_info{job=\"shoal\",instance=\"a\",version=\"1\"}"
        values: "1x160"
      - series: "shoal_build_info{job=\"shoal\",instance=\"b\",version=\"2\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalVersionsDiffer
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ShoalVersionsDiffer"
            exp_annotations:
              summary: "nodes run different versions"
              description: "Mixed versions are expected only during an upgrade."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVersionsDiffer"
  - name: ShoalVersionsDiffer is quiet
    interval: 15s
    input_series:
      - series: "shoal_build_info{job=\"shoal\",instance=\"a\",version=\"1\"}"
        values: "1x160"
      - series: "shoal_build_info{job=\"other\",instance=\"b\",version=\"2\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalVersionsDiffer
        exp_alerts: []
  - name: ShoalHostDiskFilling fires
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_available_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "2400-1x160"
      - series: "shoal_host_filesystem_size_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "10000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostDiskFilling
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              mountpoint: "/srv"
              cause: "ShoalHostDiskFilling"
            exp_annotations:
              summary: "/srv on a is 90 % full, or will be full within a day"
              description: "When the file system is full, tasks that write to it fail, and databases can stop."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostDiskFilling"
  - name: ShoalHostDiskFilling is quiet
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_available_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "1500x160"
      - series: "shoal_host_filesystem_size_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "10000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostDiskFilling
        exp_alerts: []
  - name: ShoalHostDiskAlmostFull fires
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_available_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "2x160"
      - series: "shoal_host_filesystem_size_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostDiskAlmostFull
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              instance: "a"
              mountpoint: "/srv"
              cause: "ShoalHostDiskAlmostFull"
            exp_annotations:
              summary: "less than 3 % of /srv on a is free"
              description: "When the file system is full, tasks that write to it fail, and databases can stop."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostDiskAlmostFull"
  - name: ShoalHostDiskAlmostFull is quiet
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_available_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "5x160"
      - series: "shoal_host_filesystem_size_bytes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostDiskAlmostFull
        exp_alerts: []
  - name: ShoalHostInodesFilling fires
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_inodes_free{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "900x160"
      - series: "shoal_host_filesystem_inodes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "10000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostInodesFilling
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              mountpoint: "/srv"
              cause: "ShoalHostInodesFilling"
            exp_annotations:
              summary: "/srv on a has used 90 % of its inodes, or will run out within a day"
              description: "Without a free inode, no file can be created, even if space is free."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostInodesFilling"
  - name: ShoalHostInodesFilling is quiet
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_inodes_free{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "9000-10x160"
      - series: "shoal_host_filesystem_inodes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "10000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostInodesFilling
        exp_alerts: []
  - name: ShoalHostInodesAlmostFull fires
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_inodes_free{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "2x160"
      - series: "shoal_host_filesystem_inodes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostInodesAlmostFull
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              instance: "a"
              mountpoint: "/srv"
              cause: "ShoalHostInodesAlmostFull"
            exp_annotations:
              summary: "less than 3 % of the inodes of /srv on a are free"
              description: "Without a free inode, no file can be created, even if space is free."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostInodesAlmostFull"
  - name: ShoalHostInodesAlmostFull is quiet
    interval: 15s
    input_series:
      - series: "shoal_host_filesystem_inodes_free{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "5x160"
      - series: "shoal_host_filesystem_inodes{job=\"shoal\",instance=\"a\",mountpoint=\"/srv\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalHostInodesAlmostFull
        exp_alerts: []
  - name: ShoalCertificateExpiring fires
    interval: 15s
    input_series:
      - series: "shoal_certificate_expiry_timestamp_seconds{job=\"shoal\",instance=\"a\"}"
        values: "864000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCertificateExpiring
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "certificate_expiring"
            exp_annotations:
              summary: "The certificate of a expires in less than 30 days"
              description: "A master renews a certificate 60 days before it expires, so renewal has failed for a month. After expiry, masters refuse the node's sessions until it has renewed, and HTTPS clients refuse the node."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCertificateExpiring"
  - name: ShoalCertificateExpiring is quiet
    interval: 15s
    input_series:
      - series: "shoal_certificate_expiry_timestamp_seconds{job=\"shoal\",instance=\"a\"}"
        values: "5184000x160"
      - series: "shoal_certificate_expiry_timestamp_seconds{job=\"shoal\",instance=\"b\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCertificateExpiring
        exp_alerts: []
  - name: ShoalCaExpiring fires
    interval: 15s
    input_series:
      - series: "shoal_ca_expiry_timestamp_seconds{job=\"shoal\",instance=\"m1\"}"
        values: "864000x160"
      - series: "shoal_ca_expiry_timestamp_seconds{job=\"shoal\",instance=\"a\"}"
        values: "864000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCaExpiring
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              cause: "ca_expiring"
            exp_annotations:
              summary: "The cluster's CA expires in less than 90 days"
              description: "The leader rotates the CA after half of its lifetime, so rotation has failed. After it expires, nodes and clients refuse the cluster's certificates."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCaExpiring"
  - name: ShoalCaExpiring is quiet
    interval: 15s
    input_series:
      - series: "shoal_ca_expiry_timestamp_seconds{job=\"shoal\",instance=\"m1\"}"
        values: "86400000x160"
      - series: "shoal_ca_expiry_timestamp_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCaExpiring
        exp_alerts: []
  - name: ShoalTrustBundleStale fires
    interval: 15s
    input_series:
      - series: "shoal_trust_bundle_age_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0+15x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalTrustBundleStale
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              instance: "a"
              cause: "ShoalTrustBundleStale"
            exp_annotations:
              summary: "a receives no trust updates from the masters"
              description: "The node still accepts API tokens and nodes that were revoked since its last update, and it misses new gossip keys."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTrustBundleStale"
  - name: ShoalTrustBundleStale is quiet
    interval: 15s
    input_series:
      - series: "shoal_trust_bundle_age_seconds{job=\"shoal\",instance=\"a\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalTrustBundleStale
        exp_alerts: []
  - name: ShoalSiteDark fires
    interval: 15s
    input_series:
      - series: "shoal_site_dark{job=\"shoal\",instance=\"m1\",site=\"shop-1\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalSiteDark
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              site: "shop-1"
              cause: "site_dark"
            exp_annotations:
              summary: "Site shop-1 is cut off from the masters"
              description: "Fewer than half of the site's agents are connected. If only the uplink is down, its services and jobs keep running and standbys take over. Deployments wait, and a used standby is not replaced."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSiteDark"
  - name: ShoalSiteDark is quiet
    interval: 15s
    input_series:
      - series: "shoal_site_dark{job=\"shoal\",instance=\"m1\",site=\"shop-1\"}"
        values: "1x160"
      - series: "shoal_site_dark{job=\"shoal\",instance=\"m2\",site=\"shop-1\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalSiteDark
        exp_alerts: []
  - name: ShoalSiteStandbysMissing fires
    interval: 15s
    input_series:
      - series: "shoal_site_standbys_missing{job=\"shoal\",instance=\"m1\",site=\"shop-1\"}"
        values: "1x160"
      - series: "shoal_site_dark{job=\"shoal\",instance=\"m1\",site=\"shop-1\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalSiteStandbysMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              site: "shop-1"
              cause: "standbys_missing"
            exp_annotations:
              summary: "Site shop-1 has fewer idle standbys than its services declare"
              description: "If the site loses its uplink and then a machine, that machine's instances may not be replaced."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSiteStandbysMissing"
  - name: ShoalSiteStandbysMissing is quiet
    interval: 15s
    input_series:
      - series: "shoal_site_standbys_missing{job=\"shoal\",instance=\"m1\",site=\"shop-1\"}"
        values: "1x160"
      - series: "shoal_site_dark{job=\"shoal\",instance=\"m1\",site=\"shop-1\"}"
        values: "1x160"
      - series: "shoal_site_standbys_missing{job=\"shoal\",instance=\"m1\",site=\"shop-2\"}"
        values: "0x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalSiteStandbysMissing
        exp_alerts: []
  - name: ShoalLaneQueueLong fires
    interval: 15s
    input_series:
      - series: "shoal_lane_queued_reservations{job=\"shoal\",instance=\"a\",lane=\"quick\"}"
        values: "9x160"
      - series: "shoal_lane_slots{job=\"shoal\",instance=\"a\",lane=\"quick\",state=\"busy\"}"
        values: "4x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalLaneQueueLong
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              lane: "quick"
              cause: "ShoalLaneQueueLong"
            exp_annotations:
              summary: "Lane quick has more queued reservations than slots"
              description: "Tasks arrive faster than the lane finishes them. They start late, and a full queue refuses new ones."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLaneQueueLong"
  - name: ShoalLaneQueueLong is quiet
    interval: 15s
    input_series:
      - series: "shoal_lane_queued_reservations{job=\"shoal\",instance=\"a\",lane=\"quick\"}"
        values: "3x160"
      - series: "shoal_lane_slots{job=\"shoal\",instance=\"a\",lane=\"quick\",state=\"busy\"}"
        values: "4x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalLaneQueueLong
        exp_alerts: []
  - name: ShoalServiceDown fires
    interval: 15s
    input_series:
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/web\",state=\"down\"}"
        values: "1x155 stale"
      - series: "shoal_service_state{job=\"shoal\",instance=\"m2\",service=\"/web\",state=\"down\"}"
        values: "1x157 stale 1 1"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalServiceDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              service: "/web"
              cause: "service_down"
            exp_annotations:
              summary: "Service /web is down"
              description: "It has no healthy instance. A suspended service and one in a dark site do not count as down."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceDown"
  - name: ShoalServiceDown is quiet
    interval: 15s
    input_series:
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/web\",state=\"down\"}"
        values: "_x156 1 stale"
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/idle\",state=\"suspended\"}"
        values: "1x160"
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/till\",state=\"dark\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalServiceDown
        exp_alerts: []
  - name: ShoalServiceDegraded fires
    interval: 15s
    input_series:
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/web\",state=\"degraded\"}"
        values: "1x160"
      - series: "shoal_service_state{job=\"shoal\",instance=\"m2\",service=\"/web\",state=\"degraded\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalServiceDegraded
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              service: "/web"
              cause: "service_degraded"
            exp_annotations:
              summary: "Service /web is degraded"
              description: "It still serves, but has fewer healthy instances than desired, or its instances keep crashing."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceDegraded"
  - name: ShoalServiceDegraded is quiet
    interval: 15s
    input_series:
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/web\",state=\"degraded\"}"
        values: "1x160"
      - series: "shoal_service_state{job=\"shoal\",instance=\"m2\",service=\"/web\",state=\"down\"}"
        values: "1x160"
      - series: "shoal_service_state{job=\"shoal\",instance=\"m1\",service=\"/new\",state=\"deploying\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalServiceDegraded
        exp_alerts: []
  - name: ShoalServiceCrashLooping fires
    interval: 15s
    input_series:
      - series: "shoal_service_crash_looping{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "0x160"
      - series: "shoal_service_restarts_total{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "0+0.125x160"
      - series: "shoal_service_desired_instances{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalServiceCrashLooping
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              service: "/web"
              cause: "ShoalServiceCrashLooping"
            exp_annotations:
              summary: "Service /web is in a crash loop"
              description: "Its instances fail soon after each start, or have failed three times each on average in 10 minutes."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceCrashLooping"
  - name: ShoalServiceCrashLooping is quiet
    interval: 15s
    input_series:
      - series: "shoal_service_crash_looping{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "0x160"
      - series: "shoal_service_restarts_total{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "0+0.125x160"
      - series: "shoal_service_desired_instances{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "50x160"
      - series: "shoal_service_restarts_total{job=\"shoal\",instance=\"m1\",service=\"/idle\"}"
        values: "9x160"
      - series: "shoal_service_desired_instances{job=\"shoal\",instance=\"m1\",service=\"/idle\"}"
        values: "0x160"
      - series: "shoal_service_restarts_total{job=\"shoal\",instance=\"m1\",service=\"/fixed\"}"
        values: "0+1x155 0x4"
      - series: "shoal_service_desired_instances{job=\"shoal\",instance=\"m1\",service=\"/fixed\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalServiceCrashLooping
        exp_alerts: []
  - name: ShoalDeploymentStuck fires
    interval: 15s
    input_series:
      - series: "shoal_service_rollout_age_seconds{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "0+15x150 stale"
      - series: "shoal_service_rollout_age_seconds{job=\"shoal\",instance=\"m2\",service=\"/web\"}"
        values: "0+15x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDeploymentStuck
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              service: "/web"
              cause: "service_unplaceable"
            exp_annotations:
              summary: "The deployment of /web has not finished in 15 minutes"
              description: "It is paused, waits for its canaries to be promoted, or its new instances do not become healthy."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDeploymentStuck"
  - name: ShoalDeploymentStuck is quiet
    interval: 15s
    input_series:
      - series: "shoal_service_rollout_age_seconds{job=\"shoal\",instance=\"m1\",service=\"/web\"}"
        values: "0+15x100 0x59"
      - series: "shoal_service_rollout_age_seconds{job=\"shoal\",instance=\"m1\",service=\"/new\"}"
        values: "0x120 0+15x39"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalDeploymentStuck
        exp_alerts: []
  - name: ShoalJobFailed fires
    interval: 15s
    input_series:
      - series: "shoal_job_consecutive_failures{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "0x150 1x9"
      - series: "shoal_job_consecutive_failures{job=\"shoal\",instance=\"m2\",job_name=\"backup\"}"
        values: "0x150 1x9"
      - series: "shoal_job_state{job=\"shoal\",instance=\"m1\",job_name=\"backup\",state=\"running\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalJobFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              job_name: "backup"
              cause: "job_failed"
            exp_annotations:
              summary: "Job backup failed"
              description: "Its last run failed after all retries. The alert ends when a run succeeds or the job is disabled."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobFailed"
  - name: ShoalJobFailed is quiet
    interval: 15s
    input_series:
      - series: "shoal_job_consecutive_failures{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "2x150 0x9"
      - series: "shoal_job_consecutive_failures{job=\"shoal\",instance=\"m1\",job_name=\"old\"}"
        values: "1x160"
      - series: "shoal_job_state{job=\"shoal\",instance=\"m1\",job_name=\"old\",state=\"disabled\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalJobFailed
        exp_alerts: []
  - name: ShoalJobLate fires
    interval: 15s
    input_series:
      - series: "shoal_job_lateness_seconds{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "90x160"
      - series: "shoal_job_last_start_timestamp_seconds{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "100x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalJobLate
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              job_name: "backup"
              cause: "ShoalJobLate"
            exp_annotations:
              summary: "Job backup started more than a minute late"
              description: "The alert ends after an hour, or when a scheduled run starts on time. It is off for an hour after the cluster had no leader."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobLate"
  - name: ShoalJobLate is quiet
    interval: 15s
    input_series:
      - series: "shoal_job_lateness_seconds{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "2x160"
      - series: "shoal_job_last_start_timestamp_seconds{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "100x160"
      - series: "shoal_job_lateness_seconds{job=\"shoal\",instance=\"m1\",job_name=\"old\"}"
        values: "90x160"
      - series: "shoal_job_last_start_timestamp_seconds{job=\"shoal\",instance=\"m1\",job_name=\"old\"}"
        values: "-2000x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalJobLate
        exp_alerts: []
  - name: ShoalJobOverdue fires
    interval: 15s
    input_series:
      - series: "shoal_job_overdue_seconds{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "0x100 0+15x59"
      - series: "shoal_job_overdue_seconds{job=\"shoal\",instance=\"m2\",job_name=\"backup\"}"
        values: "0x100 0+15x59"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalJobOverdue
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              job_name: "backup"
              cause: "job_unplaceable"
            exp_annotations:
              summary: "Job backup is due and has not started"
              description: "No agent has room for the run, its start deadline has passed, or an earlier run still blocks it."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobOverdue"
  - name: ShoalJobOverdue is quiet
    interval: 15s
    input_series:
      - series: "shoal_job_overdue_seconds{job=\"shoal\",instance=\"m1\",job_name=\"backup\"}"
        values: "0x150 0+15x9"
      - series: "shoal_job_overdue_seconds{job=\"shoal\",instance=\"m1\",job_name=\"often\"}"
        values: "0.2x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalJobOverdue
        exp_alerts: []
  - name: ShoalCriticalProblem fires
    interval: 15s
    input_series:
      - series: "shoal_problem{job=\"shoal\",condition=\"agent_disconnected\",severity=\"error\",object=\"a1\",cause=\"agent_disconnected\"}"
        values: "1x160"
      - series: "shoal_problem{job=\"shoal\",condition=\"service_down\",severity=\"error\",object=\"/db\",cause=\"agent_disconnected\"}"
        values: "1x20 stale"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCriticalProblem
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "shoal"
              condition: "agent_disconnected"
              object: "a1"
              cause: "agent_disconnected"
            exp_annotations:
              summary: "Critical problem: agent_disconnected a1"
              description: "Because of this problem, a service has failed its users, or the quorum cannot lose another master. The alert lasts as long as the problem, even if the services recover elsewhere."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCriticalProblem"
  - name: ShoalCriticalProblem is quiet
    interval: 15s
    input_series:
      - series: "shoal_problem{job=\"shoal\",condition=\"agent_disconnected\",severity=\"error\",object=\"a1\",cause=\"agent_disconnected\"}"
        values: "1x160"
      - series: "shoal_problem{job=\"shoal\",condition=\"service_degraded\",severity=\"warning\",object=\"/web\",cause=\"agent_disconnected\"}"
        values: "1x160"
      - series: "shoal_problem{job=\"shoal\",condition=\"service_down\",severity=\"error\",object=\"/db\",cause=\"service_down\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalCriticalProblem
        exp_alerts: []
  - name: ShoalProblem fires
    interval: 15s
    input_series:
      - series: "shoal_problem{job=\"shoal\",condition=\"member_failed\",object=\"db\",cause=\"member_failed\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalProblem
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
              condition: "member_failed"
              object: "db"
              cause: "member_failed"
            exp_annotations:
              summary: "The cluster has the problem member_failed db"
              description: "`shoal status` has reported this condition for five minutes."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalProblem"
  - name: ShoalProblem is quiet
    interval: 15s
    input_series:
      - series: "shoal_problem{job=\"shoal\",condition=\"member_failed\",object=\"db\",cause=\"member_failed\"}"
        values: "1x140 stale"
      - series: "shoal_problem{job=\"shoal\",condition=\"jobs_paused\",cause=\"jobs_paused\"}"
        values: "1x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalProblem
        exp_alerts: []

# Tests for `promtool test rules`; written by `shoal dashboards`.
rule_files: [shoal.rules.yml]
evaluation_interval: 1m
tests:
  - name: ShoalNoLeader fires
    interval: 15s
    input_series:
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
            exp_annotations:
              summary: "no master leads"
              description: "Nothing can be launched, killed or changed. Running tasks go on, and all resumes by itself once a majority of the masters sees each other."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNoLeader"
  - name: ShoalNoLeader is quiet
    interval: 15s
    input_series:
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
            exp_annotations:
              summary: "more than one master says that it leads"
              description: "Only one of them can commit anything, so nothing is decided twice. But a master that is cut off gives up within seconds, so that one which does not hangs, or two clusters are scraped under one job."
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
            exp_annotations:
              summary: "the leader changed more than four times in 15 minutes"
              description: "Each change stops writes for a moment. Many of them mean that masters do not hear each other in time."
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
            exp_annotations:
              summary: "the loss of one more master stops all writes"
              description: "As few masters are alive as the quorum needs. Everything works."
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
            exp_annotations:
              summary: "a voting master has been absent for 10 minutes"
              description: "The cluster works, and bears fewer further losses than it is built for."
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
            exp_annotations:
              summary: "a knows no leader"
              description: "This master answers neither reads nor writes. Frameworks at it are disconnected after 30 s and go to another one."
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
            exp_annotations:
              summary: "b is more than 10 000 entries behind"
              description: "Reads at this master wait until it has caught up. It is no use as a leader until then."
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
            exp_annotations:
              summary: "a has heard of no leader for more than 10 s"
              description: "What it answers with `?stale=ok` is as old as that; everything else it refuses."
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
            exp_annotations:
              summary: "the log of a takes more than 0.25 s to become durable"
              description: "Every write waits for a majority of the disks. One slow disk is borne, and slows everything as soon as its master leads."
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
            exp_annotations:
              summary: "the log of a waits for room on its disk"
              description: "This master keeps its promises and takes part in nothing new. With a majority of such masters all writes stop."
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
            exp_annotations:
              summary: "requests find no leader in time"
              description: "Clients get 503 and ask again. A change of the leader costs none of them, so that this is more than that."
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
            exp_annotations:
              summary: "the leader drops commands, since too many wait"
              description: "Each is sent again under its id, so that nothing is lost and nothing happens twice; it happens later. The cluster is asked for more than it can commit."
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
            exp_annotations:
              summary: "a is at work for more than 80 % of the time"
              description: "Its machine has one thread. Answers become slow, then elections begin."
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
  - name: ShoalAgentsUnreachable fires
    interval: 15s
    input_series:
      - series: "shoal_ledger_agents{job=\"shoal\",instance=\"a\",status=\"unreachable\"}"
        values: "2x160"
    alert_rule_test:
      - eval_time: 40m
        alertname: ShoalAgentsUnreachable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "shoal"
            exp_annotations:
              summary: "agents are unreachable"
              description: "Their tasks are UNREACHABLE (LOST to frameworks that do not know that), and nothing new starts there. Tasks that still run on them come back with them."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentsUnreachable"
  - name: ShoalAgentsUnreachable is quiet
    interval: 15s
    input_series:
      - series: "shoal_ledger_agents{job=\"shoal\",instance=\"a\",status=\"unreachable\"}"
        values: "2x80 0x80"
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
            exp_annotations:
              summary: "many agents vanished together, and their removal is paused"
              description: "More likely a network is down than all of these machines. Their tasks are not given up for 10 minutes."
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
            exp_annotations:
              summary: "no master commands the agent a"
              description: "Its tasks run on. It takes no new ones, and updates wait until it is back."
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
            exp_annotations:
              summary: "the agent a does not reach its keeper"
              description: "The keeper is the parent of the tasks. Without it nothing can be started or ended there, and the exit codes of running tasks are lost."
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
            exp_annotations:
              summary: "the disk of the agent a is full or read-only"
              description: "It is offered to nobody and starts no task. Its tasks run on; what they report waits on it until there is room."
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
            exp_annotations:
              summary: "the agent a does not trust its clock"
              description: "It is before the last time that the agent knew, or far from those of other members. Jobs that the agent runs by itself go by the best time that it has, or are held, as each says."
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
            exp_annotations:
              summary: "tasks have been waiting for resources for 10 minutes"
              description: "No agent has enough free for at least one task of `shoal run`."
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
            exp_annotations:
              summary: "nobody knows whether some tasks run"
              description: "Their agents are unreachable. Frameworks decide whether to start others in their place."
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
            exp_annotations:
              summary: "a refuses to run tasks"
              description: "These tasks ask for something that the agent does not have or cannot do. Their status updates say what."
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
            exp_annotations:
              summary: "a sends status updates again and again"
              description: "An update is repeated until it is committed. Commits are slow, or this agent's session is."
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
            exp_annotations:
              summary: "nodes do not agree on who is alive"
              description: "Within seconds they should. Some nodes cannot exchange datagrams with some others."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalGossipSplit"
  - name: ShoalGossipSplit is quiet
    interval: 15s
    input_series:
      - series: "shoal_members{job=\"shoal\",instance=\"a\",status=\"alive\"}"
        values: "3x160"
      - series: "shoal_members{job=\"shoal\",instance=\"b\",status=\"alive\"}"
        values: "1x150 3x10"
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
            exp_annotations:
              summary: "living nodes are suspected often"
              description: "Datagrams are lost, or nodes answer too late. Nothing is given up because of a suspicion that is refuted."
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
            exp_annotations:
              summary: "the others held a for failed although it lived"
              description: "It was paused, or cut off, for longer than a suspicion lasts, more than once."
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
            exp_annotations:
              summary: "a is woken much too late again and again"
              description: "The node gets no processor when it needs one, so that it may be held for failed."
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
            exp_annotations:
              summary: "another living node has the name of a"
              description: "The one that came later gives up after 30 s. A master or an agent that is a member goes on."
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
            exp_annotations:
              summary: "a gets gossip that is not of this cluster"
              description: "It is dropped. Somebody sends to the wrong address, or what is sent arrives damaged."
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
              summary: "a refuses connections at its peer port"
              description: "The cause stands in the label. Nothing of such a connection takes effect."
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
            exp_annotations:
              summary: "a has more for a peer than that takes"
              description: "What is dropped is sent again later. The peer is slow, or the way to it is."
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
            exp_annotations:
              summary: "a cannot be scraped"
              description: "The node is down, or Prometheus cannot reach it. The alerts about masters and agents say what that means for the cluster. Jobs that scrape nodes must have `shoal` in their names."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeDown"
  - name: ShoalNodeDown is quiet
    interval: 15s
    input_series:
      - series: "up{job=\"shoal\",instance=\"a\"}"
        values: "1x160"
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
            exp_annotations:
              summary: "a was started more than twice in 15 minutes"
              description: "Something ends it. Tasks run on while an agent is away."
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
            exp_annotations:
              summary: "less than a tenth of the disk of a is free"
              description: "Once it is full, a master takes part in nothing new, and an agent starts nothing."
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
            exp_annotations:
              summary: "less than 3 % of the disk of a is free"
              description: "Once it is full, a master takes part in nothing new, and an agent starts nothing."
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
            exp_annotations:
              summary: "a has used 80 % of its file descriptors"
              description: "At the end of them it accepts no more connections."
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
            exp_annotations:
              summary: "more than 5 % of the answers of a are errors of the server"
              description: "Most of them are 503: no leader, or this master is cut off."
              runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpErrors"
  - name: ShoalHttpErrors is quiet
    interval: 15s
    input_series:
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"state\",code=\"5xx\"}"
        values: "0+1x160"
      - series: "shoal_http_requests_total{job=\"shoal\",instance=\"a\",endpoint=\"state\",code=\"2xx\"}"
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
            exp_annotations:
              summary: "one in a hundred answers of a takes more than 2.5 s"
              description: "Answers wait for the ledger: an election, a slow disk, or a master that catches up."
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
            exp_annotations:
              summary: "frameworks do not read their events fast enough"
              description: "Such a stream is closed, and the framework has to subscribe again. Nothing is lost."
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
            exp_annotations:
              summary: "nodes run different versions"
              description: "That is meant to be so for the time of an upgrade, and not longer."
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

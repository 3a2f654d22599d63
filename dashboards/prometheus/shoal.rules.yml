# Alert rules of Shoal for Prometheus 2.42 or later; written by `shoal dashboards`.
#
# An expression starts with the alert's condition. Its `unless` terms hold it back while another alert explains it, and
# its last `or` term keeps it firing while its node or cluster cannot be observed. A second rule of the same name fires
# with `effect="true"` while it is explained.
groups:
  - name: shoal-quorum
    rules:
      - alert: ShoalClusterDown
        expr: |-
          ((group by (job) (up{job=~".*shoal.*",instance="anchor"} or (up and on (job) last_over_time(shoal_node_info{roles=~".*master.*"}[15m]))) unless on (job) shoal_node_info{roles=~".*master.*"})
          or absent(up{job=~".*shoal.*"} or shoal_build_info))
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalClusterDown",alertstate="firing",effect=""}) and on (job) up unless on (job) shoal_raft_leading == 1)
        for: 1m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "no_leader"
        annotations:
          summary: "no master of the cluster can be scraped"
          description: "All masters are down, or Prometheus cannot reach them. Services may be down too, and no other alert can report that. The alert lasts until the cluster has a leader again."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalClusterDown"
      - alert: ShoalNoLeader
        expr: |-
          (max by (job) (shoal_raft_leading) == 0 and on (job) shoal_node_info{roles=~".*master.*"}
          unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalClusterDown",alertstate="firing",effect=""}))
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNoLeader",alertstate="firing",effect=""}) and on (job) up unless on (job) shoal_raft_leading == 1)
        for: 30s
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "no_leader"
        annotations:
          summary: "the cluster has no leader"
          description: "Nothing can be launched, killed or changed. Running tasks continue. The cluster recovers automatically when a majority of the masters can reach each other."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNoLeader"
      - alert: ShoalSeveralLeaders
        expr: |-
          (sum by (job) (shoal_raft_leading) > 1)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalSeveralLeaders",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 1m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "ShoalSeveralLeaders"
        annotations:
          summary: "more than one master reports that it is the leader"
          description: "Only one of them can commit, so the ledger stays consistent. A partitioned leader steps down within seconds, so either a master hangs or two clusters are scraped under one job."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSeveralLeaders"
      - alert: ShoalLeaderUnstable
        expr: |-
          (max by (job) (changes(shoal_raft_term[15m])) > 4)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalLeaderUnstable",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalLeaderUnstable"
        annotations:
          summary: "the leader changed more than four times in 15 minutes"
          description: "Each change pauses writes briefly. Frequent changes mean that heartbeats between the masters arrive late."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLeaderUnstable"
      - alert: ShoalQuorumAtRisk
        expr: |-
          ((sum by (job) (shoal_raft_voters{status="alive"} and on (job, instance) (shoal_raft_leading == 1)) <= floor(sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1)) / 2) + 1) and (sum by (job) (shoal_raft_voters{status="alive"} and on (job, instance) (shoal_raft_leading == 1)) < sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1))))
          unless on (job) (
            ((shoal_problem{condition="master_missing",cause!="master_missing"} unless on (job) shoal_problem{condition="master_missing",cause="master_missing"}))
            and on (job, cause) ALERTS{effect="",severity="critical"}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalQuorumAtRisk",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalQuorumAtRisk",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "master_missing"
        annotations:
          summary: "the loss of one more master stops all writes"
          description: "The cluster works, but only the minimum number of voters for a quorum is alive."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalQuorumAtRisk"
      - alert: ShoalQuorumAtRisk
        expr: |-
          ((sum by (job) (shoal_raft_voters{status="alive"} and on (job, instance) (shoal_raft_leading == 1)) <= floor(sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1)) / 2) + 1) and (sum by (job) (shoal_raft_voters{status="alive"} and on (job, instance) (shoal_raft_leading == 1)) < sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1))))
          * on (job) group_left (cause) topk by (job) (1, (
            ((shoal_problem{condition="master_missing",cause!="master_missing"} unless on (job) shoal_problem{condition="master_missing",cause="master_missing"}))
            and on (job, cause) ALERTS{effect="",severity="critical",alertstate="firing"}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalQuorumAtRisk",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: critical
          effect: "true"
        annotations:
          summary: "the loss of one more master stops all writes"
          description: "The cluster works, but only the minimum number of voters for a quorum is alive."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalQuorumAtRisk"
      - alert: ShoalVoterAbsent
        expr: |-
          (sum by (job) (shoal_raft_voters{status="absent"} and on (job, instance) (shoal_raft_leading == 1)) > 0)
          unless on (job) (
            ((shoal_problem{condition="master_missing",cause!="master_missing"} unless on (job) shoal_problem{condition="master_missing",cause="master_missing"})
            or ALERTS{alertname=~"ShoalQuorumAtRisk",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalVoterAbsent",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalVoterAbsent",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "master_missing"
        annotations:
          summary: "a voting master has been absent for 10 minutes"
          description: "The cluster works, but tolerates fewer failures than intended."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVoterAbsent"
      - alert: ShoalVoterAbsent
        expr: |-
          (sum by (job) (shoal_raft_voters{status="absent"} and on (job, instance) (shoal_raft_leading == 1)) > 0)
          * on (job) group_left (cause) topk by (job) (1, (
            ((shoal_problem{condition="master_missing",cause!="master_missing"} unless on (job) shoal_problem{condition="master_missing",cause="master_missing"})
            or ALERTS{alertname=~"ShoalQuorumAtRisk",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalVoterAbsent",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "a voting master has been absent for 10 minutes"
          description: "The cluster works, but tolerates fewer failures than intended."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVoterAbsent"
      - alert: ShoalMasterCutOff
        expr: |-
          ((shoal_raft_leader_known == 0 and on (job, instance) shoal_node_info{roles=~".*master.*"})
          or (shoal_raft_leader_known and on (job, instance) (shoal_node_info{roles=~".*master.*"} and on (job, name) label_replace(shoal_problem{condition="master_stalled"}, "name", "$1", "object", "(.*)"))))
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalMasterCutOff",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 1m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "master_stalled"
        annotations:
          summary: "{{ $labels.instance }} has no known leader, or receives no log entries"
          description: "This master serves no current reads, and does not count towards the quorum. Without a leader, its frameworks are disconnected after 30 s and fail over to another master."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalMasterCutOff"
  - name: shoal-ledger
    rules:
      - alert: ShoalReplicaBehind
        expr: |-
          ((max by (job) (shoal_ledger_applied_index) - on (job) group_right () shoal_ledger_applied_index) > 10000 and on (job, instance) shoal_node_info{roles=~".*master.*"})
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalReplicaBehind",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalReplicaBehind"
        annotations:
          summary: "{{ $labels.instance }} is more than 10 000 entries behind"
          description: "Reads on this master block until it has caught up, and it cannot lead until then."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaBehind"
      - alert: ShoalReplicaStale
        expr: |-
          (shoal_ledger_age_seconds > 10 and on (job, instance) shoal_node_info{roles=~".*master.*"})
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalMasterCutOff",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalReplicaStale",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalReplicaStale",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 30s
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalReplicaStale"
        annotations:
          summary: "{{ $labels.instance }} has had no contact with a leader for more than 10 s"
          description: "The master serves outdated data for `?stale=ok`, and refuses all other requests."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaStale"
      - alert: ShoalReplicaStale
        expr: |-
          (shoal_ledger_age_seconds > 10 and on (job, instance) shoal_node_info{roles=~".*master.*"})
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalMasterCutOff",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalReplicaStale",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "{{ $labels.instance }} has had no contact with a leader for more than 10 s"
          description: "The master serves outdated data for `?stale=ok`, and refuses all other requests."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaStale"
      - alert: ShoalDiskSlow
        expr: |-
          (histogram_quantile(0.99, sum by (job, instance, le) (rate(shoal_disk_persist_duration_seconds_bucket[5m]))) > 0.25)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDiskSlow",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalDiskSlow"
        annotations:
          summary: "the p99 log sync latency of {{ $labels.instance }} is above 0.25 s"
          description: "Every write waits for a majority of the disks. One slow disk is tolerated on a follower, but slows all writes on the leader."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskSlow"
      - alert: ShoalDiskFull
        expr: |-
          (shoal_disk_full == 1)
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDiskFull",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDiskFull",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 30s
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "master_disk_full"
        annotations:
          summary: "the log disk of {{ $labels.instance }} is full"
          description: "This master keeps its committed data but accepts no new entries. If a majority of the masters is affected, all writes stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskFull"
      - alert: ShoalDiskFull
        expr: |-
          (shoal_disk_full == 1)
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDiskFull",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: critical
          effect: "true"
        annotations:
          summary: "the log disk of {{ $labels.instance }} is full"
          description: "This master keeps its committed data but accepts no new entries. If a majority of the masters is affected, all writes stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskFull"
      - alert: ShoalRequestsUnavailable
        expr: |-
          (sum by (job) (rate(shoal_requests_unavailable_total[5m])) > 0.1)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalRequestsUnavailable",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalRequestsUnavailable"
        annotations:
          summary: "requests time out waiting for a leader"
          description: "Clients get 503 and retry. A normal leader change fails no requests, so the problem lasts longer than an election."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalRequestsUnavailable"
      - alert: ShoalCommandsDropped
        expr: |-
          (sum by (job) (increase(shoal_ledger_dropped_commands_total[5m])) > 0)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalCommandsDropped",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalCommandsDropped"
        annotations:
          summary: "the leader drops commands because its queue is full"
          description: "The load exceeds what the cluster can commit. Dropped commands are retried with the same id, so they are delayed but neither lost nor duplicated."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCommandsDropped"
      - alert: ShoalMasterBusy
        expr: |-
          (sum by (job, instance) (rate(shoal_machine_busy_seconds_sum[5m])) > 0.8)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalMasterBusy",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalMasterBusy"
        annotations:
          summary: "{{ $labels.instance }} is busy more than 80 % of the time"
          description: "The master's state machine is single-threaded. When it saturates, responses slow down and elections follow."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalMasterBusy"
      - alert: ShoalBackupFailing
        expr: |-
          (sum by (job, instance) (increase(shoal_backups_total{result="failed"}[5m])) > 0)
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalMasterCutOff",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalBackupFailing",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalBackupFailing",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "backup_failing"
        annotations:
          summary: "{{ $labels.instance }} cannot take its scheduled backups"
          description: "It retries every minute, and keeps its older backups."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupFailing"
      - alert: ShoalBackupFailing
        expr: |-
          (sum by (job, instance) (increase(shoal_backups_total{result="failed"}[5m])) > 0)
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalMasterCutOff",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalBackupFailing",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "{{ $labels.instance }} cannot take its scheduled backups"
          description: "It retries every minute, and keeps its older backups."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupFailing"
      - alert: ShoalBackupOld
        expr: |-
          (time() - (shoal_backup_last_success_timestamp_seconds > 0 or process_start_time_seconds) > 2 * (shoal_backup_interval_seconds > 0))
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalMasterCutOff|ShoalBackupFailing",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalBackupOld",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalBackupOld",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 15m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalBackupOld"
        annotations:
          summary: "The newest backup on {{ $labels.instance }} is older than two backup intervals"
          description: "A restore from this master's backups would lose every change since then."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupOld"
      - alert: ShoalBackupOld
        expr: |-
          (time() - (shoal_backup_last_success_timestamp_seconds > 0 or process_start_time_seconds) > 2 * (shoal_backup_interval_seconds > 0))
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalMasterCutOff|ShoalBackupFailing",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalBackupOld",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "The newest backup on {{ $labels.instance }} is older than two backup intervals"
          description: "A restore from this master's backups would lose every change since then."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupOld"
  - name: shoal-agents
    rules:
      - alert: ShoalAgentsUnreachable
        expr: |-
          (max by (job, condition, object) (shoal_problem{condition="agent_disconnected"}))
          unless on (job, condition, object) (
            (shoal_problem{condition="agent_disconnected",cause!="agent_disconnected"}
            or ALERTS{alertname=~"ShoalCriticalProblem",effect=""}
            or (shoal_problem{condition="agent_disconnected"} and on (job) ALERTS{alertname=~"ShoalAgentRemovalPaused",effect=""}))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, condition, object) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentsUnreachable",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentsUnreachable",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 3m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "agent_disconnected"
        annotations:
          summary: "the agent {{ $labels.object }} is unreachable"
          description: "Its tasks are UNREACHABLE (LOST for frameworks that are not partition-aware), and no new tasks start on it. Tasks that still run are recovered when the agent returns."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentsUnreachable"
      - alert: ShoalAgentsUnreachable
        expr: |-
          (max by (job, condition, object) (shoal_problem{condition="agent_disconnected"}))
          * on (job, condition, object) group_left (cause) topk by (job, condition, object) (1, (
            (shoal_problem{condition="agent_disconnected",cause!="agent_disconnected"}
            or ALERTS{alertname=~"ShoalCriticalProblem",effect=""}
            or (shoal_problem{condition="agent_disconnected"} and on (job) ALERTS{alertname=~"ShoalAgentRemovalPaused",effect=""}))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, condition, object) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentsUnreachable",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "the agent {{ $labels.object }} is unreachable"
          description: "Its tasks are UNREACHABLE (LOST for frameworks that are not partition-aware), and no new tasks start on it. Tasks that still run are recovered when the agent returns."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentsUnreachable"
      - alert: ShoalAgentRemovalPaused
        expr: |-
          (max by (job) (shoal_agent_removal_paused) == 1)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentRemovalPaused",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "agent_disconnected"
        annotations:
          summary: "many agents disconnected at once, and agent removal is paused"
          description: "A network failure is more likely than the failure of all these machines, so the masters wait up to 10 minutes before they mark the agents unreachable. Until then they replace only stateless instances of machines that gossip reports as failed."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentRemovalPaused"
      - alert: ShoalAgentDisconnected
        expr: |-
          (shoal_agent_connected == 0 and on (job, instance) shoal_node_info{roles=~".*agent.*"})
          unless on (job, node) (
            (label_replace(shoal_problem{condition=~"agent_disconnected|master_missing|member_failed"}, "node", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, node) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentDisconnected",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentDisconnected",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalAgentDisconnected"
        annotations:
          summary: "the agent {{ $labels.instance }} is not connected to a master"
          description: "Its tasks keep running. It accepts no new tasks, and queues status updates until it reconnects."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDisconnected"
      - alert: ShoalAgentDisconnected
        expr: |-
          (shoal_agent_connected == 0 and on (job, instance) shoal_node_info{roles=~".*agent.*"})
          * on (job, node) group_left (cause) topk by (job, node) (1, (
            (label_replace(shoal_problem{condition=~"agent_disconnected|master_missing|member_failed"}, "node", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, node) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentDisconnected",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "the agent {{ $labels.instance }} is not connected to a master"
          description: "Its tasks keep running. It accepts no new tasks, and queues status updates until it reconnects."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDisconnected"
      - alert: ShoalKeeperLost
        expr: |-
          (shoal_agent_keeper_reached == 0 and on (job, instance) shoal_node_info{roles=~".*agent.*"})
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalKeeperLost",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 1m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "ShoalKeeperLost"
        annotations:
          summary: "the agent {{ $labels.instance }} cannot reach its keeper"
          description: "The keeper is the parent process of the tasks. Without it, the agent cannot start or stop tasks, and the exit codes of running tasks are lost."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalKeeperLost"
      - alert: ShoalAgentDiskFull
        expr: |-
          (shoal_agent_disk_full == 1)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentDiskFull",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "agent_disk_full"
        annotations:
          summary: "the disk of the agent {{ $labels.instance }} is full or read-only"
          description: "The agent is not offered and starts no tasks. Its tasks keep running, and their status updates are held until the disk is writable."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDiskFull"
      - alert: ShoalAgentClockUntrusted
        expr: |-
          (shoal_agent_clock_untrusted == 1)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalAgentClockUntrusted",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalAgentClockUntrusted"
        annotations:
          summary: "the agent {{ $labels.instance }} does not trust its clock"
          description: "The clock is earlier than the agent's last recorded time, or far from the clocks of other members. Jobs that the agent schedules locally use its best time estimate or are held, as each job specifies."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentClockUntrusted"
      - alert: ShoalTasksWaiting
        expr: |-
          (max by (job) (shoal_ledger_tasks{state="waiting"}) > 0)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTasksWaiting",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalTasksWaiting"
        annotations:
          summary: "tasks have been waiting for resources for 10 minutes"
          description: "At least one task of `shoal run` does not fit on any agent."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksWaiting"
      - alert: ShoalTasksUnreachable
        expr: |-
          (max by (job) (shoal_ledger_tasks{state="unreachable"}) > 0)
          unless on (job) (
            (shoal_problem{condition=~"agent_disconnected|site_dark"})
            and on (job, cause) ALERTS{effect=""}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTasksUnreachable",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTasksUnreachable",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalTasksUnreachable"
        annotations:
          summary: "tasks are unreachable"
          description: "Their agents are unreachable, so the tasks may or may not be running. Each framework decides whether to replace them."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksUnreachable"
      - alert: ShoalTasksUnreachable
        expr: |-
          (max by (job) (shoal_ledger_tasks{state="unreachable"}) > 0)
          * on (job) group_left (cause) topk by (job) (1, (
            (shoal_problem{condition=~"agent_disconnected|site_dark"})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTasksUnreachable",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "tasks are unreachable"
          description: "Their agents are unreachable, so the tasks may or may not be running. Each framework decides whether to replace them."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksUnreachable"
      - alert: ShoalLaunchesRefused
        expr: |-
          (rate(shoal_agent_refused_tasks_total[5m]) > 0.1)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalLaunchesRefused",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalLaunchesRefused"
        annotations:
          summary: "{{ $labels.instance }} refuses to run tasks"
          description: "The tasks request something that the agent lacks or does not support. Their status updates give the reason."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLaunchesRefused"
      - alert: ShoalUpdatesRepeated
        expr: |-
          (rate(shoal_agent_updates_sent_total{kind="again"}[5m]) > 0.5)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalUpdatesRepeated",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalUpdatesRepeated"
        annotations:
          summary: "{{ $labels.instance }} keeps retrying status updates"
          description: "An update is retried until it is committed. Commits are slow, or this agent's connection is."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalUpdatesRepeated"
  - name: shoal-gossip
    rules:
      - alert: ShoalGossipSplit
        expr: |-
          (max by (job) (shoal_members{status="alive"} unless on (job, instance) shoal_site_members) - min by (job) (shoal_members{status="alive"} unless on (job, instance) shoal_site_members) > 0)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalGossipSplit",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalGossipSplit"
        annotations:
          summary: "nodes disagree about which members are alive"
          description: "Membership normally converges within seconds. Some nodes cannot exchange UDP packets with others."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalGossipSplit"
      - alert: ShoalFalseSuspicions
        expr: |-
          (sum by (job) (rate(shoal_gossip_suspicions_refuted_total[5m])) > 0.2)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalFalseSuspicions",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalFalseSuspicions"
        annotations:
          summary: "live nodes are often suspected of having failed"
          description: "Packets are lost, or nodes respond too late. A refuted suspicion has no effect on tasks."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalFalseSuspicions"
      - alert: ShoalHeldForFailed
        expr: |-
          (increase(shoal_gossip_renewals_total[15m]) > 1.5)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHeldForFailed",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalHeldForFailed"
        annotations:
          summary: "{{ $labels.instance }} was declared failed while it was running"
          description: "More than once, the node was paused or partitioned for longer than the suspicion timeout."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHeldForFailed"
      - alert: ShoalNodeStalls
        expr: |-
          (increase(shoal_gossip_stalls_total[15m]) > 5)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNodeStalls",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalNodeStalls"
        annotations:
          summary: "{{ $labels.instance }} stalls repeatedly"
          description: "The node is starved of CPU, so other members may declare it failed."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeStalls"
      - alert: ShoalNameConflict
        expr: |-
          (increase(shoal_gossip_name_conflicts_total[5m]) > 0)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNameConflict",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalNameConflict"
        annotations:
          summary: "another live node has the same name as {{ $labels.instance }}"
          description: "The newer node exits after 30 s. A master or agent that is already a member keeps running."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNameConflict"
      - alert: ShoalForeignGossip
        expr: |-
          (sum by (job, instance) (rate(shoal_gossip_datagrams_dropped_total{cause=~"label|key|checksum|version|plain|forged|replayed|strangers"}[5m])) > 1)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalForeignGossip",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalForeignGossip"
        annotations:
          summary: "{{ $labels.instance }} receives gossip from outside this cluster"
          description: "The packets are dropped. A sender uses the wrong address, or packets arrive corrupted."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalForeignGossip"
      - alert: ShoalPeersRefused
        expr: |-
          (sum by (job, instance, cause) (rate(shoal_peer_handshakes_refused_total[5m])) > 0.1)
          or (max without (alertname, alertstate, severity) (ALERTS{alertname="ShoalPeersRefused",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "{{ $labels.cause }}"
        annotations:
          summary: "{{ $labels.instance }} refuses connections on its peer port"
          description: "The `cause` label gives the reason. A refused connection has no effect on the cluster."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalPeersRefused"
      - alert: ShoalPeerQueueFull
        expr: |-
          (sum by (job, instance) (rate(shoal_peer_frames_dropped_total{cause="queue_full"}[5m])) > 1)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalPeerQueueFull",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalPeerQueueFull"
        annotations:
          summary: "the send queue from {{ $labels.instance }} to a peer is full"
          description: "Dropped messages are sent again later. The peer or the network path to it is slow."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalPeerQueueFull"
  - name: shoal-nodes
    rules:
      - alert: ShoalNodeDown
        expr: |-
          (up{job=~".*shoal.*",instance!="anchor"} == 0)
          unless on (job, node) (
            (label_replace(shoal_problem{condition=~"agent_disconnected|master_missing|member_failed"}, "node", "$1", "object", "(.*)")
            or (label_replace(up{instance=~".+/.+"}, "object", "$1", "instance", "(.+)/.+") * on (job, object) group_left (cause) topk by (job, object) (1, shoal_problem{condition="site_dark"}))
            or (up{instance=~".+/.+"} * on (job) group_left (cause) topk by (job) (1, shoal_problem{condition="master_missing"} and on (job) up{instance="anchor"} == 0)))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, node) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNodeDown",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNodeDown",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 3m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalNodeDown"
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The node is down, or Prometheus cannot reach it. The master and agent alerts show the impact on the cluster. The name of the scrape job must contain `shoal`."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeDown"
      - alert: ShoalNodeDown
        expr: |-
          (up{job=~".*shoal.*",instance!="anchor"} == 0)
          * on (job, node) group_left (cause) topk by (job, node) (1, (
            (label_replace(shoal_problem{condition=~"agent_disconnected|master_missing|member_failed"}, "node", "$1", "object", "(.*)")
            or (label_replace(up{instance=~".+/.+"}, "object", "$1", "instance", "(.+)/.+") * on (job, object) group_left (cause) topk by (job, object) (1, shoal_problem{condition="site_dark"}))
            or (up{instance=~".+/.+"} * on (job) group_left (cause) topk by (job) (1, shoal_problem{condition="master_missing"} and on (job) up{instance="anchor"} == 0)))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, node) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNodeDown",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The node is down, or Prometheus cannot reach it. The master and agent alerts show the impact on the cluster. The name of the scrape job must contain `shoal`."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeDown"
      - alert: ShoalNodeRestarts
        expr: |-
          (changes(process_start_time_seconds[15m]) > 2 and on (job, instance) shoal_build_info)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalNodeRestarts",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalNodeRestarts"
        annotations:
          summary: "{{ $labels.instance }} restarted more than twice in 15 minutes"
          description: "The node crashes or is killed repeatedly. Tasks keep running while an agent is down."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeRestarts"
      - alert: ShoalDataDiskFilling
        expr: |-
          (shoal_data_available_bytes / shoal_data_size_bytes < 0.1)
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull|ShoalHostInodesAlmostFull",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDataDiskFilling",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDataDiskFilling",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalDataDiskFilling"
        annotations:
          summary: "less than 10 % of the data disk of {{ $labels.instance }} is free"
          description: "When the disk is full, a master accepts no new log entries and an agent starts no tasks."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskFilling"
      - alert: ShoalDataDiskFilling
        expr: |-
          (shoal_data_available_bytes / shoal_data_size_bytes < 0.1)
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull|ShoalHostInodesAlmostFull",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDataDiskFilling",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "less than 10 % of the data disk of {{ $labels.instance }} is free"
          description: "When the disk is full, a master accepts no new log entries and an agent starts no tasks."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskFilling"
      - alert: ShoalDataDiskAlmostFull
        expr: |-
          (shoal_data_available_bytes / shoal_data_size_bytes < 0.03)
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDataDiskAlmostFull",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDataDiskAlmostFull",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 1m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "ShoalDataDiskAlmostFull"
        annotations:
          summary: "less than 3 % of the data disk of {{ $labels.instance }} is free"
          description: "When the disk is full, a master accepts no new log entries and an agent starts no tasks."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskAlmostFull"
      - alert: ShoalDataDiskAlmostFull
        expr: |-
          (shoal_data_available_bytes / shoal_data_size_bytes < 0.03)
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDataDiskAlmostFull",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: critical
          effect: "true"
        annotations:
          summary: "less than 3 % of the data disk of {{ $labels.instance }} is free"
          description: "When the disk is full, a master accepts no new log entries and an agent starts no tasks."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskAlmostFull"
      - alert: ShoalFilesLow
        expr: |-
          (process_open_fds / process_max_fds > 0.8 and on (job, instance) shoal_build_info)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalFilesLow",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalFilesLow"
        annotations:
          summary: "{{ $labels.instance }} has used 80 % of its file descriptors"
          description: "At the limit, the node accepts no more connections."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalFilesLow"
      - alert: ShoalHttpErrors
        expr: |-
          (sum by (job, instance) (rate(shoal_http_requests_total{code="5xx",endpoint!="metrics"}[5m])) / sum by (job, instance) (rate(shoal_http_requests_total[5m])) > 0.05)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHttpErrors",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalHttpErrors"
        annotations:
          summary: "more than 5 % of the HTTP responses of {{ $labels.instance }} are server errors"
          description: "These are usually 503s: the cluster has no leader, or this master is partitioned."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpErrors"
      - alert: ShoalHttpSlow
        expr: |-
          (histogram_quantile(0.99, sum by (job, instance, le) (rate(shoal_http_request_duration_seconds_bucket[5m]))) > 2.5)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHttpSlow",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalHttpSlow"
        annotations:
          summary: "the p99 HTTP latency of {{ $labels.instance }} is above 2.5 s"
          description: "Requests wait for the ledger because of an election, a slow disk, or a master that is catching up."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpSlow"
      - alert: ShoalStreamsGivenUp
        expr: |-
          (sum by (job) (increase(shoal_streams_given_up_total[15m])) > 2)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalStreamsGivenUp",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalStreamsGivenUp"
        annotations:
          summary: "frameworks read their event streams too slowly"
          description: "The master closes a slow stream, and the framework must subscribe again. No data is lost."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalStreamsGivenUp"
      - alert: ShoalVersionsDiffer
        expr: |-
          (count by (job) (count by (job, version) (shoal_build_info)) > 1)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalVersionsDiffer",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 20m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalVersionsDiffer"
        annotations:
          summary: "nodes run different versions"
          description: "Mixed versions are expected only during an upgrade."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVersionsDiffer"
  - name: shoal-machine
    rules:
      - alert: ShoalHostDiskFilling
        expr: |-
          (shoal_host_filesystem_available_bytes / shoal_host_filesystem_size_bytes < 0.1 or (shoal_host_filesystem_available_bytes / shoal_host_filesystem_size_bytes < 0.25 and predict_linear(shoal_host_filesystem_available_bytes[6h], 86400) < 0))
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull|ShoalHostInodesAlmostFull|ShoalDataDiskFilling",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostDiskFilling",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostDiskFilling",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 30m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalHostDiskFilling"
        annotations:
          summary: "{{ $labels.mountpoint }} on {{ $labels.instance }} is 90 % full, or will be full within a day"
          description: "When the file system is full, tasks that write to it fail, and databases can stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostDiskFilling"
      - alert: ShoalHostDiskFilling
        expr: |-
          (shoal_host_filesystem_available_bytes / shoal_host_filesystem_size_bytes < 0.1 or (shoal_host_filesystem_available_bytes / shoal_host_filesystem_size_bytes < 0.25 and predict_linear(shoal_host_filesystem_available_bytes[6h], 86400) < 0))
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull|ShoalHostInodesAlmostFull|ShoalDataDiskFilling",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostDiskFilling",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "{{ $labels.mountpoint }} on {{ $labels.instance }} is 90 % full, or will be full within a day"
          description: "When the file system is full, tasks that write to it fail, and databases can stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostDiskFilling"
      - alert: ShoalHostDiskAlmostFull
        expr: |-
          (shoal_host_filesystem_available_bytes / shoal_host_filesystem_size_bytes < 0.03)
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostDiskAlmostFull",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostDiskAlmostFull",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "ShoalHostDiskAlmostFull"
        annotations:
          summary: "less than 3 % of {{ $labels.mountpoint }} on {{ $labels.instance }} is free"
          description: "When the file system is full, tasks that write to it fail, and databases can stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostDiskAlmostFull"
      - alert: ShoalHostDiskAlmostFull
        expr: |-
          (shoal_host_filesystem_available_bytes / shoal_host_filesystem_size_bytes < 0.03)
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostDiskAlmostFull",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: critical
          effect: "true"
        annotations:
          summary: "less than 3 % of {{ $labels.mountpoint }} on {{ $labels.instance }} is free"
          description: "When the file system is full, tasks that write to it fail, and databases can stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostDiskAlmostFull"
      - alert: ShoalHostInodesFilling
        expr: |-
          (shoal_host_filesystem_inodes_free / shoal_host_filesystem_inodes < 0.1 or (shoal_host_filesystem_inodes_free / shoal_host_filesystem_inodes < 0.25 and predict_linear(shoal_host_filesystem_inodes_free[6h], 86400) < 0))
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull|ShoalHostInodesAlmostFull|ShoalDataDiskFilling|ShoalHostDiskFilling",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostInodesFilling",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostInodesFilling",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 30m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalHostInodesFilling"
        annotations:
          summary: "{{ $labels.mountpoint }} on {{ $labels.instance }} has used 90 % of its inodes, or will run out within a day"
          description: "Without a free inode, no file can be created, even if space is free."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostInodesFilling"
      - alert: ShoalHostInodesFilling
        expr: |-
          (shoal_host_filesystem_inodes_free / shoal_host_filesystem_inodes < 0.1 or (shoal_host_filesystem_inodes_free / shoal_host_filesystem_inodes < 0.25 and predict_linear(shoal_host_filesystem_inodes_free[6h], 86400) < 0))
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull|ShoalHostInodesAlmostFull|ShoalDataDiskFilling|ShoalHostDiskFilling",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostInodesFilling",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "{{ $labels.mountpoint }} on {{ $labels.instance }} has used 90 % of its inodes, or will run out within a day"
          description: "Without a free inode, no file can be created, even if space is free."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostInodesFilling"
      - alert: ShoalHostInodesAlmostFull
        expr: |-
          (shoal_host_filesystem_inodes_free / shoal_host_filesystem_inodes < 0.03)
          unless on (job, instance) (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostInodesAlmostFull",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostInodesAlmostFull",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "ShoalHostInodesAlmostFull"
        annotations:
          summary: "less than 3 % of the inodes of {{ $labels.mountpoint }} on {{ $labels.instance }} are free"
          description: "Without a free inode, no file can be created, even if space is free."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostInodesAlmostFull"
      - alert: ShoalHostInodesAlmostFull
        expr: |-
          (shoal_host_filesystem_inodes_free / shoal_host_filesystem_inodes < 0.03)
          * on (job, instance) group_left (cause) topk by (job, instance) (1, (
            (ALERTS{alertname=~"ShoalAgentDiskFull|ShoalDiskFull|ShoalDataDiskAlmostFull|ShoalHostDiskAlmostFull",effect=""})
            and on (job, cause) ALERTS{effect="",severity="critical",alertstate="firing"}
            unless on (job, instance) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalHostInodesAlmostFull",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: critical
          effect: "true"
        annotations:
          summary: "less than 3 % of the inodes of {{ $labels.mountpoint }} on {{ $labels.instance }} are free"
          description: "Without a free inode, no file can be created, even if space is free."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHostInodesAlmostFull"
  - name: shoal-certificates
    rules:
      - alert: ShoalCertificateExpiring
        expr: |-
          ((shoal_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalCertificateExpiring",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 15m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "certificate_expiring"
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 30 days"
          description: "A master renews a certificate 60 days before it expires, so renewal has failed for a month. After expiry, masters refuse the node's sessions until it has renewed, and HTTPS clients refuse the node."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCertificateExpiring"
      - alert: ShoalCaExpiring
        expr: |-
          (max by (job) (shoal_ca_expiry_timestamp_seconds > 0) - time() < 90 * 86400)
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalCaExpiring",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 15m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ca_expiring"
        annotations:
          summary: "The cluster's CA expires in less than 90 days"
          description: "The leader rotates the CA after half of its lifetime, so rotation has failed. After it expires, nodes and clients refuse the cluster's certificates."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCaExpiring"
      - alert: ShoalTrustBundleStale
        expr: |-
          (shoal_trust_bundle_age_seconds > 300)
          unless on (job, node) (
            (label_replace(shoal_problem{condition=~"agent_disconnected|master_missing|member_failed"}, "node", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, node) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTrustBundleStale",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTrustBundleStale",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalTrustBundleStale"
        annotations:
          summary: "{{ $labels.instance }} receives no trust updates from the masters"
          description: "The node still accepts API tokens and nodes that were revoked since its last update, and it misses new gossip keys."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTrustBundleStale"
      - alert: ShoalTrustBundleStale
        expr: |-
          (shoal_trust_bundle_age_seconds > 300)
          * on (job, node) group_left (cause) topk by (job, node) (1, (
            (label_replace(shoal_problem{condition=~"agent_disconnected|master_missing|member_failed"}, "node", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, node) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalTrustBundleStale",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "{{ $labels.instance }} receives no trust updates from the masters"
          description: "The node still accepts API tokens and nodes that were revoked since its last update, and it misses new gossip keys."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTrustBundleStale"
  - name: shoal-edge
    rules:
      - alert: ShoalSiteDark
        expr: |-
          (min by (job, site) (shoal_site_dark) == 1)
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalSiteDark",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "site_dark"
        annotations:
          summary: "Site {{ $labels.site }} is cut off from the masters"
          description: "Fewer than half of the site's agents are connected. If only the uplink is down, its services and jobs keep running and standbys take over. Deployments wait, and a used standby is not replaced."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSiteDark"
      - alert: ShoalSiteStandbysMissing
        expr: |-
          (min by (job, site) (shoal_site_standbys_missing) > 0 unless min by (job, site) (shoal_site_dark) == 1)
          unless on (job) (
            ((shoal_problem{condition="standbys_missing",cause!="standbys_missing"} unless on (job) shoal_problem{condition="standbys_missing",cause="standbys_missing"}))
            and on (job, cause) ALERTS{effect=""}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalSiteStandbysMissing",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalSiteStandbysMissing",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 15m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "standbys_missing"
        annotations:
          summary: "Site {{ $labels.site }} has fewer idle standbys than its services declare"
          description: "If the site loses its uplink and then a machine, that machine's instances may not be replaced."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSiteStandbysMissing"
      - alert: ShoalSiteStandbysMissing
        expr: |-
          (min by (job, site) (shoal_site_standbys_missing) > 0 unless min by (job, site) (shoal_site_dark) == 1)
          * on (job) group_left (cause) topk by (job) (1, (
            ((shoal_problem{condition="standbys_missing",cause!="standbys_missing"} unless on (job) shoal_problem{condition="standbys_missing",cause="standbys_missing"}))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalSiteStandbysMissing",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "Site {{ $labels.site }} has fewer idle standbys than its services declare"
          description: "If the site loses its uplink and then a machine, that machine's instances may not be replaced."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSiteStandbysMissing"
      - alert: ShoalLaneQueueLong
        expr: |-
          (sum by (job, lane) (shoal_lane_queued_reservations) > sum by (job, lane) (shoal_lane_slots))
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalLaneQueueLong",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 10m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalLaneQueueLong"
        annotations:
          summary: "Lane {{ $labels.lane }} has more queued reservations than slots"
          description: "Tasks arrive faster than the lane finishes them. They start late, and a full queue refuses new ones."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLaneQueueLong"
  - name: shoal-services
    rules:
      - alert: ShoalServiceDown
        expr: |-
          (max by (job, service) (max_over_time(shoal_service_state{state="down"}[1m])))
          unless on (job, service) (
            (label_replace(shoal_problem{condition="service_down",cause!="service_down"}, "service", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",severity="critical"}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceDown",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceDown",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "service_down"
        annotations:
          summary: "Service {{ $labels.service }} is down"
          description: "It has no healthy instance. A suspended service and one in a dark site do not count as down."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceDown"
      - alert: ShoalServiceDown
        expr: |-
          (max by (job, service) (max_over_time(shoal_service_state{state="down"}[1m])))
          * on (job, service) group_left (cause) topk by (job, service) (1, (
            (label_replace(shoal_problem{condition="service_down",cause!="service_down"}, "service", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",severity="critical",alertstate="firing"}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceDown",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: critical
          effect: "true"
        annotations:
          summary: "Service {{ $labels.service }} is down"
          description: "It has no healthy instance. A suspended service and one in a dark site do not count as down."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceDown"
      - alert: ShoalServiceDegraded
        expr: |-
          (max by (job, service) (max_over_time(shoal_service_state{state="degraded"}[1m])) unless max by (job, service) (max_over_time(shoal_service_state{state="down"}[1m])))
          unless on (job, service) (
            (label_replace(shoal_problem{condition="service_degraded",cause!="service_degraded"}, "service", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceDegraded",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceDegraded",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "service_degraded"
        annotations:
          summary: "Service {{ $labels.service }} is degraded"
          description: "It still serves, but has fewer healthy instances than desired, or its instances keep crashing."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceDegraded"
      - alert: ShoalServiceDegraded
        expr: |-
          (max by (job, service) (max_over_time(shoal_service_state{state="degraded"}[1m])) unless max by (job, service) (max_over_time(shoal_service_state{state="down"}[1m])))
          * on (job, service) group_left (cause) topk by (job, service) (1, (
            (label_replace(shoal_problem{condition="service_degraded",cause!="service_degraded"}, "service", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceDegraded",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "Service {{ $labels.service }} is degraded"
          description: "It still serves, but has fewer healthy instances than desired, or its instances keep crashing."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceDegraded"
      - alert: ShoalServiceCrashLooping
        expr: |-
          (max by (job, service) (shoal_service_crash_looping) == 1 or (max by (job, service) (increase(shoal_service_restarts_total[10m])) >= 3 * (max by (job, service) (shoal_service_desired_instances) > 0) and max by (job, service) (shoal_service_restarts_total) >= 3))
          unless on (job, service) (
            (ALERTS{alertname=~"ShoalServiceDown",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceCrashLooping",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceCrashLooping",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalServiceCrashLooping"
        annotations:
          summary: "Service {{ $labels.service }} is in a crash loop"
          description: "Its instances fail soon after each start, or have failed three times each on average in 10 minutes."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceCrashLooping"
      - alert: ShoalServiceCrashLooping
        expr: |-
          (max by (job, service) (shoal_service_crash_looping) == 1 or (max by (job, service) (increase(shoal_service_restarts_total[10m])) >= 3 * (max by (job, service) (shoal_service_desired_instances) > 0) and max by (job, service) (shoal_service_restarts_total) >= 3))
          * on (job, service) group_left (cause) topk by (job, service) (1, (
            (ALERTS{alertname=~"ShoalServiceDown",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalServiceCrashLooping",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "Service {{ $labels.service }} is in a crash loop"
          description: "Its instances fail soon after each start, or have failed three times each on average in 10 minutes."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalServiceCrashLooping"
      - alert: ShoalDeploymentStuck
        expr: |-
          (max by (job, service) (shoal_service_rollout_age_seconds) > 900)
          unless on (job, service) (
            (label_replace(shoal_problem{condition="service_unplaceable",cause!="service_unplaceable"}, "service", "$1", "object", "(.*)")
            or label_replace(shoal_problem{condition="rollout_waiting",cause!="rollout_waiting"}, "service", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDeploymentStuck",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDeploymentStuck",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "service_unplaceable"
        annotations:
          summary: "The deployment of {{ $labels.service }} has not finished in 15 minutes"
          description: "It is paused, waits for its canaries to be promoted, or its new instances do not become healthy."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDeploymentStuck"
      - alert: ShoalDeploymentStuck
        expr: |-
          (max by (job, service) (shoal_service_rollout_age_seconds) > 900)
          * on (job, service) group_left (cause) topk by (job, service) (1, (
            (label_replace(shoal_problem{condition="service_unplaceable",cause!="service_unplaceable"}, "service", "$1", "object", "(.*)")
            or label_replace(shoal_problem{condition="rollout_waiting",cause!="rollout_waiting"}, "service", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, service) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalDeploymentStuck",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "The deployment of {{ $labels.service }} has not finished in 15 minutes"
          description: "It is paused, waits for its canaries to be promoted, or its new instances do not become healthy."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDeploymentStuck"
  - name: shoal-jobs
    rules:
      - alert: ShoalJobFailed
        expr: |-
          (max by (job, job_name) (shoal_job_consecutive_failures) > 0 unless max by (job, job_name) (shoal_job_state{state="disabled"}))
          unless on (job, job_name) (
            (label_replace(shoal_problem{condition="job_failed",cause!="job_failed"}, "job_name", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, job_name) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobFailed",alertstate="firing",effect=""})
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobFailed",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "job_failed"
        annotations:
          summary: "Job {{ $labels.job_name }} failed"
          description: "Its last run failed after all retries. The alert ends when a run succeeds or the job is disabled."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobFailed"
      - alert: ShoalJobFailed
        expr: |-
          (max by (job, job_name) (shoal_job_consecutive_failures) > 0 unless max by (job, job_name) (shoal_job_state{state="disabled"}))
          * on (job, job_name) group_left (cause) topk by (job, job_name) (1, (
            (label_replace(shoal_problem{condition="job_failed",cause!="job_failed"}, "job_name", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, job_name) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobFailed",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "Job {{ $labels.job_name }} failed"
          description: "Its last run failed after all retries. The alert ends when a run succeeds or the job is disabled."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobFailed"
      - alert: ShoalJobLate
        expr: |-
          (max by (job, job_name) (shoal_job_lateness_seconds) > 60 and time() - max by (job, job_name) (shoal_job_last_start_timestamp_seconds) < 3600
          unless on (job) max by (job) (count_over_time(ALERTS{alertname=~"ShoalClusterDown|ShoalNoLeader",alertstate="firing"}[1h])))
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobLate",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 0m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "ShoalJobLate"
        annotations:
          summary: "Job {{ $labels.job_name }} started more than a minute late"
          description: "The alert ends after an hour, or when a scheduled run starts on time. It is off for an hour after the cluster had no leader."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobLate"
      - alert: ShoalJobOverdue
        expr: |-
          (max by (job, job_name) (shoal_job_overdue_seconds) > 10)
          unless on (job, job_name) (
            (label_replace(shoal_problem{condition="job_unplaceable",cause!="job_unplaceable"}, "job_name", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect=""}
            unless on (job, job_name) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobOverdue",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobOverdue",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "job_unplaceable"
        annotations:
          summary: "Job {{ $labels.job_name }} is due and has not started"
          description: "No agent has room for the run, its start deadline has passed, or an earlier run still blocks it."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobOverdue"
      - alert: ShoalJobOverdue
        expr: |-
          (max by (job, job_name) (shoal_job_overdue_seconds) > 10)
          * on (job, job_name) group_left (cause) topk by (job, job_name) (1, (
            (label_replace(shoal_problem{condition="job_unplaceable",cause!="job_unplaceable"}, "job_name", "$1", "object", "(.*)"))
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, job_name) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalJobOverdue",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "Job {{ $labels.job_name }} is due and has not started"
          description: "No agent has room for the run, its start deadline has passed, or an earlier run still blocks it."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalJobOverdue"
  - name: shoal-problems
    rules:
      - alert: ShoalCriticalProblem
        expr: |-
          (max by (job, condition, object) (
            shoal_problem{cause!~"no_leader|master_disk_full|agent_disk_full|service_down|agent_cordoned|jobs_paused"}
            and on (job, condition, object, cause) label_replace(max by (job, condition, object) (shoal_problem{cause!~"no_leader|master_disk_full|agent_disk_full|service_down|agent_cordoned|jobs_paused"}), "cause", "$1", "condition", "(.*)")
            and on (job, cause) (max_over_time(shoal_problem{condition=~"service_down|service_unreachable|port_taken|floating_address_failed|private_network_failing|nfs_failing|volume_lost|store_full",severity="error"}[1m]) or (shoal_problem{condition="master_missing",cause!="master_missing"} and on (job) ((sum by (job) (shoal_raft_voters{status="alive"} and on (job, instance) (shoal_raft_leading == 1)) <= floor(sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1)) / 2) + 1) and (sum by (job) (shoal_raft_voters{status="alive"} and on (job, instance) (shoal_raft_leading == 1)) < sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1))))))
            unless on (job, cause) ALERTS{alertname=~"ShoalAgentRemovalPaused",effect=""}
          )
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalCriticalProblem",alertstate="firing",effect=""}) and on (job, condition, object) shoal_problem{cause!~"no_leader|master_disk_full|agent_disk_full|service_down|agent_cordoned|jobs_paused"}))
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalCriticalProblem",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: critical
          cause: "{{ $labels.condition }}"
        annotations:
          summary: "Critical problem: {{ $labels.condition }} {{ $labels.object }}"
          description: "Because of this problem, a service has failed its users, or the quorum cannot lose another master. The alert lasts as long as the problem, even if the services recover elsewhere."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCriticalProblem"
      - alert: ShoalProblem
        expr: |-
          (max by (job, condition, object) (shoal_problem{condition!~"no_leader|master_missing|master_stalled|master_disk_full|backup_failing|certificate_expiring|ca_expiring|agent_disconnected|agent_removal_paused|agent_disk_full|agent_cordoned|site_dark|standbys_missing|service_down|service_degraded|service_unplaceable|rollout_waiting|job_failed|job_unplaceable|jobs_paused"}))
          unless on (job, condition, object) (
            ((shoal_problem unless on (job, condition, object, cause) label_replace(max by (job, condition, object) (shoal_problem), "cause", "$1", "condition", "(.*)"))
            or ALERTS{alertname=~"ShoalCriticalProblem",effect=""})
            and on (job, cause) ALERTS{effect=""}
            unless on (job, condition, object) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalProblem",alertstate="firing",effect=""})
          )
          unless on (job) shoal:outage
          or (max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalProblem",alertstate="firing",effect=""}) and on (job, instance) shoal:unobserved)
        for: 5m
        keep_firing_for: 1m
        labels:
          severity: warning
          cause: "{{ $labels.condition }}"
        annotations:
          summary: "The cluster has the problem {{ $labels.condition }} {{ $labels.object }}"
          description: "`shoal status` has reported this condition for five minutes."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalProblem"
      - alert: ShoalProblem
        expr: |-
          (max by (job, condition, object) (shoal_problem{condition!~"no_leader|master_missing|master_stalled|master_disk_full|backup_failing|certificate_expiring|ca_expiring|agent_disconnected|agent_removal_paused|agent_disk_full|agent_cordoned|site_dark|standbys_missing|service_down|service_degraded|service_unplaceable|rollout_waiting|job_failed|job_unplaceable|jobs_paused"}))
          * on (job, condition, object) group_left (cause) topk by (job, condition, object) (1, (
            ((shoal_problem unless on (job, condition, object, cause) label_replace(max by (job, condition, object) (shoal_problem), "cause", "$1", "condition", "(.*)"))
            or ALERTS{alertname=~"ShoalCriticalProblem",effect=""})
            and on (job, cause) ALERTS{effect="",alertstate="firing"}
            unless on (job, condition, object) max without (alertname, alertstate, severity, cause) (ALERTS{alertname="ShoalProblem",alertstate="firing",effect=""})
          ))
        for: 1m
        labels:
          severity: warning
          effect: "true"
        annotations:
          summary: "The cluster has the problem {{ $labels.condition }} {{ $labels.object }}"
          description: "`shoal status` has reported this condition for five minutes."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalProblem"
  - name: shoal-outages
    rules:
      - record: shoal:outage
        expr: |-
          max by (job) (ALERTS{alertname=~"ShoalClusterDown|ShoalNoLeader",effect=""}) or max by (job) (count_over_time(ALERTS{alertname=~"ShoalClusterDown|ShoalNoLeader",alertstate="firing"}[1m]))
      - record: shoal:unobserved
        expr: |-
          shoal:outage or max by (job, instance) (up{job=~".*shoal.*"} == 0 or (up and on (job) shoal:outage))

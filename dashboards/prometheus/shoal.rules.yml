# Alert rules of Shoal for Prometheus; written by `shoal dashboards`.
groups:
  - name: shoal-quorum
    rules:
      - alert: ShoalNoLeader
        expr: "max by (job) (shoal_raft_leading) == 0"
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "no master leads"
          description: "Nothing can be launched, killed or changed. Running tasks go on, and all resumes by itself once a majority of the masters sees each other."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNoLeader"
      - alert: ShoalSeveralLeaders
        expr: "sum by (job) (shoal_raft_leading) > 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "more than one master says that it leads"
          description: "Only one of them can commit anything, so nothing is decided twice. But a master that is cut off gives up within seconds, so that one which does not hangs, or two clusters are scraped under one job."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalSeveralLeaders"
      - alert: ShoalLeaderUnstable
        expr: "max by (job) (changes(shoal_raft_term[15m])) > 4"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "the leader changed more than four times in 15 minutes"
          description: "Each change stops writes for a moment. Many of them mean that masters do not hear each other in time."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLeaderUnstable"
      - alert: ShoalQuorumAtRisk
        expr: "(sum by (job) (shoal_raft_voters{status=\"alive\"} and on (job, instance) (shoal_raft_leading == 1)) <= floor(sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1)) / 2) + 1) and (sum by (job) (shoal_raft_voters{status=\"alive\"} and on (job, instance) (shoal_raft_leading == 1)) < sum by (job) (shoal_raft_voters and on (job, instance) (shoal_raft_leading == 1)))"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "the loss of one more master stops all writes"
          description: "As few masters are alive as the quorum needs. Everything works."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalQuorumAtRisk"
      - alert: ShoalVoterAbsent
        expr: "sum by (job) (shoal_raft_voters{status=\"absent\"} and on (job, instance) (shoal_raft_leading == 1)) > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "a voting master has been absent for 10 minutes"
          description: "The cluster works, and bears fewer further losses than it is built for."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVoterAbsent"
      - alert: ShoalMasterCutOff
        expr: "shoal_raft_leader_known == 0 and on (job, instance) shoal_node_info{roles=~\".*master.*\"}"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "This master answers neither reads nor writes. Frameworks at it are disconnected after 30 s and go to another one."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalMasterCutOff"
  - name: shoal-ledger
    rules:
      - alert: ShoalReplicaBehind
        expr: "(max by (job) (shoal_ledger_applied_index) - on (job) group_right () shoal_ledger_applied_index) > 10000 and on (job, instance) shoal_node_info{roles=~\".*master.*\"}"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is more than 10 000 entries behind"
          description: "Reads at this master wait until it has caught up. It is no use as a leader until then."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaBehind"
      - alert: ShoalReplicaStale
        expr: "shoal_ledger_age_seconds > 10 and on (job, instance) shoal_node_info{roles=~\".*master.*\"}"
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has heard of no leader for more than 10 s"
          description: "What it answers with `?stale=ok` is as old as that; everything else it refuses."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalReplicaStale"
      - alert: ShoalDiskSlow
        expr: "histogram_quantile(0.99, sum by (job, instance, le) (rate(shoal_disk_persist_duration_seconds_bucket[5m]))) > 0.25"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the log of {{ $labels.instance }} takes more than 0.25 s to become durable"
          description: "Every write waits for a majority of the disks. One slow disk is borne, and slows everything as soon as its master leads."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskSlow"
      - alert: ShoalDiskFull
        expr: "shoal_disk_full == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "the log of {{ $labels.instance }} waits for room on its disk"
          description: "This master keeps its promises and takes part in nothing new. With a majority of such masters all writes stop."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDiskFull"
      - alert: ShoalRequestsUnavailable
        expr: "sum by (job) (rate(shoal_requests_unavailable_total[5m])) > 0.1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "requests find no leader in time"
          description: "Clients get 503 and ask again. A change of the leader costs none of them, so that this is more than that."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalRequestsUnavailable"
      - alert: ShoalCommandsDropped
        expr: "sum by (job) (increase(shoal_ledger_dropped_commands_total[5m])) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "the leader drops commands, since too many wait"
          description: "Each is sent again under its id, so that nothing is lost and nothing happens twice; it happens later. The cluster is asked for more than it can commit."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCommandsDropped"
      - alert: ShoalMasterBusy
        expr: "sum by (job, instance) (rate(shoal_machine_busy_seconds_sum[5m])) > 0.8"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is at work for more than 80 % of the time"
          description: "Its machine has one thread. Answers become slow, then elections begin."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalMasterBusy"
      - alert: ShoalBackupFailing
        expr: "sum by (job, instance) (increase(shoal_backups_total{result=\"failed\"}[5m])) > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot take its scheduled backups"
          description: "It retries every minute, and keeps its older backups."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalBackupFailing"
  - name: shoal-agents
    rules:
      - alert: ShoalAgentsUnreachable
        expr: "max by (job) (shoal_ledger_agents{status=\"unreachable\"}) > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "agents are unreachable"
          description: "Their tasks are UNREACHABLE (LOST to frameworks that do not know that), and nothing new starts there. Tasks that still run on them come back with them."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentsUnreachable"
      - alert: ShoalAgentRemovalPaused
        expr: "max by (job) (shoal_agent_removal_paused) == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "many agents vanished together, and their removal is paused"
          description: "More likely a network is down than all of these machines. Their tasks are not given up for 10 minutes."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentRemovalPaused"
      - alert: ShoalAgentDisconnected
        expr: "shoal_agent_connected == 0 and on (job, instance) shoal_node_info{roles=~\".*agent.*\"}"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "no master commands the agent {{ $labels.instance }}"
          description: "Its tasks run on. It takes no new ones, and updates wait until it is back."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDisconnected"
      - alert: ShoalKeeperLost
        expr: "shoal_agent_keeper_reached == 0 and on (job, instance) shoal_node_info{roles=~\".*agent.*\"}"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the agent {{ $labels.instance }} does not reach its keeper"
          description: "The keeper is the parent of the tasks. Without it nothing can be started or ended there, and the exit codes of running tasks are lost."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalKeeperLost"
      - alert: ShoalAgentDiskFull
        expr: "shoal_agent_disk_full == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "the disk of the agent {{ $labels.instance }} is full or read-only"
          description: "It is offered to nobody and starts no task. Its tasks run on; what they report waits on it until there is room."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentDiskFull"
      - alert: ShoalAgentClockUntrusted
        expr: "shoal_agent_clock_untrusted == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the agent {{ $labels.instance }} does not trust its clock"
          description: "It is before the last time that the agent knew, or far from those of other members. Jobs that the agent runs by itself go by the best time that it has, or are held, as each says."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalAgentClockUntrusted"
      - alert: ShoalTasksWaiting
        expr: "max by (job) (shoal_ledger_tasks{state=\"waiting\"}) > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "tasks have been waiting for resources for 10 minutes"
          description: "No agent has enough free for at least one task of `shoal run`."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksWaiting"
      - alert: ShoalTasksUnreachable
        expr: "max by (job) (shoal_ledger_tasks{state=\"unreachable\"}) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "nobody knows whether some tasks run"
          description: "Their agents are unreachable. Frameworks decide whether to start others in their place."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTasksUnreachable"
      - alert: ShoalLaunchesRefused
        expr: "rate(shoal_agent_refused_tasks_total[5m]) > 0.1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses to run tasks"
          description: "These tasks ask for something that the agent does not have or cannot do. Their status updates say what."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalLaunchesRefused"
      - alert: ShoalUpdatesRepeated
        expr: "rate(shoal_agent_updates_sent_total{kind=\"again\"}[5m]) > 0.5"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sends status updates again and again"
          description: "An update is repeated until it is committed. Commits are slow, or this agent's session is."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalUpdatesRepeated"
  - name: shoal-gossip
    rules:
      - alert: ShoalGossipSplit
        expr: "max by (job) (shoal_members{status=\"alive\"}) - min by (job) (shoal_members{status=\"alive\"}) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "nodes do not agree on who is alive"
          description: "Within seconds they should. Some nodes cannot exchange datagrams with some others."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalGossipSplit"
      - alert: ShoalFalseSuspicions
        expr: "sum by (job) (rate(shoal_gossip_suspicions_refuted_total[5m])) > 0.2"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "living nodes are suspected often"
          description: "Datagrams are lost, or nodes answer too late. Nothing is given up because of a suspicion that is refuted."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalFalseSuspicions"
      - alert: ShoalHeldForFailed
        expr: "increase(shoal_gossip_renewals_total[15m]) > 1.5"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "the others held {{ $labels.instance }} for failed although it lived"
          description: "It was paused, or cut off, for longer than a suspicion lasts, more than once."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHeldForFailed"
      - alert: ShoalNodeStalls
        expr: "increase(shoal_gossip_stalls_total[15m]) > 5"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is woken much too late again and again"
          description: "The node gets no processor when it needs one, so that it may be held for failed."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeStalls"
      - alert: ShoalNameConflict
        expr: "increase(shoal_gossip_name_conflicts_total[5m]) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "another living node has the name of {{ $labels.instance }}"
          description: "The one that came later gives up after 30 s. A master or an agent that is a member goes on."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNameConflict"
      - alert: ShoalForeignGossip
        expr: "sum by (job, instance) (rate(shoal_gossip_datagrams_dropped_total{cause=~\"label|key|checksum|version|plain|forged|replayed|strangers\"}[5m])) > 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets gossip that is not of this cluster"
          description: "It is dropped. Somebody sends to the wrong address, or what is sent arrives damaged."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalForeignGossip"
      - alert: ShoalPeersRefused
        expr: "sum by (job, instance, cause) (rate(shoal_peer_handshakes_refused_total[5m])) > 0.1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses connections at its peer port"
          description: "The cause stands in the label. Nothing of such a connection takes effect."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalPeersRefused"
      - alert: ShoalPeerQueueFull
        expr: "sum by (job, instance) (rate(shoal_peer_frames_dropped_total{cause=\"queue_full\"}[5m])) > 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has more for a peer than that takes"
          description: "What is dropped is sent again later. The peer is slow, or the way to it is."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalPeerQueueFull"
  - name: shoal-nodes
    rules:
      - alert: ShoalNodeDown
        expr: "up{job=~\".*shoal.*\"} == 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The node is down, or Prometheus cannot reach it. The alerts about masters and agents say what that means for the cluster. Jobs that scrape nodes must have `shoal` in their names."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeDown"
      - alert: ShoalNodeRestarts
        expr: "changes(process_start_time_seconds[15m]) > 2 and on (job, instance) shoal_build_info"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} was started more than twice in 15 minutes"
          description: "Something ends it. Tasks run on while an agent is away."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalNodeRestarts"
      - alert: ShoalDataDiskFilling
        expr: "shoal_data_available_bytes / shoal_data_size_bytes < 0.1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "less than a tenth of the disk of {{ $labels.instance }} is free"
          description: "Once it is full, a master takes part in nothing new, and an agent starts nothing."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskFilling"
      - alert: ShoalDataDiskAlmostFull
        expr: "shoal_data_available_bytes / shoal_data_size_bytes < 0.03"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "less than 3 % of the disk of {{ $labels.instance }} is free"
          description: "Once it is full, a master takes part in nothing new, and an agent starts nothing."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalDataDiskAlmostFull"
      - alert: ShoalFilesLow
        expr: "process_open_fds / process_max_fds > 0.8 and on (job, instance) shoal_build_info"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has used 80 % of its file descriptors"
          description: "At the end of them it accepts no more connections."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalFilesLow"
      - alert: ShoalHttpErrors
        expr: "sum by (job, instance) (rate(shoal_http_requests_total{code=\"5xx\"}[5m])) / sum by (job, instance) (rate(shoal_http_requests_total[5m])) > 0.05"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "more than 5 % of the answers of {{ $labels.instance }} are errors of the server"
          description: "Most of them are 503: no leader, or this master is cut off."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpErrors"
      - alert: ShoalHttpSlow
        expr: "histogram_quantile(0.99, sum by (job, instance, le) (rate(shoal_http_request_duration_seconds_bucket[5m]))) > 2.5"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "one in a hundred answers of {{ $labels.instance }} takes more than 2.5 s"
          description: "Answers wait for the ledger: an election, a slow disk, or a master that catches up."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalHttpSlow"
      - alert: ShoalStreamsGivenUp
        expr: "sum by (job) (increase(shoal_streams_given_up_total[15m])) > 2"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "frameworks do not read their events fast enough"
          description: "Such a stream is closed, and the framework has to subscribe again. Nothing is lost."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalStreamsGivenUp"
      - alert: ShoalVersionsDiffer
        expr: "count by (job) (count by (job, version) (shoal_build_info)) > 1"
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "nodes run different versions"
          description: "That is meant to be so for the time of an upgrade, and not longer."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalVersionsDiffer"
  - name: shoal-certificates
    rules:
      - alert: ShoalCertificateExpiring
        expr: "(shoal_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 30 days"
          description: "A master renews a certificate 60 days before it expires, so renewal has failed for a month. After expiry, masters refuse the node's sessions until it has renewed, and HTTPS clients refuse the node."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalCertificateExpiring"
      - alert: ShoalTrustBundleStale
        expr: "shoal_trust_bundle_age_seconds > 300"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} receives no trust updates from the masters"
          description: "The node still accepts API tokens and nodes that were revoked since its last update, and it misses new gossip keys."
          runbook_url: "http://127.0.0.1:5050/runbooks#ShoalTrustBundleStale"

# Stories of several alerts, for `promtool test rules`. There are two samples a minute.
rule_files: [shoal.rules.yml]
evaluation_interval: 30s
tests:
  - name: A dead agent is one critical alert, which hides no other service and outlasts its effects
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="a1",node="a1"}', values: 0x20 1x10}
      - {series: 'shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="a1",cause="agent_disconnected"}', values: _ 1x19 stale}
      - {series: 'shoal_problem{job="shoal",condition="service_down",severity="error",object="/db",cause="agent_disconnected"}', values: _ 1x19 stale}
      - {series: 'shoal_service_state{job="shoal",service="/db",state="down"}', values: _ 1x20 stale}
      - {series: 'shoal_problem{job="shoal",condition="service_down",severity="error",object="/web",cause="service_down"}', values: 1x30}
      - {series: 'shoal_service_state{job="shoal",service="/web",state="down"}', values: 1x30}
    promql_expr_test:
      - eval_time: 2m30s
        expr: &now 'group by (alertname, effect, object, service) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="ShoalCriticalProblem",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown",service="/web"}', value: 1}
      - eval_time: 11m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalCriticalProblem",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown",service="/web"}', value: 1}
      - eval_time: 15m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalServiceDown",service="/web"}', value: 1}
      - eval_time: 15m
        expr: &ever 'group by (alertname, effect, object, service) (count_over_time(ALERTS{alertstate="firing"}[1h]))'
        exp_samples:
          - {labels: '{alertname="ShoalCriticalProblem",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown",service="/web"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown",effect="true",service="/db"}', value: 1}
          - {labels: '{alertname="ShoalNodeDown",effect="true"}', value: 1}
          - {labels: '{alertname="ShoalAgentsUnreachable",effect="true",object="a1"}', value: 1}
  - name: The alert stays critical after the service has moved, and a second dead agent has its own
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="m1",node="m1"}', values: 1x30}
      - {series: 'shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="a1",cause="agent_disconnected"}', values: 1x30}
      - {series: 'shoal_problem{job="shoal",condition="service_down",severity="error",object="/db",cause="agent_disconnected"}', values: 1x5 stale}
      - {series: 'shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="a2",cause="agent_disconnected"}', values: _x16 1x14}
    promql_expr_test:
      - eval_time: 15m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalCriticalProblem",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalAgentsUnreachable",effect="true",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalAgentsUnreachable",object="a2"}', value: 1}
  - name: An alert that has fired on its own does not become an effect, and a drain hides nothing
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="m1",node="m1"}', values: 1x24}
      - {series: 'shoal_service_state{job="shoal",service="/db",state="down"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="service_down",severity="error",object="/db",cause="service_down"}', values: 1x9 stale}
      - {series: 'shoal_problem{job="shoal",condition="service_down",severity="error",object="/db",cause="agent_disconnected"}', values: _x10 1x14}
      - {series: 'shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="a1",cause="agent_disconnected"}', values: _x10 1x14}
      - {series: 'shoal_service_state{job="shoal",service="/web",state="down"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="service_down",severity="error",object="/web",cause="agent_cordoned"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="agent_cordoned",severity="warning",object="a2",cause="agent_cordoned"}', values: 1x24}
    promql_expr_test:
      - eval_time: 12m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalCriticalProblem",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalAgentsUnreachable",effect="true",object="a1"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown",service="/db"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown",service="/web"}', value: 1}
  - name: A power cut resolves nothing, and its recovery raises nothing
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="m1",node="m1"}', values: 1x13 0x9 1x20}
      - {series: 'shoal_node_info{job="shoal",instance="m1",roles="master"}', values: 1x13 stale _x9 1x20}
      - {series: 'shoal_raft_leading{job="shoal",instance="m1"}', values: 1x13 stale _x9 0x3 1x16}
      - {series: 'up{job="shoal",instance="a1",node="a1"}', values: 1x13 0x15 1x14}
      - {series: 'shoal_agent_disk_full{job="shoal",instance="a1",node="a1"}', values: 1x13 stale _x15 1x14}
      - {series: 'shoal_agent_removal_paused{job="shoal",instance="m1"}', values: 0x27 1x2 0x13}
      - {series: 'shoal_problem{job="shoal",condition="member_failed",severity="warning",object="db",cause="member_failed"}', values: 1x13 stale _x13 1x16}
    promql_expr_test:
      - eval_time: 13m30s
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalProblem",object="db"}', value: 1}
          - {labels: '{alertname="ShoalAgentDiskFull"}', value: 1}
          - {labels: '{alertname="ShoalClusterDown"}', value: 1}
      - eval_time: 17m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalProblem",object="db"}', value: 1}
          - {labels: '{alertname="ShoalAgentDiskFull"}', value: 1}
      - eval_time: 22m
        expr: *ever
        exp_samples:
          - {labels: '{alertname="ShoalProblem",object="db"}', value: 1}
          - {labels: '{alertname="ShoalAgentDiskFull"}', value: 1}
          - {labels: '{alertname="ShoalClusterDown"}', value: 1}
  - name: A stalled voter is one alert although it knows the leader, and so is a paused rollout of sites
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="m2",node="m2"}', values: 1x24}
      - {series: 'shoal_node_info{job="shoal",instance="m2",name="m2",roles="master"}', values: 1x24}
      - {series: 'shoal_raft_leader_known{job="shoal",instance="m2"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",instance="m1",condition="master_stalled",severity="warning",object="m2",cause="master_stalled"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="site_rollout_paused",severity="warning",object="/till",cause="site_rollout_paused"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="rollout_failed",severity="warning",object="/till/a",cause="site_rollout_paused"}', values: 1x24}
    promql_expr_test:
      - eval_time: 12m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalMasterCutOff"}', value: 1}
          - {labels: '{alertname="ShoalProblem",object="/till"}', value: 1}
          - {labels: '{alertname="ShoalProblem",effect="true",object="/till/a"}', value: 1}
  - name: A full disk is one alert
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="a1",node="a1"}', values: 1x16}
      - {series: 'shoal_agent_disk_full{job="shoal",instance="a1"}', values: 1x16}
      - {series: 'shoal_data_available_bytes{job="shoal",instance="a1"}', values: 0x16}
      - {series: 'shoal_data_size_bytes{job="shoal",instance="a1"}', values: 100x16}
    promql_expr_test:
      - eval_time: 8m
        expr: *ever
        exp_samples:
          - {labels: '{alertname="ShoalAgentDiskFull"}', value: 1}
          - {labels: '{alertname="ShoalDataDiskAlmostFull",effect="true"}', value: 1}
          - {labels: '{alertname="ShoalDataDiskFilling",effect="true"}', value: 1}
  - name: A dead master that is also an agent is one critical alert
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="m2",node="m2"}', values: 0x24}
      - {series: 'shoal_raft_leading{job="shoal",instance="m1"}', values: 1x24}
      - {series: 'shoal_raft_voters{job="shoal",instance="m1",status="alive"}', values: 2x24}
      - {series: 'shoal_raft_voters{job="shoal",instance="m1",status="absent"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="agent_disconnected",severity="error",object="m2",cause="agent_disconnected"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="master_missing",severity="warning",object="m2",cause="agent_disconnected"}', values: 1x24}
    promql_expr_test:
      - eval_time: 12m
        expr: *ever
        exp_samples:
          - {labels: '{alertname="ShoalCriticalProblem",object="m2"}', value: 1}
          - {labels: '{alertname="ShoalAgentsUnreachable",effect="true",object="m2"}', value: 1}
          - {labels: '{alertname="ShoalNodeDown",effect="true"}', value: 1}
          - {labels: '{alertname="ShoalQuorumAtRisk",effect="true"}', value: 1}
          - {labels: '{alertname="ShoalVoterAbsent",effect="true"}', value: 1}
  - name: The agents of a dark site wait for its alert
    interval: 30s
    input_series:
      - {series: 'up{job="shoal",instance="shop/b1",node="b1"}', values: 0x24}
      - {series: 'shoal_site_dark{job="shoal",site="shop"}', values: 1x24}
      - {series: 'shoal_problem{job="shoal",condition="site_dark",severity="warning",object="shop",cause="site_dark"}', values: 1x24}
    promql_expr_test:
      - eval_time: 9m
        expr: *ever
        exp_samples: []
      - eval_time: 12m
        expr: *ever
        exp_samples:
          - {labels: '{alertname="ShoalSiteDark"}', value: 1}
          - {labels: '{alertname="ShoalNodeDown",effect="true"}', value: 1}
  - name: A Prometheus without any target reports an outage
    interval: 30s
    input_series: []
    promql_expr_test:
      - eval_time: 2m
        expr: *now
        exp_samples:
          - {labels: '{alertname="ShoalClusterDown"}', value: 1}

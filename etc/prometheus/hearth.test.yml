# promtool test rules hearth.test.yml
rule_files: [hearth.rules.yml]
evaluation_interval: 15s
tests:
  - name: a failover is reported, and its short outage is not
    interval: 15s
    input_series:
      - { series: 'hearth_up{instance="a"}', values: "1x80" }
      - { series: 'hearth_failovers_total{instance="a",group="web"}', values: "0x40 1x39" }
      - { series: 'hearth_group_running{instance="a",group="web"}', values: "1x39 0 1x40" }
      - { series: 'hearth_group_owner{instance="a",group="web",node="a"}', values: "1x39 stale" }
      - { series: 'hearth_group_owner{instance="a",group="web",node="b"}', values: "_x41 1x39" }
    alert_rule_test:
      - { eval_time: 10m, alertname: HearthGroupDown }
      - { eval_time: 11m, alertname: HearthTwoOwners }
      - eval_time: 11m
        alertname: HearthGroupMoved
        exp_alerts:
          - exp_labels: { severity: info, instance: a, group: web, node: b }
            exp_annotations:
              summary: web has failed over to b
              description: "For the cause, run: hearth timeline 'web'"
      - { eval_time: 19m, alertname: HearthGroupMoved }
  - name: two nodes that lost each other, and a cluster whose group has the same name
    interval: 15s
    input_series:
      - { series: 'hearth_info{instance="a",cluster="shop"}', values: "1x20" }
      - { series: 'hearth_info{instance="b",cluster="shop"}', values: "1x20" }
      - { series: 'hearth_info{instance="c",cluster="mail"}', values: "1x20" }
      - { series: 'hearth_group_owner{instance="c",group="web",node="c"}', values: "1x20" }
      - { series: 'hearth_group_owner{instance="a",group="web",node="a"}', values: "1x20" }
      - { series: 'hearth_group_owner{instance="b",group="web",node="a"}', values: "1x9 stale" }
      - { series: 'hearth_group_owner{instance="b",group="web",node="b"}', values: "_x10 1x10" }
    alert_rule_test:
      - { eval_time: 2m, alertname: HearthTwoOwners }
      - eval_time: 4m
        alertname: HearthTwoOwners
        exp_alerts:
          - exp_labels: { severity: critical, cluster: shop, group: web }
            exp_annotations:
              summary: web is running on 2 nodes at once
              description: The nodes have lost contact (split-brain). If the group writes to a shared disk, stop one node now.
  - name: both nodes of a cluster without power
    interval: 15s
    input_series:
      - { series: 'hearth_info{instance="a",cluster="shop"}', values: "1x8 stale" }
      - { series: 'hearth_info{instance="b",cluster="shop"}', values: "1x12 stale" }
      - { series: 'hearth_info{instance="c",cluster="mail"}', values: "1x40" }
    alert_rule_test:
      - { eval_time: 3m, alertname: HearthClusterSilent }
      - eval_time: 6m
        alertname: HearthClusterSilent
        exp_alerts:
          - exp_labels: { severity: critical, cluster: shop }
            exp_annotations:
              summary: No node of shop is responding
              description: "Check the power and the network of the nodes, and whether hearthd is running."
  - name: what is down, dead or broken
    interval: 15s
    input_series:
      - { series: 'hearth_up{instance="b"}', values: "0x40" }
      - { series: 'hearth_group_running{instance="a",group="db"}', values: "0x40" }
      - { series: 'hearth_health{instance="a",health="degraded"}', values: "1x40" }
      - { series: 'hearth_link_up{instance="a",node="b",link="eth1 bcast"}', values: "0x40" }
      - { series: 'hearth_link_up{instance="a",node="b",link="eth0 bcast"}', values: "1x40" }
    alert_rule_test:
      - eval_time: 6m
        alertname: HearthDaemonDown
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: hearthd is not responding on b
              description: "Run on that node: systemctl status hearthd"
      - eval_time: 6m
        alertname: HearthGroupDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, group: db }
            exp_annotations:
              summary: db is not running on any node
              description: "Run on a: hearth why 'db'"
      - eval_time: 6m
        alertname: HearthLinkDown
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, node: b, link: eth1 bcast }
            exp_annotations:
              summary: Heartbeat path eth1 bcast to b is down, as seen from a
  - name: a slow planned move, a disabled group and a standby raise no alert
    interval: 1m
    input_series:
      - { series: 'hearth_up{instance="a"}', values: "1x20" }
      - { series: 'hearth_failovers_total{instance="a",group="web"}', values: "3x20" }
      - { series: 'hearth_group_running{instance="a",group="web"}', values: "1x7 0x3 1x8" }
      - { series: 'hearth_group_downtime_planned{instance="a",group="web"}', values: "0x7 1x3 0x8" }
      - { series: 'hearth_group_owner{instance="a",group="web",node="a"}', values: "1x7 stale" }
      - { series: 'hearth_group_owner{instance="a",group="web",node="b"}', values: "_x12 1x8" }
      - { series: 'hearth_group_running{instance="a",group="db"}', values: "0x20" }
      - { series: 'hearth_group_wanted{instance="a",group="db"}', values: "0x20" }
      - { series: 'hearth_health{instance="a",health="degraded"}', values: "1x20" }
      - { series: 'hearth_degradation_planned{instance="a"}', values: "1x20" }
    promql_expr_test:
      - { expr: "count_over_time(ALERTS[20m])", eval_time: 20m }
  - name: a pair that is stopped and switched off one node at a time raises no alert
    interval: 1m
    input_series:
      - { series: 'hearth_info{instance="b",cluster="shop"}', values: "1 stale" }
      - { series: 'hearth_up{instance="b"}', values: "1 0x3 stale" }
      - { series: 'hearth_stopped{instance="b"}', values: "0 1x3 stale" }
      - { series: 'hearth_info{instance="a",cluster="shop"}', values: "1x14 stale" }
      - { series: 'hearth_up{instance="a"}', values: "1x14 0x3 stale" }
      - { series: 'hearth_stopped{instance="a"}', values: "0x14 1x3 stale" }
      - { series: 'hearth_node_stopped{instance="a",node="a"}', values: "0x14 stale" }
      - { series: 'hearth_node_stopped{instance="a",node="b"}', values: "0 1x13 stale" }
      - { series: 'hearth_link_up{instance="a",node="a",link="eth1"}', values: "1x4 0x9 stale" }
      - { series: 'hearth_link_up{instance="a",node="b",link="eth1"}', values: "1 0x13 stale" }
      - { series: 'hearth_link_loss_ratio{instance="a",node="b",link="eth1"}', values: "0 0.5x13 stale" }
    promql_expr_test:
      - { expr: "count_over_time(ALERTS[30m])", eval_time: 30m }
  - name: a stopped node does not hide faults of the other two
    interval: 1m
    input_series:
      - { series: 'hearth_node_stopped{instance="a",node="a"}', values: "0x10" }
      - { series: 'hearth_node_stopped{instance="a",node="b"}', values: "1x10" }
      - { series: 'hearth_node_stopped{instance="a",node="c"}', values: "0x10" }
      - { series: 'hearth_link_up{instance="a",node="b",link="eth0"}', values: "0x10" }
      - { series: 'hearth_link_up{instance="a",node="c",link="eth0"}', values: "0x10" }
      - { series: 'hearth_fences_total{instance="a",node="c",result="failure"}', values: "0x7 1x2" }
    promql_expr_test:
      - expr: group by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HearthLinkDown",node="c"}', value: 1 }
          - { labels: '{alertname="HearthFenceFailed",node="c"}', value: 1 }

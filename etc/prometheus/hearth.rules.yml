# Alerts for `hearth web`: name this file under rule_files in prometheus.yml. Each node is a target of its own, so an alert
# comes once for each node that sees the trouble; group them by alertname and group in Alertmanager.
groups:
  - name: hearth
    rules:
      - alert: HearthGroupDown
        expr: hearth_group_running == 0 unless hearth_group_wanted == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.group }} runs nowhere"
          description: "On {{ $labels.instance }}: hearth why '{{ $labels.group }}'"
      - alert: HearthClusterSilent
        expr: group by (cluster) (last_over_time(hearth_info[1d])) unless on (cluster) hearth_info
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.cluster }} answers"
          description: "Neither hearthd nor anything else is seen there: look at power and network."
      # Nodes are asked one after the other: for that long one of them may tell what was before a move.
      - alert: HearthTwoOwners
        expr: >-
          count by (cluster, group) (count by (cluster, group, node)
          (hearth_group_owner * on (instance) group_left (cluster) hearth_info)) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.group }} runs on {{ $value }} nodes at once"
          description: "The nodes have lost each other. If it writes to a shared disk, stop one of them at once."
      - alert: HearthDaemonDown
        expr: hearth_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "hearthd does not answer on {{ $labels.instance }}"
          description: "There: systemctl status hearthd"
      - alert: HearthDegraded
        expr: hearth_health{health="degraded"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The services run, but one fault away from an outage"
          description: "The first line of `hearth status` on {{ $labels.instance }} names the fault and the way out."
      - alert: HearthNodeUnclean
        expr: hearth_node_unclean == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node }} is lost and may still run its groups"
          description: "They wait until it is fenced. If you know that it is off: hearth node confirm-off {{ $labels.node }}"
      - alert: HearthLinkDown
        expr: hearth_link_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The heartbeat path {{ $labels.link }} to {{ $labels.node }} is dead, seen from {{ $labels.instance }}"
      - alert: HearthLinkLossy
        expr: hearth_link_loss_ratio > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the heartbeats on {{ $labels.link }} from {{ $labels.node }} are lost"
      - alert: HearthFenceDeviceBroken
        expr: hearth_fence_device_works == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Fence device {{ $labels.device }} does not work"
          description: "Without it a failover may wait for a person: hearth fence test NODE"
      - alert: HearthGroupMoved
        expr: hearth_group_owner unless hearth_group_owner offset 5m and on (instance) hearth_up offset 5m == 1
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.group }} has moved to {{ $labels.node }}"
          description: "Why: hearth timeline '{{ $labels.group }}'"

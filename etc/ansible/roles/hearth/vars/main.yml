---
_hearth_text_variables: [hearth_ha_cf, hearth_haresources, hearth_resources_crm, hearth_authkeys]
_hearth_variables: >-
  {{ _hearth_text_variables + ['hearth_package', 'hearth_allow_downgrade', 'hearth_allow_restart', 'hearth_force', 'hearth_message',
  'hearth_timeout'] }}

# The state of the hosts at the start of the run, as hearth_inspect reports it.
_hearth_hosts: "{{ ansible_play_hosts | map('extract', hostvars, ['_hearth_inspected', 'node']) | list }}"
_hearth_local: "{{ _hearth_inspected.node }}"
_hearth_running: "{{ _hearth_hosts | selectattr('running') | list }}"
_hearth_stopped: "{{ _hearth_hosts | rejectattr('running') | list }}"
# Nodes without groups come first, so that a bad package is noticed on a standby.
_hearth_rolling_order: "{{ _hearth_running | sort(attribute='group_count') | list }}"
_hearth_upgrades: "{{ _hearth_rolling_order | selectattr('needs_install') | map(attribute='host') | list }}"

# The host that runs `hearth apply` and provides the key. In a stopped cluster it starts first.
_hearth_leader: "{{ (_hearth_running + _hearth_hosts | selectattr('has_key') | list + _hearth_hosts)[0].host }}"
_hearth_is_leader: "{{ inventory_hostname == _hearth_leader }}"

_hearth_apply_command: >-
  {{ ['hearth', 'apply', '--json', '--directory', _hearth_staging.path ~ '/config', '--message=' ~ hearth_message,
  '--timeout', hearth_timeout | int | string] + (['--force'] if hearth_force | bool else []) }}

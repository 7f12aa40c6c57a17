---
- name: Ask the cluster what would change
  ansible.builtin.command:
    argv: "{{ _hearth_apply_command + ['--dry-run'] }}"
  register: _hearth_dry_run
  when: _hearth_is_leader | bool
  check_mode: false
  changed_when: false
  failed_when: false

# Exit code 5 is from a cluster without quorum.
- name: Evaluate the plan
  ansible.builtin.set_fact:
    _hearth_plan: "{{ _hearth_result.stdout | from_json if _hearth_result.rc in [0, 1] else {'changed': false, 'restart_needed': false} }}"
    _hearth_apply_later: "{{ _hearth_needs_upgrade | bool }}"
    _hearth_refusal: >-
      {{ '' if _hearth_result.rc in [0, 1] or _hearth_needs_upgrade | bool or (_hearth_result.rc == 5 and _hearth_has_files | bool)
      else ('The cluster has no quorum. Start its nodes with unchanged variables first. ' if _hearth_result.rc == 5 else '') ~ _hearth_result.stderr }}
  vars:
    _hearth_result: "{{ hostvars[_hearth_leader]._hearth_dry_run }}"
    _hearth_has_files: "{{ _hearth_running | rejectattr('has_files') | list | length == 0 }}"
    _hearth_needs_upgrade: >-
      {{ _hearth_is_upgraded is not defined and _hearth_upgrades | length > 0 and _hearth_stopped | length == 0 and not _hearth_has_files | bool
      and _hearth_running | rejectattr('installed_accepts') | list | length > 0 }}

- name: Check that the cluster accepts the change
  ansible.builtin.assert:
    that: _hearth_errors | length == 0
    fail_msg: "{{ _hearth_errors | join(' ') }}"
    quiet: true
  vars:
    _hearth_removed: "{{ _hearth_local.cluster_nodes | difference(_hearth_local.configured_nodes) }}"
    _hearth_edited: "{{ _hearth_running | rejectattr('has_files') | map(attribute='name') | list }}"
    _hearth_errors: >-
      {{ (['The role does not remove nodes: run `hearth node remove ' ~ _hearth_removed[0] ~ '` first.'] if _hearth_removed else [])
      or ([_hearth_refusal] if _hearth_refusal else [])
      or (['This change needs a restart of hearthd, which moves groups. Set hearth_allow_restart to accept that.']
      + _hearth_plan.restart_reasons | default([])
      if _hearth_plan.restart_needed and not hearth_allow_restart | bool else [])
      or (['The installed release cannot apply the new `wire_version` before the upgrade. Write it into ha.cf on every node and load it first.']
      if _hearth_apply_later and _hearth_local.needs_pin else [])
      or (['The files on ' ~ _hearth_edited | join(', ') ~ ' have edits that were never applied. Undo them, or set hearth_force to overwrite them.']
      if _hearth_edited and not _hearth_plan.changed and not _hearth_apply_later else []) }}
  when: _hearth_is_leader | bool

- name: Report that the plan depends on the upgrade
  ansible.builtin.debug:
    msg: The installed release cannot apply this configuration, so it will be planned and applied after the upgrade.
  when: _hearth_is_leader | bool and _hearth_apply_later

- name: Require that the plan is accepted
  ansible.builtin.import_tasks: barrier.yml

---
# `hearth apply` keeps the mode of an existing file, and the new content may have passwords.
- name: Restrict the configuration files to root
  ansible.builtin.file:
    path: "{{ _hearth_path }}"
    mode: "0600"
  loop: "{{ _hearth_local.readable_files }}"
  loop_control:
    loop_var: _hearth_path
  when: _hearth_local.running

- name: Require that the files are restricted
  ansible.builtin.import_tasks: barrier.yml

# Hearth masks passwords in the diff.
- name: Show the plan
  ansible.builtin.debug:
    msg: "{{ (_hearth_plan.diff.splitlines() if ansible_diff_mode else []) + _hearth_plan.steps + _hearth_plan.plan + _hearth_plan.pauses + _hearth_notes }}"
  vars:
    _hearth_notes: "{{ (_hearth_plan.notes | join('\n')).splitlines() }}"
  when: _hearth_is_leader | bool and _hearth_plan.changed
  changed_when: ansible_check_mode

- name: Apply the configuration
  ansible.builtin.command:
    argv: "{{ _hearth_apply_command + ['--yes'] }}"
  register: _hearth_applied
  when: _hearth_is_leader | bool and _hearth_plan.changed and not ansible_check_mode
  changed_when: _hearth_applied.rc == 0
  failed_when: _hearth_applied.rc not in [0, 1]

- name: Require that the configuration is applied
  ansible.builtin.import_tasks: barrier.yml

# If this run is interrupted, the next one will find the mark and complete the restarts.
- name: Mark the daemons that need a restart
  hearth_daemon:
    action: mark
  when: _hearth_local.running and _hearth_plan.restart_needed

---
# Stops all hosts if one has failed. Older releases of ansible-core, such as 2.14, ignore any_errors_fatal in a block with `always`.
- name: Count the completed steps
  ansible.builtin.set_fact:
    _hearth_step: "{{ _hearth_step | int + 1 }}"

- name: Stop if another host has failed
  ansible.builtin.fail:
    msg: Stopping, because a task has failed on another host.
  when: _hearth_participants | map('extract', hostvars, '_hearth_step') | map('int') | min < _hearth_step | int

---
- name: Record the hosts that must complete each step
  ansible.builtin.set_fact:
    _hearth_participants: "{{ ansible_play_batch }}"
    _hearth_step: 0

# A failure on one host must stop all hosts, or a bad package would reach the whole cluster.
- name: Manage the cluster
  any_errors_fatal: true
  block:
    - name: Check the variables and the hosts
      ansible.builtin.import_tasks: inspect.yml

    - name: Plan the change of the running cluster
      ansible.builtin.include_tasks: plan.yml
      when: _hearth_running | length > 0

    - name: Install the package on stopped nodes
      ansible.builtin.include_tasks: install.yml
      when: not _hearth_local.running and _hearth_local.needs_install

    - name: Require that all stopped nodes have the package
      ansible.builtin.import_tasks: barrier.yml

    # This comes before an upgrade, so that a new `wire_version` line is in force by then.
    - name: Change the running cluster
      ansible.builtin.include_tasks: apply.yml
      when: _hearth_running | length > 0 and not _hearth_apply_later

    - name: Start stopped nodes
      ansible.builtin.include_tasks: start.yml
      when: _hearth_stopped | length > 0

    - name: Upgrade one node at a time
      ansible.builtin.include_tasks: upgrade.yml
      loop: "{{ _hearth_upgrades }}"
      loop_control:
        loop_var: _hearth_host

    - name: Make the change that needed the new package
      ansible.builtin.include_tasks: "{{ _hearth_tasks }}"
      loop: [plan.yml, apply.yml]
      loop_control:
        loop_var: _hearth_tasks
      vars:
        _hearth_is_upgraded: true
      when: _hearth_running | length > 0 and _hearth_apply_later and not ansible_check_mode

    - name: Restart one node at a time
      ansible.builtin.include_tasks: restart.yml
      loop: "{{ _hearth_rolling_order | map(attribute='host') | list }}"
      loop_control:
        loop_var: _hearth_host
      when: _hearth_running | length > 0 and (_hearth_plan.restart_needed or _hearth_running | selectattr('needs_restart') | list | length > 0)

    - name: Change the key
      ansible.builtin.include_tasks: key.yml
      when: _hearth_running | selectattr('needs_key') | list | length > 0

    - name: Start hearthd at boot
      ansible.builtin.systemd:
        name: hearthd
        enabled: true
      when: not ansible_check_mode or _hearth_local.installed_version | length > 0

  always:
    - name: Remove the staging directory
      ansible.builtin.file:
        path: "{{ _hearth_staging.path }}"
        state: absent
      when: _hearth_staging.path is defined
      check_mode: false
      changed_when: false
      diff: false

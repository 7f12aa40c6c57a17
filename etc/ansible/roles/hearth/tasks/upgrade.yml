---
- name: Upgrade {{ _hearth_host }}
  when: inventory_hostname == _hearth_host
  block:
    - name: Wait until all nodes are online before upgrading {{ _hearth_host }}
      hearth_daemon:
        action: wait
        timeout: "{{ hearth_timeout }}"
      register: _hearth_before

    # The package replaces the daemon, and the new one adopts the running resources.
    - name: Install the package on {{ _hearth_host }}
      ansible.builtin.import_tasks: install.yml

    - name: Wait for the new daemon on {{ _hearth_host }}
      hearth_daemon:
        action: wait
        timeout: "{{ hearth_timeout }}"
        groups: "{{ _hearth_before.started_groups }}"

- name: Require that the upgrade has succeeded
  ansible.builtin.import_tasks: barrier.yml

---
- name: Restart hearthd on {{ _hearth_host }}
  hearth_daemon:
    action: restart
    timeout: "{{ hearth_timeout }}"
  when: inventory_hostname == _hearth_host

- name: Require that the restart has succeeded
  ansible.builtin.import_tasks: barrier.yml

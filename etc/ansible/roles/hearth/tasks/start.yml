---
- name: Start the first node
  hearth_daemon:
    action: start
    staging: "{{ _hearth_staging.path }}"
    authkeys: "{{ hearth_authkeys }}"
  when: _hearth_is_leader | bool and not _hearth_local.running

- name: Read the key of the cluster
  ansible.builtin.slurp:
    src: /etc/ha.d/authkeys
  register: _hearth_key
  when: _hearth_is_leader | bool and not ansible_check_mode
  no_log: true

- name: Require that the first node is running
  ansible.builtin.import_tasks: barrier.yml

- name: Start the nodes that join it
  hearth_daemon:
    action: join
    staging: "{{ _hearth_staging.path }}"
    authkeys: "{{ hostvars[_hearth_leader]._hearth_key.content | default('') | b64decode }}"
  when: not _hearth_is_leader | bool and not _hearth_local.running

- name: Require that all nodes have started
  ansible.builtin.import_tasks: barrier.yml

- name: Wait until all nodes are online
  hearth_daemon:
    action: wait
    timeout: "{{ hearth_timeout }}"
    all_groups: "{{ _hearth_running | length == 0 }}"

- name: Require that all nodes are online
  ansible.builtin.import_tasks: barrier.yml

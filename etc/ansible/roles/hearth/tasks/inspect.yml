---
# Nothing here changes a host, apart from a staging directory that main.yml removes again.
- name: Check the variables
  ansible.builtin.assert:
    that: _hearth_errors | length == 0
    fail_msg: "{{ _hearth_errors | join(' ') }} Nothing was changed."
    quiet: true
  vars:
    _hearth_unknown: "{{ query('ansible.builtin.varnames', '^hearth_') | difference(_hearth_variables) }}"
    # Before ansible-core 2.19, an encrypted string has a type of its own.
    _hearth_wrong_types: >-
      {{ query('ansible.builtin.vars', *_hearth_text_variables) | reject('string') | map('type_debug') | reject('search', 'Vault') | list }}
    _hearth_errors: >-
      {{ (['The role has no variable ' ~ _hearth_unknown | join(', ') ~ '.'] if _hearth_unknown else [])
      + ([] if _hearth_wrong_types | length == 0
      else [_hearth_text_variables | join(', ') ~ ' must be strings: the content of the file.'])
      + ([] if 1 <= hearth_timeout | int <= 86400 else ['hearth_timeout must be from 1 to 86400.'])
      + ([] if ansible_play_batch | length == ansible_play_hosts | length
      else ['Remove `serial` from the play: the role upgrades one node at a time by itself.']) }}

# Not in /tmp, which hardened hosts mount with noexec.
- name: Create a staging directory
  ansible.builtin.tempfile:
    state: directory
    path: /var/cache
    prefix: hearth-ansible.
  register: _hearth_staging
  check_mode: false
  changed_when: false

- name: Stage the package
  ansible.builtin.copy:
    src: "{{ hearth_package }}"
    dest: "{{ _hearth_staging.path }}/{{ hearth_package | basename }}"
    mode: "0600"
  when: hearth_package | length > 0
  check_mode: false
  changed_when: false
  diff: false

- name: Check the configuration on each host
  hearth_inspect:
    host: "{{ inventory_hostname }}"
    staging: "{{ _hearth_staging.path }}"
    package: "{{ hearth_package | basename }}"
    ha_cf: "{{ hearth_ha_cf }}"
    haresources: "{{ hearth_haresources }}"
    resources_crm: "{{ hearth_resources_crm }}"
    authkeys: "{{ hearth_authkeys }}"
    allow_downgrade: "{{ hearth_allow_downgrade }}"
    allow_restart: "{{ hearth_allow_restart }}"
    force: "{{ hearth_force }}"
  register: _hearth_inspected

- name: Require that all hosts accept the configuration
  ansible.builtin.import_tasks: barrier.yml

- name: Check that the hosts are exactly the nodes
  ansible.builtin.assert:
    that: _hearth_hosts | map(attribute='name') | sort == _hearth_local.configured_nodes | sort
    fail_msg: >-
      hearth_ha_cf names {{ _hearth_local.configured_nodes | join(', ') }}, but the play has reached
      {{ _hearth_hosts | map(attribute='name') | join(', ') }}. Run it on all nodes of one cluster, without --limit. Nothing was changed.
    quiet: true

- name: Collect the variables that concern the whole cluster
  ansible.builtin.set_fact:
    _hearth_shared:
      hearth_ha_cf: "{{ hearth_ha_cf | hash('sha256') }}"
      hearth_haresources: "{{ hearth_haresources | hash('sha256') }}"
      hearth_resources_crm: "{{ hearth_resources_crm | hash('sha256') }}"
      hearth_authkeys: "{{ hearth_authkeys | hash('sha256') }}"
      hearth_allow_restart: "{{ hearth_allow_restart | bool }}"
      hearth_force: "{{ hearth_force | bool }}"
      hearth_message: "{{ hearth_message }}"
      hearth_timeout: "{{ hearth_timeout | int }}"
  no_log: true

- name: Check that all hosts have the same variables
  ansible.builtin.assert:
    that: _hearth_differing | length == 0
    fail_msg: "{{ _hearth_differing | join(', ') }} must be the same on all hosts. Nothing was changed."
    quiet: true
  vars:
    _hearth_differing: >-
      {{ hostvars[_hearth_leader]._hearth_shared | dict2items | reject('in', _hearth_shared | dict2items) | map(attribute='key') | list }}

- name: Check that the running nodes form one cluster
  ansible.builtin.assert:
    that: _hearth_unheard | length == 0
    fail_msg: >-
      hearthd is running on {{ _hearth_unheard | join(', ') }}, but {{ _hearth_local.name }} receives no heartbeats from there.
      Repair the heartbeat paths, or run `hearth stop` on a host that should join this cluster. Nothing was changed.
    quiet: true
  vars:
    _hearth_unheard: "{{ _hearth_running | map(attribute='name') | difference(_hearth_local.live_nodes) }}"
  when: _hearth_local.running

# In a running cluster, `hearth apply` checks this.
- name: Check that each resource has its agent on some node
  ansible.builtin.assert:
    that: _hearth_missing | default('', true) | length == 0
    fail_msg: "No node has this agent. {{ _hearth_missing }} Set hearth_force to start the cluster anyway. Nothing was changed."
    quiet: true
  vars:
    _hearth_missing: >-
      {% for agent in _hearth_local.missing_agents if _hearth_hosts | selectattr('missing_agents', 'contains', agent) | list == _hearth_hosts %}
      {{- agent }} {% endfor %}
  when: _hearth_running | length == 0 and not hearth_force | bool

- name: Require that all hosts have passed the checks
  ansible.builtin.import_tasks: barrier.yml

---
# After each step, every node accepts the key that every other node signs with.
- name: Accept the new key
  hearth_key:
    step: accept
    authkeys: "{{ hearth_authkeys }}"

- name: Require that all nodes accept the new key
  ansible.builtin.import_tasks: barrier.yml

- name: Sign with the new key
  hearth_key:
    step: sign
    authkeys: "{{ hearth_authkeys }}"

- name: Require that all nodes sign with the new key
  ansible.builtin.import_tasks: barrier.yml

- name: Remove the old key
  hearth_key:
    step: finish
    authkeys: "{{ hearth_authkeys }}"

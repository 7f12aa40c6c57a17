---
# After each step, every node accepts the key that every other node signs with.
- name: Accept the new key
  hearth_key:
    step: accept
    authkeys: "{{ hearth_authkeys }}"

- name: Sign with the new key
  hearth_key:
    step: sign
    authkeys: "{{ hearth_authkeys }}"

- name: Remove the old key
  hearth_key:
    step: finish
    authkeys: "{{ hearth_authkeys }}"

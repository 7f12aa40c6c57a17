---
# The package modules would skip a different build with the same version number.
- name: Install the package
  ansible.builtin.command:
    argv: "{{ _hearth_local.install_command }}"
  environment:
    DEBIAN_FRONTEND: noninteractive
  when: not ansible_check_mode
  changed_when: true

- name: Report the installation
  ansible.builtin.debug:
    msg: "Would install version {{ _hearth_local.package_version }} (installed: {{ _hearth_local.installed_version or 'none' }})."
  when: ansible_check_mode
  changed_when: true

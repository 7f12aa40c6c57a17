---
# An example: ansible-playbook -i web1,web2 -e hearth_package=$PWD/hearth_VERSION_amd64.deb cluster.yml
- name: Run a virtual IP on two nodes
  hosts: all
  become: true
  gather_facts: false
  vars:
    hearth_ha_cf: |
      node web1 web2
      bcast eth0 eth1
      auto_failback off
    hearth_haresources: |
      web1 10.0.0.50/24/eth0
  roles:
    - hearth

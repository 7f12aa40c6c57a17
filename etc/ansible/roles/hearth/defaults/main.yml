---
# meta/argument_specs.yml describes the variables. hearth_ha_cf has no default.
hearth_haresources: ""
hearth_resources_crm: ""
hearth_authkeys: ""
hearth_package: ""
hearth_allow_downgrade: false
hearth_allow_restart: false
hearth_force: false
hearth_message: Ansible
hearth_timeout: 300

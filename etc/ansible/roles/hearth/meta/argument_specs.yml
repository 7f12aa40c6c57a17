---
argument_specs:
  main:
    short_description: Installs, configures and upgrades a Hearth cluster
    description: The hosts of the play must be exactly the nodes that ha.cf names.
    options:
      hearth_ha_cf:
        description: Content of ha.cf.
        type: str
        required: true
      hearth_haresources:
        description: Content of haresources. If empty, the file is removed.
        type: str
        default: ""
      hearth_resources_crm:
        description: Content of resources.crm. If empty, the file is removed.
        type: str
        default: ""
      hearth_authkeys:
        description: Content of authkeys. If empty, the cluster keeps its key, and a new cluster gets a random one.
        type: str
        default: ""
      hearth_package:
        description: Path of the .deb or .rpm file on the control node. If empty, Hearth must be installed already.
        type: str
        default: ""
      hearth_allow_downgrade:
        description: Accept a package that is older than the installed one.
        type: bool
        default: false
      hearth_allow_restart:
        description: Accept a setting that needs a restart of hearthd. Each restart moves the groups of that node.
        type: bool
        default: false
      hearth_force:
        description: Accept missing agents, and overwrite files that were edited by hand.
        type: bool
        default: false
      hearth_message:
        description: Description of the change in hearth history.
        type: str
        default: Ansible
      hearth_timeout:
        description: Seconds to wait for nodes and resources after each step, from 1 to 86400.
        type: int
        default: 300

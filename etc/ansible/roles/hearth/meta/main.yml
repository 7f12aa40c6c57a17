---
galaxy_info:
  role_name: hearth
  namespace: hearth
  author: Hearth contributors
  description: Installs, configures and upgrades a Hearth cluster
  license: MIT OR Apache-2.0
  min_ansible_version: "2.14"
dependencies: []

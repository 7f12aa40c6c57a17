# One Hearth node. Prepare the host first, as docs/how-to/containers.md (man hearth-containers) describes.
services:
  hearth:
    image: localhost/hearth:0.5.0
    container_name: hearth
    network_mode: host
    cap_drop: [ALL]
    # The first two are for addresses and the gate, the third is for port 694, and the last two are for real-time work.
    cap_add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE, SYS_NICE, IPC_LOCK]
    # With SELinux, a confined container can neither write to the host's directories nor configure its network.
    security_opt: ["label=disable"]
    # `hearth apply` replaces the files in /etc/ha.d. The directories in /run must outlive the container, but not a reboot.
    volumes:
      - /etc/ha.d:/etc/ha.d
      - /var/lib/hearth:/var/lib/hearth
      - /run/hearth:/run/hearth
      - /run/resource-agents:/run/resource-agents
    restart: always
    # A stop moves the node's groups away first. This must be longer than their resources need to stop.
    stop_grace_period: 2m

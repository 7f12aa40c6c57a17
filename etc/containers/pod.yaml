# One Hearth node as a static pod. Prepare the host first, as docs/how-to/containers.md (man hearth-containers) describes.
# It has no probes, because the status covers the whole cluster: a probe would restart the working nodes when another one fails.
apiVersion: v1
kind: Pod
metadata:
  name: hearth
  namespace: kube-system
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  # A stop moves the node's groups away first. This must be longer than their resources need to stop.
  terminationGracePeriodSeconds: 120
  containers:
    - name: hearth
      image: localhost/hearth:0.5.0
      imagePullPolicy: Never
      securityContext:
        # With SELinux, a confined container can neither write to the host's directories nor configure its network.
        seLinuxOptions: {type: spc_t}
        capabilities:
          drop: [ALL]
          add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE, SYS_NICE, IPC_LOCK]
      volumeMounts:
        - {name: configuration, mountPath: /etc/ha.d}
        - {name: state, mountPath: /var/lib/hearth}
        - {name: run, mountPath: /run/hearth}
        - {name: scripts, mountPath: /run/resource-agents}
  volumes:
    - {name: configuration, hostPath: {path: /etc/ha.d, type: Directory}}
    - {name: state, hostPath: {path: /var/lib/hearth, type: DirectoryOrCreate}}
    - {name: run, hostPath: {path: /run/hearth, type: DirectoryOrCreate}}
    - {name: scripts, hostPath: {path: /run/resource-agents, type: DirectoryOrCreate}}

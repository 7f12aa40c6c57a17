//! The meaning of each [`crate::TimelineEvent::name`]. The names are stable, because scripts match them.
//!
//! `tests/lint/events.rs` requires an entry for every event that the controller or the director emits, and generates
//! docs/reference/events.md from this list. Events of the same severity may share an entry. The entry of an error or a
//! warning gives the remedy, unless the event's message does.
//!
//! * `address-conflict`: A node has a virtual IP that Hearth did not add.
//! * `address-conflict-ended`: The conflicting virtual IP is gone.
//! * `address-disturbed`: Another program changed a virtual IP, route or rule. Check whether a network manager controls
//!   the interface.
//! * `address-expired`: A virtual IP was not renewed in time, or the address gate did not open. Look for a freeze or an
//!   overload.
//! * `address-repaired`: A virtual IP, route or rule was restored.
//! * `address-withdrawn`: This node removed a virtual IP, because its link is down or another machine may have the
//!   address. Check the cable and the switch.
//! * `admission-refused`: The DC could not let a node join.
//! * `adopt-ignored`: `hearthd --adopt` had no effect on a former member.
//! * `alert-done`: An alert program succeeded.
//! * `alert-failed`: An alert program failed or hung. Run `hearth alert test`.
//! * `alerted`: An alert was sent.
//! * `anycast-added`: This node serves an anycast address.
//! * `anycast-withdrawn`: This node no longer serves an anycast address.
//! * `carrier-lost`: An interface has no link. Check the cable and the switch.
//! * `carrier-up`: An interface has a link.
//! * `change-reverted`: A change or a drain made a running group fail, and is being undone.
//! * `change-set-aside`: Both sides of a split changed the configuration, and this node's change is not in force.
//! * `changes-merged`: Commands or changes were restored after a split.
//! * `check-failed`: A `needs::` or `prefers::` check has failed, so its group may move.
//! * `check-overdue`: A check still fails after a restart of its service, so the group may move.
//! * `check-passed`: A node check passes again.
//! * `claimed`, `claimed-by-other`: This node, or its peer, holds the disk lock.
//! * `clients-reset`: The clients of a virtual IP's previous owner were reset.
//! * `clone-gone`: The machine with a duplicate name has gone.
//! * `configured`: A resource configuration has taken effect.
//! * `confirmed`: Another node has confirmed this node's saved state.
//! * `confirmed-off`: An operator confirmed that a node is off.
//! * `deaf`: This node cannot open any heartbeat path, so it takes nothing over. Check its addresses, the host names in
//!   `ha.cf`, and whether another program uses the port.
//! * `disk-failed`: This node cannot write its state, so it refuses commands and new resources. Free some space or read
//!   `dmesg`. `hearthd` recovers by itself.
//! * `disk-slow`: A slow write to the state disk is blocking this node. Check the disk's load and `dmesg`.
//! * `disk-well`: The state disk works again.
//! * `drill`: `hearth drill` has begun or ended.
//! * `entry-refused`: A change to the cluster state was rejected.
//! * `epoch-began`: A new epoch has begun.
//! * `failback-requested`, `move-requested`, `restart-requested`: An operator requested a failback, move or restart.
//! * `failure-aged`: A failure has expired.
//! * `failures-cleared`: An operator cleared failures.
//! * `fence-cancelled`: A node returned while it was being fenced.
//! * `fence-counts`: A node counts as off, so its groups can fail over.
//! * `fence-denied`: A node still sends heartbeats although its fence device reported it off.
//! * `fence-device-fails`: A fence device failed its periodic check. Repair it, and run `hearth fence test NODE`.
//! * `fence-device-works`: A fence device passed its check.
//! * `fence-failed`: A fence failed, and the failover is waiting. Run `hearth fence test NODE`.
//! * `fence-for-stop`: A node will be fenced because a resource did not stop. To prevent that, stop the resource within
//!   `deadtime` and run `hearth clear RESOURCE`.
//! * `fence-ordered`: This node is fencing another node.
//! * `fenced-in-part`: One of several necessary fence devices has succeeded.
//! * `file-kept`: This node could not install a configuration change. Fix the cause, then run `hearth apply`.
//! * `files-changed`: `hearth sync` changed files, or `hearth resource reload` reloaded a service.
//! * `files-read`: This node has reloaded its configuration.
//! * `files-taken`: All nodes have loaded the same files.
//! * `files-wait`: Reloaded resources will take effect when quorum returns.
//! * `gate-broken`: The address gate is damaged, and Hearth is repairing it. Do not flush its nftables tables. If the
//!   kernel lacks support, set `gate no`.
//! * `gate-whole`: The address gate works again.
//! * `gives-way`: This node cannot write its state, and has given up its vote. Free space on the state disk.
//! * `group-assigned`, `group-unassigned`: The DC assigned a group to a node, or to none.
//! * `group-limited`: Part of a group cannot run, or can run again.
//! * `held-up`: A slow state disk has cancelled a failover. Check the disk and the peer.
//! * `hook-failed`: A `notify::` program failed, and is retried up to three times. Run it by hand to see why.
//! * `isolated`: This node is cut off from the network, and is stopping its groups. Check the cables and the switch.
//! * `isolated-ended`: This node reaches the network again.
//! * `lease-over`, `watchdog-over`: The DC found that a lost node's lease or watchdog has expired.
//! * `lease-proven`: A lost node's lease has expired, so its virtual IPs can move.
//! * `left-off`: A fence left one of a node's power supplies off.
//! * `left-out`: This node is joining the cluster again.
//! * `link-died`: A heartbeat path is down. Repair it before the others fail.
//! * `link-up`: A heartbeat path works.
//! * `list-changed`, `media-changed`: A reload changed the nodes or the heartbeat paths.
//! * `listening`, `medium-open`: A heartbeat path is open again.
//! * `maintenance-begun`: Maintenance mode has begun.
//! * `maintenance-ended`: Maintenance mode has ended.
//! * `makes-room`: This node cannot write its state, and is leaving all groups to its peer. Free space on the state
//!   disk.
//! * `medium-failed`: This node cannot use a heartbeat path.
//! * `migration-failed`: A live migration failed, so the resource is restarted.
//! * `monitor-failed`: A running resource failed its monitor. Read the log of the service.
//! * `move-ended`: A failing node check has ended a move.
//! * `node-admitted`: A node has joined.
//! * `node-appeared`: Heartbeats are arriving from a node.
//! * `node-clean`: A node has stopped all its resources.
//! * `node-cloned`: Two machines use the same node name, and both are ignored.
//! * `node-died`: No heartbeat arrived from a node for `deadtime`. Check its power, console and network.
//! * `node-fenced`: A fence device has fenced a node.
//! * `node-hindered`: Another node lacks a link, a script or a ping node.
//! * `node-is-off`: A fence device reports that a silent node is off.
//! * `node-late`: A heartbeat is later than `warntime`. If that happens often, raise `deadtime` or set `worst_pause`.
//! * `node-late-ended`: A late heartbeat has arrived.
//! * `node-leaving`, `node-left`: A node is shutting down, or has left cleanly.
//! * `node-left-out`: A node was lost repeatedly, and is in quarantine.
//! * `node-lost`: A node is no longer a member.
//! * `node-not-listed`: A machine that is not in `ha.cf` is sending heartbeats. Disable `hearthd` there, or run `hearth
//!   node add`.
//! * `node-one-way`: A peer does not receive this node's heartbeats. Check the firewall and the cable.
//! * `node-probed`: A node has probed its resources.
//! * `node-refused`: Another node does not support the protocol version in use. Upgrade it, or remove its
//!   `wire_version`.
//! * `node-renewed`: A node that seemed lost remains a member.
//! * `node-restarted`: `hearthd` was restarted on another node. If that is unexpected, read its journal.
//! * `node-returned`: A node is accepted again after `node-cloned`.
//! * `node-rolled-back`, `state-rolled-back`: Another node, or this one, has an older cluster state than it reported
//!   earlier, and is rejoining. Unless a backup or snapshot was restored, replace its state disk.
//! * `node-standby`, `node-online`: An operator drained a node, or brought it back.
//! * `node-stopped`: A node is silent because `hearthd` was stopped cleanly.
//! * `node-two-way`: A peer receives this node's heartbeats again.
//! * `node-unclean`: A node may still be running resources, so they are not started elsewhere. Run `hearth why GROUP`.
//! * `node-unready`: A readiness test is failing on a node.
//! * `node-unready-ended`: A readiness test no longer fails.
//! * `node-unwatched`: A node no longer has an armed watchdog. Read its journal.
//! * `node-watched`, `watchdog-armed`: A node has armed its watchdog.
//! * `not-listed`: The other nodes do not list this node in `ha.cf`. Disable `hearthd` here, or run `hearth node add`.
//! * `not-registered`: `fence_scsi` or `fence_mpath` could not register this node's key, so the node cannot be fenced.
//! * `notify-failed`: The `notify` action of a clone's agent failed.
//! * `ordered`: This node accepted an operator's command.
//! * `package-upgrade`: The package manager has stopped a service.
//! * `packets-refused`: Packets arrived with a wrong key or cluster name. Correct the sender's files, or change
//!   `udpport` if it belongs to another cluster.
//! * `paused`: This node was frozen for longer than its lease. Look for snapshots, live migration or swapping.
//! * `peer-refused`: A peer uses another key, cluster name or protocol version, so nothing fails over. Correct
//!   `authkeys` or `ha.cf`, then run `hearth reload`.
//! * `permit`: This node is continuing without its peer, a majority or fencing.
//! * `planning-throttled`: The placement of a group keeps changing, so further changes are delayed.
//! * `poisoned`: Another node has fenced this one through the shared disk.
//! * `probe-failed`: An agent could not determine whether a resource is running. Fix the cause, then run `hearth clear
//!   RESOURCE`.
//! * `probe-port-failed`: The port of `probe::` cannot be opened, so the load balancer will not select this node.
//! * `promotion-forced`: An operator forced a promotion. Run `hearth rebuild` on the other nodes.
//! * `provider-adopting`: Hearth is adopting a virtual IP that the provider has assigned here.
//! * `provider-overdue`: The provider has not assigned a virtual IP in time. Fix the cause, then run `hearth clear`.
//! * `provider-standby`: This node is a backup node for a provider's virtual IP.
//! * `provider-unknown`: Calls to a provider are failing. No service is stopped for this.
//! * `provider-waiting`, `provider-assigned`: The provider's assignment of a virtual IP is pending, or complete.
//! * `provider-yielded`: Both sides of a split requested a virtual IP from the provider, and this node has stopped.
//! * `real-server-down`: A real server failed its check.
//! * `real-server-held`: A real server stays out of service because it failed repeatedly.
//! * `real-server-up`: A real server gets connections.
//! * `registered`: This node's key is registered after `not-registered`.
//! * `replica-failed`: The local server of a replicated database has a problem. Run `hearth status`.
//! * `replica-in-sync`: A replica is in sync, and can be promoted.
//! * `replica-removed`: A replica is no longer in sync. It rejoins by itself.
//! * `requests-lost`: Commands that were given on this node did not survive a split. Repeat those that you still need.
//! * `resigned`: A node started without its saved state, and has given up its vote.
//! * `resource-adopted`: Hearth keeps a resource that was already running.
//! * `resource-delayed`: A start or stop is overdue. Read the log of the service.
//! * `resource-disabled`, `resource-enabled`: An operator stopped or started a resource.
//! * `resource-found`: A resource was found already running. Check that it is not enabled at boot.
//! * `resource-reload-failed`: An agent could not reload, so the resource is restarted.
//! * `resource-reloaded`: An agent applied changed parameters without a restart.
//! * `resource-restarting`: Another node is restarting a resource.
//! * `resource-sent`: A resource has left by live migration.
//! * `resource-starting`, `resource-started`, `resource-stopping`, `resource-stopped`: A resource has changed its
//!   state.
//! * `resources-changed`: An operator changed `resources.crm`.
//! * `resumed`: This node has recovered from a freeze.
//! * `resumed-alone`: After a restart, this node is still without its peer.
//! * `rights-ended`: This node may no longer run its resources, and is stopping them. The preceding events show why.
//! * `self-fence-armed`: `self_fence` can reset this node.
//! * `self-fence-begun`: This node will reset itself unless a resource stops in time. Stop it by hand.
//! * `self-fence-failed`: `self_fence` cannot reset this node.
//! * `self-fence-over`: The resources stopped in time to prevent a reset.
//! * `self-fenced`: A resource did not stop in time, so this node is resetting itself. Fix the stop script.
//! * `slot-fails`, `tiebreaker-fails`: This node cannot use the shared disk, and would stop its groups in a split.
//!   Repair the path to the disk.
//! * `slot-works`, `tiebreaker-works`: The shared disk works again.
//! * `split-found`: The nodes are in contact again after a split. Check your data, because both may have written.
//! * `split-lost`: After a split, this node is stopping its groups and rejoining.
//! * `split-won`: After a split, this node keeps its groups.
//! * `start-cancelled`: A start was interrupted.
//! * `start-failed`: A resource did not start, so the next node is tried. Fix the service, then run `hearth clear
//!   RESOURCE`.
//! * `started`, `stopping`, `stopped`: `hearthd` has started, is shutting down, or has shut down.
//! * `stop-failed`: A resource did not stop, so it is not started elsewhere. End whatever blocks it, then run `hearth
//!   clear RESOURCE`.
//! * `stop-forced`: A resource or the users of a file system were killed. Unsaved data may be lost. Fix the stop
//!   script, then run `hearth clear RESOURCE`.
//! * `superseded`: The cluster continued without this node, which stops its resources and rejoins. This is normal after
//!   a reboot.
//! * `switch-on-failed`: A fence device could not switch a node on again.
//! * `switch-on-ordered`, `switched-on`: A fence device is switching a node on, or has done so.
//! * `table-put-right`: Hearth restored IPVS entries that another program had changed.
//! * `took-turns`: Each node ran without its peer, but at different times.
//! * `two-owners-possible`: Both nodes may have run the same resources. Check your data.
//! * `unread`: A new cluster is waiting for a node that seems to be running but has not joined.
//! * `unseen`: A new cluster is waiting for a node that has never joined, and will fence it after `initdead`.
//! * `version-applied`: A version of the configuration was applied.
//! * `virtual-server-back`: A virtual server has a working real server again.
//! * `virtual-server-lost`: A virtual server has no working real server.
//! * `watchdog-failed`: The watchdog could not be armed, so nothing resets this node if it hangs.
//! * `watchdog-left`: The watchdog will reset this node, unless its resources stop or its lease is renewed in time.
//! * `watchdog-petted`: `hearthd` is pinging the watchdog again.
//! * `watchdog-proven`: A lost node's watchdog must have reset it, so its groups can fail over.
//! * `wire-answered`: Another machine answers for a virtual IP, so it is not started. Find that machine by its MAC
//!   address, and switch it off if it is the old owner.
//! * `wire-overruled`: This node ignores a machine that answers for a virtual IP, because an operator confirmed the
//!   owner off.
//! * `wire-raised`: The cluster uses a newer protocol version.
//! * `wire-refused`: This node is not a member, because its protocol version is incompatible. Upgrade the older node.

//! Turns each finding into its sentences: what has happened, what that means for the service, and what to do.

use super::{Absence, FindingKind, GroupDown, UnusableFiles};
use crate::{FailureView, ReplicaView, RunState};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display, Formatter};
use hearth_types::output::summarize_failure;
use hearth_types::replication::ServerState;
use hearth_types::shell::quote;

/// The most commands that one remedy lists.
const MAX_COMMANDS: usize = 4;

/// Returns `a`, `a and b`, `a, b and c`, or for a longer list `a, b, c and 2 more`.
fn join_names(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [name] => name.clone(),
        [first @ .., last] if first.len() < MAX_COMMANDS => format!("{} and {last}", first.join(", ")),
        _ => format!("{} and {} more", names[..3].join(", "), names.len() - 3),
    }
}

/// Returns the beginning of a clause, such as `a and b are`.
fn names_are(names: &[String]) -> String {
    format!("{} {}", join_names(names), if names.len() == 1 { "is" } else { "are" })
}

/// Returns the list of the commands `hearth COMMAND NAME`.
fn join_commands(command: &str, names: &[String]) -> String {
    join_names(&Vec::from_iter(names.iter().map(|name| format!("`hearth {command} {}`", quote(name)))))
}

/// Returns `text` between `before` and `after`, or nothing if there is no text.
fn affix(before: &str, text: Option<impl Display>, after: &str) -> String {
    text.map(|text| format!("{before}{text}{after}")).unwrap_or_default()
}

impl Display for FindingKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let describe = [describe_service, describe_risk, describe_local_fault, describe_detail, describe_note];
        f.write_str(&describe.iter().find_map(|describe| describe(self)).unwrap_or_default())
    }
}

/// Returns the sentence about whether clients are served.
fn describe_service(kind: &FindingKind) -> Option<String> {
    use FindingKind::*;
    let end = |is_complete: &bool| if *is_complete { " and every node is online." } else { "." };
    Some(match kind {
        Running { count, first: (group, node), has_disabled, is_unmonitored, is_complete } => {
            let (enabled, end) = (if *has_disabled { " enabled" } else { "" }, end(is_complete));
            let (is, are, when) =
                if *is_unmonitored { ("was", "were", " when last checked") } else { ("is", "are", "") };
            match count {
                1 => format!("{group} {is} running on {node}{when}{end}"),
                2 => format!("Both{enabled} groups {are} running{when}{end}"),
                _ => format!("All {count}{enabled} groups {are} running{when}{end}"),
            }
        }
        NoGroups { has_disabled: true, is_complete, .. } => format!("No group is enabled{}", end(is_complete)),
        NoGroups { has_anycast: true, is_complete, .. } => format!("Only anycast is configured{}", end(is_complete)),
        NoGroups { is_complete, .. } => format!("No group is configured{}", end(is_complete)),
        PartlyDisabled { group, node } => format!("{group} is only partly running on {node}."),
        LocalGroups { running, .. } if !running.is_empty() => format!("{} running on this node.", names_are(running)),
        LocalGroups { has_state: false, .. } => "This node cannot tell what is running.".into(),
        LocalGroups { .. } => "No group is known to be running on this node.".into(),
        NotStarted { reason } => format!("Nothing is started on this node yet: {reason}."),
        OwnerSilent { group, owner, reason, suggests_confirmation } => {
            let remedy =
                format!(" If {owner} is off, run `hearth node confirm-off {owner}`; otherwise start hearthd there.");
            let remedy = if *suggests_confirmation { &*remedy } else { "" };
            format!("{group} may be down. Its node {owner} is offline, and it has not failed over: {reason}.{remedy}")
        }
        NoQuorum { group, reason } => format!("{group} is down, and the cluster has no quorum to start it: {reason}."),
        NoLease { group, reason } => format!("{group} is not allowed to run on this node: {reason}."),
        GroupDown(down) => describe_down_group(down),
        CrashLoop { group, failures, cause, .. } => {
            format!("{group} is down: it has failed {failures} times soon after its start. Most recently, {cause}.")
        }
        VirtualServerDown { service, fallback: Some(fallback) } => {
            format!("{service} HAS NO REAL SERVER LEFT: the fallback {fallback} is serving its clients.")
        }
        VirtualServerDown { service, .. } => format!("{service} HAS NO REAL SERVER LEFT: the service is down."),
        _ => return None,
    })
}

fn describe_down_group(down: &GroupDown) -> String {
    let GroupDown { label, missing, .. } = down;
    let location = affix(" on ", down.node.as_ref(), "");
    let state = match (&down.state, &down.stuck) {
        _ if down.is_untouched => "has failed".into(),
        // After a failed stop, clients may or may not be served.
        (_, Some((member, node))) => format!("is stuck on {node} ({member} could not be stopped)"),
        (RunState::Starting, _) => {
            format!("is starting{location}{}", affix(" (", missing.first(), " is not running yet)"))
        }
        (RunState::Stopping, _) => format!("is stopping{location}"),
        _ if !missing.is_empty() => format!("is only partly running{location} ({} down)", names_are(missing)),
        _ => if down.is_unknown { "may be down" } else { "is down" }.into(),
    };
    match (&down.reason, &down.delay) {
        (Some(reason), _) => format!("{label} {state}: {reason}."),
        (_, Some(delay)) => format!("{label} {state}: {delay}. Hearth is waiting for it."),
        _ if down.offline.is_empty() => format!("{label} {state}."),
        _ => format!("{label} {state}, and {} offline.", names_are(&down.offline)),
    }
}

/// Returns the sentences about a fault that would turn the next one into an outage.
fn describe_risk(kind: &FindingKind) -> Option<String> {
    use FindingKind::*;
    Some(match kind {
        StateLost { nodes } => format!(
            "Nothing can fail over: most nodes have lost the cluster state ({}). Stop hearthd on every node, empty its state \
             directory there, and start it again.",
            nodes.join(", ")
        ),
        CannotWrite { node, blocks_decisions } => {
            let (effect, after) = match blocks_decisions {
                true => ("nothing can fail over", "; hearthd will then restart itself"),
                false => ("it will not take anything over", ""),
            };
            format!(
                "{node} cannot write its state because its disk is full or failing, so {effect}. Free or repair the state disk \
                 of {node}{after}."
            )
        }
        Incompatible { reason } => format!("Nothing can fail over: {reason}."),
        Unclean { nodes } => {
            format!("{} unclean and will not take anything over until everything has stopped there.", names_are(nodes))
        }
        Offline { nodes, absence, has_backup, is_quorum_at_risk } => {
            let effect = match (has_backup, is_quorum_at_risk) {
                (false, _) => ", so there is no backup node",
                (_, true) => ", so the cluster will lose quorum if another node fails",
                _ => "",
            };
            let (state, remedy) = describe_absence(*absence, &join_names(nodes));
            format!("{} {state}{effect}.{remedy}", names_are(nodes))
        }
        Election => "Nothing can fail over at the moment: the nodes are electing a coordinator (DC).".into(),
        Quarantined { node, reason } => format!("{node} {reason}. Run `hearth clear {node}` to end the quarantine."),
        CheckFailing { group, check, node, output } => {
            format!("The check {check} of {group} is failing on {node} ({}).", summarize_failure(output))
        }
        FilesDiffer { group, node, reason, .. } => format!(
            "{node} is not ready, because the files of {group} differ: {reason}. Run `hearth sync {}` on the node whose files are right.",
            quote(group)
        ),
        BrokenScript { reason } => format!("{reason}. Repair the script."),
        FailoverAtRisk { group, loss, without_backup: None, .. } => loss.describe_for_group(group),
        FailoverAtRisk { loss, without_backup: Some(groups), .. } => format!(
            "There is no backup node{}: {}.{}",
            affix(" for ", groups.first().map(|_| join_names(groups)), ""),
            loss.reason.as_deref().unwrap_or_default(),
            affix(" ", loss.remedy.as_ref(), "")
        ),
        LinksDown { to_peers, local, last_working } => {
            let links = Vec::from_iter(to_peers.iter().map(|(link, node)| format!("{link} to {node}")));
            let fault = match &links[..] {
                [] => format!("The heartbeat link {} is down on this node", local.join(", ")),
                [link] => format!("The heartbeat link {link} is down"),
                _ => format!("{} heartbeat links are down ({})", links.len(), links.join(", ")),
            };
            format!("{fault}{}. Check the cable.", affix(", so only ", last_working.as_ref(), " is left"))
        }
        PastFailures { newest: FailureView { resource, action, node, message, .. }, total } => {
            // The cluster state marks a forced stop only in its message.
            let forced = message.strip_prefix("had to be forced: ");
            let reason = Some(summarize_failure(forced.unwrap_or(message))).filter(|text| !text.is_empty());
            format!(
                "The {action} of {resource} {} on {node}{}{}. Fix the cause, then run `hearth clear {}`.",
                if forced.is_some() { "had to be forced" } else { "failed" },
                affix(" (", reason, ")"),
                affix(", one of ", *total, " failures"),
                quote(resource)
            )
        }
        UnchosenWait { groups, remedy } => format!("{} {remedy}", ManualFailover { groups: groups.clone() }),
        _ => return None,
    })
}

/// Returns the state of the nodes in `list`, and the remedy with a leading space.
fn describe_absence(absence: Absence, list: &str) -> (&'static str, String) {
    match absence {
        Absence::Refused => ("not a member", String::new()),
        Absence::MaybeRefused => ("offline", String::new()),
        Absence::ShutDown => ("shut down", format!(" Boot {list}, or start hearthd there.")),
        Absence::Joining => ("not a member yet", format!(" If this lasts, run `hearth status` on {list}.")),
        Absence::OneWay => {
            let cause = "This node receives heartbeats from there, but its own do not arrive";
            ("not a member", format!(" {cause}: check the firewall of {list}, and the heartbeat paths."))
        }
        Absence::Unfenced => {
            let warning = "If hearthd is already running there, check the heartbeat links: both nodes may be serving (split-brain).";
            ("offline", format!(" Bring {list} back up. {warning}"))
        }
        Absence::Silent => ("offline", format!(" Bring {list} back up.")),
    }
}

/// Returns the sentences about a fault of a node's host, or of its membership.
fn describe_local_fault(kind: &FindingKind) -> Option<String> {
    use FindingKind::*;
    Some(match kind {
        PeerRefused { reason } => format!("{reason}."),
        PacketsRefused { source, reason } => format!("Packets from {source} are being refused: {reason}."),
        DiskFailed { error } => format!(
            "This node cannot write its state ({error}), so it will not take anything over. Free or repair its state disk; \
             hearthd will then restart itself."
        ),
        DuplicateName { node } => format!(
            "Another machine is also named {node}, so the cluster is ignoring both. Change its host name, then restart hearthd there."
        ),
        Isolated { cause, suspects } => format!("No {cause}. Check {suspects}."),
        Excluded { reason } => format!("This node is not a member: {reason}."),
        AwaitsPeers { peers, reason, is_silent } => {
            let silence = if *is_silent { "The virtual IPs on this node are not answering. " } else { "" };
            format!("{silence}Waiting for {peers}: {reason}.")
        }
        ShortKey => "A key in authkeys is short enough to be guessed from a captured packet. Run `hearth key rotate`.".into(),
        FenceInFlight { node, is_serving } => format!(
            "{node} may still be switched off by a fence command, so it gets no groups until that has timed out.{}",
            affix(" `hearth move --from ", is_serving.then_some(node), "` moves its groups away.")
        ),
        DirectoryFull { node, path, is_state_disk, has_reserve } => format!(
            "The {} of {node} is full{} services that write there may not start. Free space in {path}.",
            if *is_state_disk { "state disk" } else { "run directory" },
            if *has_reserve { ". Failover still works, but" } else { ", so a failover may not work, and" }
        ),
        UnusableFiles { node, effect: self::UnusableFiles::MissingKey } => format!(
            "authkeys on {node} lacks the key that is in use, so hearthd would not rejoin after a restart. Undo the edit, and use \
             `hearth key rotate`."
        ),
        UnusableFiles { node, effect } => {
            let is_fatal = *effect == self::UnusableFiles::Fatal;
            let effect = if is_fatal { "would not start again" } else { "uses the last working ones, also after a reboot" };
            format!("The configuration files on {node} have errors, so hearthd {effect}. Run `hearth check` there.")
        }
        UnresolvedNames { names, has_addresses } => format!(
            "This node cannot resolve {}, and is {}. Hearth keeps trying; check the name server, or write addresses in ha.cf.",
            join_names(names),
            if *has_addresses { "using the last known addresses" } else { "sending no heartbeats or pings there" }
        ),
        MigrationUnfinished => {
            "A migration is unfinished, so the service may not return after a reboot. Repeat the last `hearth migrate` command.".into()
        }
        _ => return None,
    })
}

/// Returns the sentences about other groups, planned work and addresses.
fn describe_detail(kind: &FindingKind) -> Option<String> {
    use FindingKind::*;
    Some(match kind {
        AlsoDown { groups, is_certain: true } => format!("{} also down.", names_are(groups)),
        AlsoDown { groups, .. } => format!("{} may also be down.", join_names(groups)),
        RunningCount { running, wanted } => {
            format!("{running} of {wanted} groups {} running.", if *running == 1 { "is" } else { "are" })
        }
        ManualFailover { groups } => format!("Automatic failover is not configured for {}.", join_names(groups)),
        PingsSilent { targets } => format!("No node gets a reply to ping from {}.", join_names(targets)),
        Drained { nodes } => {
            let (commands, them) = (join_commands("node online", nodes), if nodes.len() == 1 { "it" } else { "them" });
            format!("{} drained: run {commands} to let {them} run resources.", names_are(nodes))
        }
        Disabled { names, stopped } => {
            let remedy = stopped.first().map(|_| join_commands("resource start", stopped));
            format!("{} disabled{}.", names_are(names), affix(": run ", remedy, " to end that"))
        }
        AwaitsPackage { node } => {
            format!("A package upgrade on {node} has stopped the service, and should start it again.")
        }
        AwaitsProvider { ip, node, error, is_overdue } => {
            let delay = if *is_overdue && error.is_none() { ", which has taken too long" } else { "" };
            format!("Waiting for the provider to assign {ip} to {node}{delay}{}.", affix(": ", error.as_ref(), ""))
        }
        AddressYielded { ip, node } => format!(
            "{node} has yielded {ip}, because the other node keeps taking it back. Repair the heartbeat paths, or, if that node is \
             down, assign the address to {node} at the provider."
        ),
        ProviderMissed { ip, node, error } => format!(
            "The provider did not assign {ip} to {node}{}. A failover to {node} may not work; fix the cause, then run `hearth clear`.",
            affix(": ", error.as_ref(), "")
        ),
        ProviderSilent { ip, node, error, is_owner } => {
            let effect = if *is_owner {
                "the service keeps running".into()
            } else {
                format!("a failover to {node} may not work")
            };
            format!("The provider of {ip} does not answer {node}; {effect}: {error}.")
        }
        ServiceUnreachable { group, owner, observer, reason, .. } => format!(
            "Clients may not reach {group}: its check passes on {owner}, but fails from {observer} ({reason}). Check the firewall \
             and the switch port of {owner}, or move the group. If {observer} is not meant to reach it, point the check at 127.0.0.1."
        ),
        SeveralPrimaries { check, nodes } => format!("{} each claim to be the primary ({check}).", join_names(nodes)),
        ReplicaOutOfSync { group, replica } => describe_replica(group, replica),
        NoPromotableNode { group, awaited } if awaited.is_empty() => format!(
            "No node is known to have every acknowledged write of {group}. Run `hearth promote NODE` to choose the primary."
        ),
        NoPromotableNode { group, awaited } => format!(
            "No node can be promoted for {group}, because the newest writes may exist only on {}. Bring that data back online, \
             or run `hearth promote NODE`, which may lose those writes.",
            join_names(awaited)
        ),
        ProbePortClosed { port, node, error } => {
            format!("The load balancer will not select {node}: its probe port {port} cannot be opened: {error}.")
        }
        Anycast { ip, serving, withdrawn } => {
            let detail = withdrawn
                .as_ref()
                .map(|(node, reason)| format!(" It is withdrawn on {node}: {reason}."))
                .unwrap_or_default();
            match serving.is_empty() {
                true => format!("No online node serves the anycast address {ip}.{detail}"),
                false => format!("The anycast address {ip} is on {}.{detail}", join_names(serving)),
            }
        }
        LocalSettingsDiffer { nodes: [first, other] } => format!(
            "{first} and {other} have loaded different hooks, `ready::` tests, providers, probe ports or anycast addresses, so a \
             failover may not work. Run `hearth apply` on the node with the right files, or `hearth reload` on every node."
        ),
        RealServersDown { service, addresses } => {
            format!("{service} has real servers out of service: {}.", addresses.join(", "))
        }
        _ => return None,
    })
}

fn describe_replica(group: &str, replica: &ReplicaView) -> String {
    let (node, problem) = (&replica.node, affix(": ", replica.problem.as_ref(), ""));
    match replica.state {
        ServerState::NeedsRebuild => {
            format!(
                "{node} needs a new copy of {group}{problem}. Run `hearth rebuild` on {node}; it keeps the old data."
            )
        }
        ServerState::Copying => format!("{node} is copying the data of {group}."),
        _ if replica.problem.is_some() => format!("The server of {group} on {node} has a problem{problem}."),
        ServerState::Stopped => format!("The replica of {group} on {node} is stopped."),
        _ => format!("{node} is catching up with {group}, and cannot be promoted yet."),
    }
}

fn describe_note(kind: &FindingKind) -> Option<String> {
    use FindingKind::*;
    Some(match kind {
        SplitHealed { hours_ago, overlap_ms } => {
            let ago = if *hours_ago == 0 { "within the last hour".into() } else { format!("{hours_ago} h ago") };
            format!("A split-brain healed {ago}: two nodes may have served at once for up to {overlap_ms} ms.")
        }
        DisabledAtBoot { node } => format!(
            "hearthd is disabled at boot on {node}, so {node} will not rejoin after a reboot or a power failure. Run \
             `systemctl enable hearthd` there."
        ),
        SettingsDiffer { node, is_new_cluster } => format!(
            "The ha.cf that {node} has loaded differs from the one loaded here{}. Give both the same nodes, ping nodes, fence devices \
             and failover rules, and the same kinds of heartbeat paths in the same order, then run `hearth reload` on both.",
            if *is_new_cluster { ", so this new cluster will not start anything" } else { "" }
        ),
        ResourcesDiffer { node } => format!(
            "The resource configuration that {node} has loaded differs from the one loaded here: run `hearth apply` on the node that \
             has the right files."
        ),
        ResourcesNotRunning { is_outdated: true } => {
            "The resource configuration loaded here is older than the running one. Run \
            `hearth reload` if the current files are already here, or else `hearth apply` on a node that has them."
                .into()
        }
        ResourcesNotRunning { .. } => {
            "The resource configuration on this node differs from the running one: run `hearth reload` to apply it."
                .into()
        }
        Notice(text) | Note(text) => text.clone(),
        _ => return None,
    })
}

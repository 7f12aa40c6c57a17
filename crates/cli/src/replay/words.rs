//! Inputs and orders in a few words.

use hearth_controller::{Input, Output, PulseStep};
use hearth_types::{ClaimHolder, ClaimWant, OpOutcome};
use hearth_wire::Message;
use std::collections::BTreeMap;

/// What the node was told.
pub(crate) fn input(input: &Input) -> String {
    match input {
        Input::Packet { link, message: Message::Heartbeat(heartbeat), .. } => {
            format!("heartbeat from {} on link {}", heartbeat.from, link.0)
        }
        Input::Packet { link, message: Message::Segment(segment), .. } => {
            format!("segment {} from {} on link {}", segment.number, segment.from, link.0)
        }
        Input::Refused { link, reason, source, count } => {
            format!("{count} packets from {source} were refused on link {}: {reason}", link.0)
        }
        Input::LinkChanged { link, trouble: None } => format!("link {} is open", link.0),
        Input::LinkChanged { link, trouble: Some(trouble) } => format!("link {} is not open: {trouble}", link.0),
        Input::CarrierChanged { interface, carrier } => format!("carrier of {interface}: {carrier:?}"),
        Input::AddressHome { resource, interface: Some(interface) } => format!("{resource} belongs on {interface}"),
        Input::AddressHome { resource, interface: None } => format!("{resource} belongs on no interface"),
        Input::ForeignAddresses(all) => format!("this node has {} virtual IPs that Hearth did not add", all.len()),
        Input::ProcessEnded { resource } => format!("{resource} may have changed, or one of its processes has ended"),
        Input::Watched { resource } => format!("{resource} is watched from its current operation on"),
        Input::PingAnswered { target, .. } => format!("ping node {target} answered"),
        Input::OpFinished(result) => match &result.outcome {
            OpOutcome::Failed { message, .. } => format!("operation {} failed: {message}", result.id.0),
            outcome => format!("operation {} ended: {outcome:?}", result.id.0),
        },
        Input::FenceFinished { id, result: Ok(said), .. } => format!("fence request {} succeeded: {said}", id.0),
        Input::FenceFinished { id, result: Err(why), .. } => format!("fence request {} failed: {why}", id.0),
        Input::AlertFinished { id, result: Ok(_), .. } => format!("alert {} was delivered", id.0),
        Input::AlertFinished { id, result: Err(why), .. } => format!("alert {} failed: {why}", id.0),
        Input::WireRound { resources } => format!("the network was probed for {}", list(resources)),
        Input::WireAsked { resource } => format!("the network was probed for {resource}"),
        Input::WireAnswered { resource, hardware, .. } => format!("{hardware} answered for {resource}"),
        Input::WireTrouble { resource, trouble } => format!("cannot probe the network for {resource}: {trouble}"),
        Input::PeerAnswered { node, .. } => format!("an address of {node} answered"),
        Input::Planned { number } => format!("placement {number} is complete"),
        Input::Repeated { of, number, .. } => {
            format!("heartbeat {} was repeated {} times during a slow decision", of.0, number.0.saturating_sub(of.0))
        }
        Input::Pulsed(pulsed) => {
            let sent = pulsed.steps.iter().filter(|step| matches!(step, PulseStep::Sent(_))).count();
            format!("idle, heartbeats sent: {sent}, received: {}", pulsed.steps.len() - sent)
        }
        Input::FenceTimeouts(advised) => format!("the fence agents recommend these timeouts: {advised:?}"),
        Input::WallClock { .. } => "the wall clock was read".to_owned(),
        Input::Rhythm { .. } => "a peer's heartbeat timing was observed".to_owned(),
        Input::Listening(true) => "a heartbeat path is open".to_owned(),
        Input::Listening(false) => "no heartbeat path is open".to_owned(),
        Input::PeerRefused { node, reason, .. } => {
            format!("a packet that claims to be from {node} was refused: {}", reason.name())
        }
        Input::AddressChanged { resource, change } => format!("{resource} was changed: {change:?}"),
        Input::GateSeen { whole: true, .. } => "the address gate is intact".to_owned(),
        Input::GateSeen { whole: false, trouble } => {
            format!("the address gate is not intact: {}", trouble.as_deref().unwrap_or("no reason"))
        }
        Input::WatchdogSeen(Ok(armed)) => format!("the watchdog is armed: {}", armed.driver),
        Input::SlotSeen(Ok(seen)) => match &seen.pill {
            Some(by) => format!("a poison pill from {by} is in this node's slot"),
            None => "this node's slot on the shared disk was read".to_owned(),
        },
        Input::TiebreakerSeen(Ok(seen)) => match seen.holder {
            ClaimHolder::Nobody => "no node holds the disk lock".to_owned(),
            ClaimHolder::Ours => "this node holds the disk lock".to_owned(),
            ClaimHolder::Theirs => "the peer holds the disk lock".to_owned(),
        },
        Input::TiebreakerSeen(Err(trouble)) => format!("the tiebreaker cannot be used: {trouble}"),
        Input::SlotSeen(Err(trouble)) => format!("this node's slot cannot be used: {trouble}"),
        Input::WatchdogSeen(Err(trouble)) => format!("the watchdog is not armed: {trouble}"),
        Input::SelfFenceSeen(Ok(())) => "this node can reset itself".to_owned(),
        Input::SelfFenceSeen(Err(trouble)) => format!("this node cannot reset itself: {trouble}"),
        Input::Persisted { ticket } => format!("write {ticket} is durable"),
        Input::DiskHung(true) => "the test of the state disk is hanging".to_owned(),
        Input::DiskHung(false) => "the test of the state disk has ended".to_owned(),
        Input::PersistFailed { ticket, error } => format!("write {ticket} failed: {error}"),
        Input::Request { request, by, .. } => format!("request from {by}: {request:?}"),
        Input::PeerAddress { node, address } => format!("{node} has the address {address}"),
        Input::RequestEnded { token } => format!("the client of request {token} has disconnected"),
        Input::Reconfigured(_) | Input::Installed { .. } => "the configuration was reloaded".to_owned(),
        Input::CheckResult { name, result } => {
            format!("{name}: {}", result.as_ref().err().map_or("passes", String::as_str))
        }
        Input::WatchMembers(_) => "a hook has been removed".to_owned(),
        Input::HookFailed { text, .. } | Input::Condition { text, .. } => text.clone(),
        Input::Address(report) => format!("{report:?}"),
        Input::NotInstalled { number, reason } => format!("version {number} is not in effect: {reason}"),
        Input::ToPeer { node, payload } => format!("{} encrypted bytes for {node}", payload.len()),
        Input::ListChanged { id, result: Ok(_) } => format!("node list change {id} was validated or written"),
        Input::ListChanged { id, result: Err(why) } => format!("node list change {id} failed: {why}"),
        Input::Deadline => "a timer expired".to_owned(),
        Input::Shutdown { by } => format!("{by} requested a shutdown"),
    }
}

/// What it ordered, equal ones counted; events are told elsewhere.
pub(crate) fn orders(outputs: &[Output]) -> Vec<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut order = Vec::new();
    for output in outputs {
        let Some(text) = one(output) else { continue };
        let count = counts.entry(text.clone()).or_default();
        *count += 1;
        if *count == 1 {
            order.push(text);
        }
    }
    order
        .into_iter()
        .map(|text| match counts.get(&text) {
            Some(count) if *count > 1 => format!("{text} ({count} times)"),
            _ => text,
        })
        .collect()
}

fn list<'a>(resources: impl IntoIterator<Item = &'a hearth_types::ResourceId>) -> String {
    let names: Vec<&str> = resources.into_iter().map(|resource| resource.as_str()).collect();
    names.join(" ")
}

fn one(output: &Output) -> Option<String> {
    Some(match output {
        Output::Send { message: Message::Heartbeat(_), .. } => "heartbeat".to_owned(),
        Output::Send { message: Message::Segment(segment), .. } => format!("segment to {}", segment.to),
        Output::StartOp(request) => format!("{:?} {}", request.action, request.resource.id).to_lowercase(),
        Output::CancelOp(id) => format!("cancel operation {}", id.0),
        Output::Fence { device, node, task, .. } => format!("fence device {}: {task} {node}", device.name),
        Output::Alert { alert, program, recipient, .. } => {
            format!("alert {} to {program} {}", alert.name(), recipient.as_deref().unwrap_or_default())
        }
        Output::GateTick { resources, .. } => format!("keep the address gate open for {}", list(&**resources)),
        Output::GateShut { resources } => format!("close the address gate for {}", list(resources)),
        Output::RenewLifetime { resources, .. } => format!("renew the address lifetime of {}", list(&**resources)),
        Output::Slot { order: Some(order) } => format!("read the slot on {}", order.device),
        Output::Tiebreaker { order: Some(order) } => {
            let what = match order.want {
                ClaimWant::Idle => "check the disk",
                ClaimWant::Rest => "release the disk lock",
                ClaimWant::Hold { .. } => "acquire the disk lock",
            };
            format!("{what}: tiebreaker {}", order.device)
        }
        Output::Tiebreaker { order: None } => "stop using the tiebreaker".to_owned(),
        Output::Slot { order: None } => "stop reading the slot".to_owned(),
        Output::PetWatchdog { .. } => "feed the watchdog".to_owned(),
        Output::CloseWatchdog => "close the watchdog".to_owned(),
        Output::ResetSelf { what } => format!("reset this node, which cannot stop {what}"),
        Output::AdoptAddresses { resources } => format!("adopt {} addresses", resources.len()),
        Output::Guard { resources } => format!("install the address gate for {} addresses", resources.len()),
        Output::AskWire { resources } if resources.is_empty() => "stop probing the network".to_owned(),
        Output::AskWire { resources } => format!("probe the network for {}", list(resources)),
        Output::ProbePeer { nodes } if nodes.is_empty() => "stop probing the peer".to_owned(),
        Output::ProbePeer { .. } => "probe the peer's addresses".to_owned(),
        Output::Announce { resources, .. } => format!("announce {}", list(resources)),
        Output::Persist { ticket, .. } => format!("write {ticket}"),
        Output::Volatile { .. } | Output::VolatileLease { .. } => "save state for the next hearthd process".to_owned(),
        Output::ChangeList { id, change, commit: false } => {
            format!("validate node list change {id} ({})", change.node())
        }
        Output::ChangeList { id, change, commit: true } => format!("write node list change {id} ({})", change.node()),
        Output::Plan { number, .. } => format!("compute placement {number} on another thread"),
        Output::ReplyLater { token, .. } => format!("answer request {token} from another thread"),
        Output::WriteResources { id, .. } => format!("write change {id} to resources.crm"),
        Output::Reply { token, .. } => format!("respond to request {token}"),
        Output::InstallVersion { version, .. } => format!("install version {}", version.number),
        Output::RunChecks { checks } => format!("run {} node checks", checks.len()),
        Output::MembersStopped(_) => "notify a removed hook of STOP".to_owned(),
        Output::Notify(change) => format!("notify {} {}", change.name, change.state.as_str()),
        Output::FromPeer { node, payload } => format!("{} encrypted bytes from {node}", payload.len()),
        Output::Halt { reason } => format!("exit: {reason}"),
        Output::Event(_) => return None,
    })
}

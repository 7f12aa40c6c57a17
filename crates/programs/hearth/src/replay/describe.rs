//! Short descriptions of the controller's inputs and outputs.

use hearth_controller::{Input, Output};
use hearth_types::{DiskLockHolder, DiskLockRequest, OpOutcome};
use hearth_wire::Message;
use std::collections::BTreeMap;

/// Describes an input in one line.
pub(crate) fn input(input: &Input) -> String {
    match input {
        Input::Packet { link, message: Message::Heartbeat(heartbeat), .. } => {
            format!("heartbeat from {} on link {}", heartbeat.from, link.0)
        }
        Input::Packet { link, message: Message::Segment(segment), .. } => {
            format!("segment {} from {} on link {}", segment.number, segment.from, link.0)
        }
        Input::PacketsRefused { link, reason, source, count } => {
            format!("{count} packets from {source} were refused on link {}: {reason}", link.0)
        }
        Input::LinkChanged { link, error: None } => format!("link {} is open", link.0),
        Input::LinkChanged { link, error: Some(error) } => format!("link {} is not open: {error}", link.0),
        Input::CarrierChanged { interface, carrier } => format!("carrier of {interface}: {carrier:?}"),
        Input::AddressInterface { resource, interface: Some(interface) } => {
            format!("{resource} belongs on {interface}")
        }
        Input::AddressInterface { resource, interface: None } => format!("{resource} belongs on no interface"),
        Input::ForeignAddresses(addresses) => {
            format!("this node has {} virtual IPs that Hearth did not add", addresses.len())
        }
        Input::ProcessExited { resource } => format!("{resource} may have changed, or one of its processes has ended"),
        Input::Watched { resource } => format!("{resource} is watched from its current operation on"),
        Input::PingAnswered { target, .. } => format!("ping node {target} answered"),
        Input::ThirdMachinesProbed(result) => format!("the probe for third machines ended: {result:?}"),
        Input::OpFinished(result) => describe_op_result(result),
        Input::OpsFinished { results, .. } => results.iter().map(describe_op_result).collect::<Vec<_>>().join("; "),
        Input::FenceFinished { id, result: Ok(response), .. } => {
            format!("fence request {} succeeded: {response}", id.0)
        }
        Input::FenceFinished { id, result: Err(reason), .. } => format!("fence request {} failed: {reason}", id.0),
        Input::AlertFinished { id, result: Ok(_), .. } => format!("alert {} was delivered", id.0),
        Input::AlertFinished { id, result: Err(reason), .. } => format!("alert {} failed: {reason}", id.0),
        Input::AddressProbesSent { resources } => format!("the network was probed for {}", join_ids(resources)),
        Input::AddressProbeAnswered { resource, hardware, .. } => format!("{hardware} answered for {resource}"),
        Input::AddressProbeFailed { resource, error } => format!("cannot probe the network for {resource}: {error}"),
        Input::ProbedByPeer => "a probe of the peer arrived".to_owned(),
        Input::PeerAnswered { node, .. } => format!("an address of {node} answered"),
        Input::Planned { number } => format!("placement {number} is complete"),
        Input::HeartbeatRepeated { original, number, .. } => {
            format!(
                "heartbeat {} was repeated {} times during a slow decision",
                original.0,
                number.0.saturating_sub(original.0)
            )
        }
        Input::FenceTimeouts(timeouts) => format!("the fence agents recommend these timeouts: {timeouts:?}"),
        Input::WallClock { .. } => "the wall clock was read".to_owned(),
        Input::AlignHeartbeat { .. } => "a peer's heartbeat timing was observed".to_owned(),
        Input::Listening(true) => "a heartbeat path is open".to_owned(),
        Input::Listening(false) => "no heartbeat path is open".to_owned(),
        Input::PeerRefused { node, reason, .. } => {
            format!("a packet that claims to be from {node} was refused: {}", reason.name())
        }
        Input::AddressChanged { resource, change } => format!("{resource} was changed: {change:?}"),
        Input::GateChecked { is_intact: true, .. } => "the address gate is intact".to_owned(),
        Input::GateChecked { is_intact: false, error } => {
            format!("the address gate is not intact: {}", error.as_deref().unwrap_or("no reason"))
        }
        Input::WatchdogStatus(Ok(armed)) => format!("the watchdog is armed: {}", armed.driver),
        Input::SlotRead(Ok(reading)) => describe_slot(reading.pill_sender.as_deref()),
        Input::TiebreakerRead(Ok(reading)) => describe_lock_holder(&reading.holder).to_owned(),
        Input::TiebreakerRead(Err(error)) => format!("the tiebreaker cannot be used: {error}"),
        Input::SlotRead(Err(error)) => format!("this node's slot cannot be used: {error}"),
        Input::WatchdogStatus(Err(error)) => format!("the watchdog is not armed: {error}"),
        Input::SelfFenceStatus(Ok(())) => "this node can reset itself".to_owned(),
        Input::SelfFenceStatus(Err(error)) => format!("this node cannot reset itself: {error}"),
        Input::Persisted { ticket } => format!("write {ticket} is durable"),
        Input::DiskHung(true) => "the test of the state disk is hanging".to_owned(),
        Input::DiskHung(false) => "the test of the state disk has ended".to_owned(),
        Input::PersistFailed { ticket, error } => format!("write {ticket} failed: {error}"),
        Input::Request { request, by, .. } => format!("request from {by}: {request:?}"),
        Input::PeerAddress { node, address } => format!("{node} has the address {address}"),
        Input::ClientDisconnected { token } => format!("the client of request {token} has disconnected"),
        Input::Reconfigured(_) | Input::Installed { .. } => "the configuration was reloaded".to_owned(),
        Input::CheckResult { name, result } => {
            format!("{name}: {}", result.as_ref().err().map_or("passes", String::as_str))
        }
        Input::Readiness(failures) => format!("failing readiness tests: {}", failures.len()),
        Input::ReadinessUnknown => "the readiness tests have no results yet".to_owned(),
        Input::StartWaiting { resource, reason } => {
            format!("{resource}: {}", reason.as_deref().unwrap_or("no longer waiting"))
        }
        Input::WatchMembers(_) => "a hook has been removed".to_owned(),
        Input::Replication { resource, report } => format!("the server of {resource} is {}", report.state.as_str()),
        Input::HookFailed { text, .. } | Input::FilesChanged(text) => text.clone(),
        Input::Reviewed(_) => "the findings were reviewed".to_owned(),
        Input::OutageHistory(_) => "the outage history was read".to_owned(),
        Input::Host(_) => "the state of the host has changed".to_owned(),
        Input::Address(report) => format!("{report:?}"),
        Input::InstallFinished { id } => format!("the version with the id {id} is installed"),
        Input::InstallFailed { number, reason } => format!("version {number} is not in effect: {reason}"),
        Input::ToPeer { node, payload } => format!("{} encrypted bytes for {node}", payload.len()),
        Input::Deadline => "a timer expired".to_owned(),
        Input::Shutdown { by } => format!("{by} requested a shutdown"),
    }
}

fn describe_slot(pill_sender: Option<&str>) -> String {
    match pill_sender {
        Some(sender) => format!("a poison pill from {sender} is in this node's slot"),
        None => "this node's slot on the shared disk was read".to_owned(),
    }
}

fn describe_lock_holder(holder: &DiskLockHolder) -> &'static str {
    match holder {
        DiskLockHolder::Nobody => "no node holds the disk lock",
        DiskLockHolder::Local => "this node holds the disk lock",
        DiskLockHolder::Peer => "the peer holds the disk lock",
    }
}

/// Describes the outputs in order, and merges identical descriptions into one with a count. Events are omitted, because
/// the timeline shows them.
pub(crate) fn outputs(outputs: &[Output]) -> Vec<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut distinct = Vec::new();
    for output in outputs {
        let Some(text) = describe_output(output) else { continue };
        let count = counts.entry(text.clone()).or_default();
        *count += 1;
        if *count == 1 {
            distinct.push(text);
        }
    }

    distinct
        .into_iter()
        .map(|text| match counts.get(&text) {
            Some(count) if *count > 1 => format!("{text} ({count} times)"),
            _ => text,
        })
        .collect()
}

fn join_ids<'a>(resources: impl IntoIterator<Item = &'a hearth_types::ResourceId>) -> String {
    let names: Vec<&str> = resources.into_iter().map(|resource| resource.as_str()).collect();
    names.join(" ")
}

fn describe_output(output: &Output) -> Option<String> {
    Some(match output {
        Output::Send { message: Message::Heartbeat(_), .. } => "heartbeat".to_owned(),
        Output::Send { message: Message::Segment(segment), .. } => format!("segment to {}", segment.to),
        Output::StartOp(request) => format!("{:?} {}", request.action, request.resource.id).to_lowercase(),
        Output::CancelFence(id) => format!("cancel fence command {}", id.0),
        Output::CancelOp(id) => format!("cancel operation {}", id.0),
        Output::Fence { device, node, task, .. } => format!("fence device {}: {task} {node}", device.name),
        Output::Alert { alert, program, recipient, .. } => {
            format!("alert {} to {program} {}", alert.name(), recipient.as_deref().unwrap_or_default())
        }
        Output::GateTick { resources, .. } => format!("keep the address gate open for {}", join_ids(&**resources)),
        Output::CloseGate { resources } => format!("close the address gate for {}", join_ids(resources)),
        Output::RenewLifetime { resources, .. } => format!("renew the address lifetime of {}", join_ids(&**resources)),
        Output::Slot { command: Some(command) } => format!("read the slot on {}", command.device),
        Output::Tiebreaker { command: Some(command) } => {
            let action = match command.desired_state {
                DiskLockRequest::Idle => "check the disk",
                DiskLockRequest::Release => "release the disk lock",
                DiskLockRequest::Hold { .. } => "acquire the disk lock",
            };
            format!("{action}: tiebreaker {}", command.device)
        }
        Output::Tiebreaker { command: None } => "stop using the tiebreaker".to_owned(),
        Output::Slot { command: None } => "stop reading the slot".to_owned(),
        Output::PetWatchdog { .. } => "feed the watchdog".to_owned(),
        Output::CloseWatchdog => "close the watchdog".to_owned(),
        Output::ResetSelf { description: action } => format!("reset this node, which cannot stop {action}"),
        Output::AdoptAddresses { resources } => format!("adopt {} addresses", resources.len()),
        Output::ConfigureGate { resources } => format!("install the address gate for {} addresses", resources.len()),
        Output::ProbeAddresses { resources } if resources.is_empty() => "stop probing the network".to_owned(),
        Output::ProbeAddresses { resources } => format!("probe the network for {}", join_ids(resources)),
        Output::ProbeThirdMachines { interval, .. } => format!("probe for third machines every {interval:?}"),
        Output::ProbePeer { nodes } if nodes.is_empty() => "stop probing the peer".to_owned(),
        Output::ProbePeer { .. } => "probe the peer's addresses".to_owned(),
        Output::Announce { resources, .. } => format!("announce {}", join_ids(resources)),
        Output::Persist { ticket, .. } => format!("write {ticket}"),
        Output::WriteBootNote { .. } | Output::WriteLeaseEnd { .. } => {
            "save state for the next hearthd process".to_owned()
        }
        Output::Plan { number, .. } => format!("compute placement {number} on another thread"),
        Output::ReplyLater { token, .. } => format!("answer request {token} from another thread"),
        Output::Reply { token, .. } => format!("respond to request {token}"),
        Output::InstallVersion { version, .. } => format!("install version {}", version.number),
        Output::Replicate { resource, duty } => format!("give {} the duty {duty:?}", resource.id),
        Output::RunChecks { checks } => format!("run {} node checks", checks.len()),
        Output::SetWeights(weights) => format!("set the weights of {} real servers", weights.len()),
        Output::MembersStopped(_) => "notify a removed hook of STOP".to_owned(),
        Output::Notify(change) => format!("notify {} {}", change.name, change.state.as_str()),
        Output::FromPeer { node, payload } => format!("{} encrypted bytes from {node}", payload.len()),
        Output::Halt { reason } => format!("exit: {reason}"),
        Output::Event(_) | Output::Review(_) | Output::SaveOutages(_) => return None,
    })
}

fn describe_op_result(result: &hearth_types::OpResult) -> String {
    match &result.outcome {
        OpOutcome::Failed { message, .. } => format!("operation {} failed: {message}", result.id.0),
        outcome => format!("operation {} ended: {outcome:?}", result.id.0),
    }
}

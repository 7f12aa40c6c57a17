//! Tests that every kind of input survives a round trip through a recording.

use hearth_api::Request;
use hearth_controller::{
    AddressChange, BatchedHeartbeat, Carrier, HeartbeatBatch, Input, SlotRead, TiebreakerResponse,
};
use hearth_recording::{Checksum, InitialState, Record, RecordingHead, RecordingReader, RecordingWriter};
use hearth_types::{
    AlertId, DiskLockHolder, FenceId, Incarnation, LinkId, MessageNumber, NodeName, OpId, OpOutcome, OpResult,
    ResourceId, Timestamp,
};
use hearth_wire::{Message, PacketErrorKind, Segment};
use proptest::prelude::*;
use std::time::Duration;

const LAST_CHECKED_KIND: usize = 56;

/// Returns the index of an input's kind in [`sample_inputs`]. A new kind must be added to both.
fn kind_index(input: &Input) -> usize {
    match input {
        Input::Packet { .. } => 0,
        Input::PacketsRefused { .. } => 1,
        Input::LinkChanged { .. } => 2,
        Input::CarrierChanged { .. } => 3,
        Input::AddressInterface { .. } => 4,
        Input::PingAnswered { .. } => 5,
        Input::OpFinished(_) => 6,
        Input::AddressProbeSent { .. } => 7,
        Input::AddressProbeAnswered { .. } => 8,
        Input::AddressProbeFailed { .. } => 9,
        Input::PeerAnswered { .. } => 10,
        Input::AddressChanged { .. } => 11,
        Input::GateChecked { .. } => 12,
        Input::Persisted { .. } => 13,
        Input::PersistFailed { .. } => 14,
        Input::Request { .. } => 15,
        Input::PeerAddress { .. } => 16,
        Input::ClientDisconnected { .. } => 17,
        Input::Reconfigured(_) => 18,
        Input::Deadline => 19,
        Input::Shutdown { .. } => 20,
        Input::FenceFinished { .. } => 21,
        Input::WatchdogStatus(_) => 22,
        Input::AlertFinished { .. } => 23,
        Input::NodeListChanged { .. } => 24,
        Input::SlotRead(_) => 25,
        Input::TiebreakerRead(_) => 26,
        Input::SelfFenceStatus(_) => 27,
        Input::Listening(_) => 28,
        Input::PeerRefused { .. } => 29,
        Input::ProcessExited { .. } => 30,
        Input::Watched { .. } => 31,
        Input::AddressProbesSent { .. } => 32,
        Input::AlignHeartbeat { .. } => 33,
        Input::Planned { .. } => 34,
        Input::HeartbeatRepeated { .. } => 35,
        Input::IdleBatch(_) => 36,
        Input::FenceTimeouts(_) => 37,
        Input::WallClock { .. } => 38,
        Input::ForeignAddresses(_) => 39,
        Input::Installed { .. } => 40,
        Input::InstallFailed { .. } => 41,
        Input::ToPeer { .. } => 42,
        Input::CheckResult { .. } => 43,
        Input::HookFailed { .. } => 44,
        Input::Address(_) => 45,
        Input::DiskHung(_) => 46,
        Input::WatchMembers(_) => 47,
        Input::Condition { .. } => 48,
        Input::OpsFinished { .. } => 49,
        Input::Readiness(_) => 50,
        Input::StartWaiting { .. } => 51,
        Input::InstallFinished { .. } => 52,
        Input::ReadinessUnknown => 53,
        Input::ThirdMachinesProbed(_) => 54,
        Input::ProbedByPeer => 55,
    }
}

fn segment(node: &NodeName, number: u64, bytes: Vec<u8>, flag: bool) -> Segment {
    Segment {
        is_encrypted: flag.then_some(true),
        from: node.clone(),
        incarnation: Incarnation(number),
        to: "b".into(),
        to_incarnation: Incarnation(2),
        number,
        acknowledged: 0,
        ends_message: flag,
        bytes,
        session: number,
        to_session: flag.then_some(number),
        wants_response: flag,
        write_counter: flag.then_some(number),
    }
}

fn sample_inputs(text: String, number: u64, bytes: Vec<u8>, flag: bool) -> Vec<Input> {
    let (resource, node) = (ResourceId::from(text.as_str()), NodeName::new(&text));
    let maybe_text = flag.then(|| text.clone());
    let segment = segment(&node, number, bytes, flag);
    let at = Timestamp(number);
    let outcome = if flag {
        OpOutcome::Failed { code: Some(number as i32), message: text.clone() }
    } else {
        OpOutcome::NotRunning
    };
    vec![
        Input::Packet {
            link: LinkId(number as u8),
            message: Message::Segment(segment.into()),
            size: 9,
            received_at: at,
        },
        Input::PacketsRefused { link: LinkId(3), reason: text.clone(), source: text.clone(), count: number },
        Input::LinkChanged { link: LinkId(0), error: maybe_text.clone() },
        Input::CarrierChanged { interface: text.clone(), carrier: if flag { Carrier::Up } else { Carrier::Unknown } },
        Input::AddressInterface { resource: resource.clone(), interface: maybe_text.clone() },
        Input::PingAnswered { target: text.clone(), sent_at: at, from: flag.then_some([10, 0, 0, 1].into()) },
        Input::OpFinished(OpResult {
            id: OpId(number),
            outcome,
            duration: Duration::from_nanos(number),
            remark: number.is_multiple_of(2).then(|| "SIGKILL sent to web".into()),
        }),
        Input::AddressProbeSent { resource: resource.clone() },
        Input::AddressProbeAnswered { resource: resource.clone(), hardware: text.clone(), is_echo: flag },
        Input::AddressProbeFailed { resource: resource.clone(), error: text.clone() },
        Input::PeerAnswered { node: node.clone(), hardware: maybe_text.clone(), is_echo: flag },
        Input::AddressChanged {
            resource,
            change: if flag { AddressChange::Expired } else { AddressChange::InterfaceGone },
        },
        Input::GateChecked { is_intact: flag, error: maybe_text },
        Input::Persisted { ticket: number },
        Input::PersistFailed { ticket: number, error: text.clone() },
        Input::Request { token: number, request: Request::Why { resource: text.clone() }, by: text.clone() },
        Input::PeerAddress { node, address: if flag { [10, 0, 0, 1].into() } else { [number as u16; 8].into() } },
        Input::ClientDisconnected { token: number },
        Input::Reconfigured(Box::new(crate::pair::config("a", "200ms"))),
        Input::Deadline,
        Input::Shutdown { by: text },
    ]
}

/// The inputs of fencing, alerts and timers, which follow those of [`sample_inputs`].
fn device_kinds(text: String, request_number: u64, flag: bool) -> Vec<Input> {
    let at = Timestamp(request_number);
    vec![
        Input::FenceFinished {
            id: FenceId(request_number),
            result: if flag { Ok(text.clone()) } else { Err(text.clone()) },
            duration: Duration::from_nanos(request_number),
        },
        Input::WatchdogStatus(if flag {
            Ok(hearth_wire::Watchdog { driver: text.clone(), timeout_ms: request_number as u32, nowayout: flag })
        } else {
            Err(text.clone())
        }),
        Input::AlertFinished {
            id: AlertId(request_number),
            result: if flag { Ok(text.clone()) } else { Err(text.clone()) },
            duration: Duration::from_nanos(request_number),
        },
        Input::NodeListChanged {
            id: request_number,
            result: if flag { Ok(request_number) } else { Err(text.clone()) },
        },
        Input::SlotRead(if flag {
            let pill_sender = Some(text.clone());
            Ok(SlotRead { began_at: at, timeout: Duration::from_nanos(request_number), pill_sender })
        } else {
            Err(text.clone())
        }),
        Input::TiebreakerRead(if flag {
            Ok(TiebreakerResponse { request_number, read_began_at: at, holder: DiskLockHolder::Peer })
        } else {
            Err(text.clone())
        }),
        Input::SelfFenceStatus(if flag { Ok(()) } else { Err(text.clone()) }),
        Input::Listening(flag),
        Input::PeerRefused {
            node: text.as_str().into(),
            address: flag.then(|| [10, 0, 0, 2].into()),
            reason: if flag { PacketErrorKind::BadTag } else { PacketErrorKind::NotOurs },
        },
        Input::ProcessExited { resource: text.as_str().into() },
        Input::Watched { resource: text.as_str().into() },
        Input::AddressProbesSent { resources: vec![text.clone().into(); request_number as usize % 3] },
        Input::AlignHeartbeat { at: Timestamp(request_number) },
        Input::Planned { number: request_number },
        Input::HeartbeatRepeated {
            original: MessageNumber(request_number / 2),
            number: MessageNumber(request_number),
            sequence: request_number,
        },
        Input::IdleBatch(HeartbeatBatch {
            heartbeats: vec![
                BatchedHeartbeat::Sent(Timestamp(request_number)),
                BatchedHeartbeat::Received(
                    Timestamp(request_number),
                    LinkId(1),
                    (request_number, request_number / 2, request_number / 3, 7),
                ),
            ],
            gate_ticked_at: flag.then_some(Timestamp(request_number)),
            ..HeartbeatBatch::default()
        }),
        Input::FenceTimeouts(
            [(text.clone(), [("off".to_owned(), Duration::from_nanos(request_number))].into())].into(),
        ),
        Input::WallClock { boot_ms: request_number },
        foreign_addresses(flag),
    ]
}

/// The inputs of `hearth apply`, checks and hooks, which follow those of [`device_kinds`].
fn later_sample_inputs(reason: String, number: u64, payload: Vec<u8>) -> [Input; 16] {
    let config = hearth_config::Config { keys: Default::default(), ..crate::pair::config("a", "200ms") };
    [
        Input::Installed { config: Box::new(config), precedence: hearth_controller::ReloadPrecedence::Over(number) },
        Input::InstallFailed { number, reason: reason.clone() },
        Input::ToPeer { node: "b".into(), payload },
        Input::CheckResult { name: "needs::x".into(), result: Err(reason.clone()) },
        Input::HookFailed { program: "/x".into(), text: reason.clone() },
        Input::Address(hearth_controller::AddressReport::Provider {
            ip: [10, 0, 0, 9].into(),
            state: hearth_controller::ProviderState::Unknown(reason),
        }),
        Input::DiskHung(number.is_multiple_of(2)),
        Input::WatchMembers(["web".into()].into()),
        Input::Condition {
            condition: hearth_controller::Condition::GroupDown("web".into()),
            holds: true,
            text: "down".into(),
        },
        Input::OpsFinished {
            watched: vec!["web".into()],
            results: vec![OpResult {
                id: OpId(number),
                outcome: OpOutcome::Ok,
                duration: Duration::ZERO,
                remark: None,
            }],
        },
        Input::Readiness([("web".into(), "no disk".into())].into()),
        Input::StartWaiting { resource: "check".into(), reason: Some("refused".into()) },
        Input::InstallFinished { id: number },
        Input::ReadinessUnknown,
        Input::ThirdMachinesProbed(hearth_controller::ThirdMachineProbe::Unanswered),
        Input::ProbedByPeer,
    ]
}

fn foreign_addresses(any: bool) -> Input {
    let found = hearth_controller::ForeignAddress { ip: [10, 0, 0, 9].into(), prefix: 24, interface: "eth0".into() };
    Input::ForeignAddresses(any.then(|| ("address".into(), found)).into_iter().collect())
}

proptest! {
    #[test]
    fn every_kind_of_input_round_trips(
        values in proptest::collection::vec((".{0,40}", any::<u64>(), proptest::collection::vec(any::<u8>(), 0..200),
            any::<bool>()), 1..6),
        order in proptest::collection::vec(any::<prop::sample::Index>(), 1..60),
    ) {
        let head = RecordingHead {
            version: "test".into(),
            node: "a".into(),
            incarnation: Incarnation(1),
            inputs_before: 0,
            at: Timestamp(7),
            wall_ms: 0,
            checksum: Checksum::default().value(),
            initial_state: InitialState::checkpoint(vec![1, 2, 3]),
        };
        let mut all: Vec<Input> = values.into_iter().flat_map(|(text, number, bytes, flag)| {
            let mut kinds = sample_inputs(text.clone(), number, bytes.clone(), flag);
            kinds.extend(device_kinds(text.clone(), number, flag));
            kinds.extend(later_sample_inputs(text, number, bytes));
            if let Some(Input::Reconfigured(config)) = kinds.get_mut(18) {
                // Keys are not recorded.
                config.keys = Default::default();
            }
            kinds
        }).collect();
        prop_assert_eq!(all.iter().take(LAST_CHECKED_KIND).map(kind_index).collect::<Vec<_>>(), (0..LAST_CHECKED_KIND).collect::<Vec<_>>());
        all.extend(order.iter().map(|index| index.get(&all).clone()).collect::<Vec<_>>());
        let mut writer = RecordingWriter::new(Vec::new(), &head).expect("memory");
        let mut at = Timestamp(9);
        for (number, input) in all.iter().enumerate() {
            at = Timestamp(at.0 + number as u64 * 977);
            writer.write_input(at, input, &[]).expect("memory");
            if number % 5 == 0 {
                writer.flush().expect("memory");
            }
        }
        writer.flush().expect("memory");
        let bytes = writer.into_inner();
        let read: Vec<String> = RecordingReader::new(&bytes).expect("a valid head").skip(1).map(|item| match item {
            Ok(Record::Input { input, .. }) => format!("{input:?}"),
            other => format!("{other:?}"),
        }).collect();
        let written: Vec<String> = all.iter().map(|input| format!("{input:?}")).collect();
        prop_assert_eq!(read, written);
    }
}

/// Harm: recordings from another version can no longer be read.
#[test]
fn packet_error_kind_is_recorded_by_name() {
    let kinds = [
        PacketErrorKind::NotOurs,
        PacketErrorKind::Short,
        PacketErrorKind::TooLong,
        PacketErrorKind::Version,
        PacketErrorKind::OtherCluster,
        PacketErrorKind::UnknownKey,
        PacketErrorKind::BadTag,
        PacketErrorKind::Malformed,
    ];
    for kind in kinds {
        assert_eq!(serde_json::to_value(kind).expect("a name"), kind.name());
    }
}

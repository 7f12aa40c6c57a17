//! Tests that every kind of input survives a round trip through a recording.

use hearth_api::Request;
use hearth_controller::{AddressChange, Carrier, Input, SlotRead, TiebreakerResponse};
use hearth_recording::{Checksum, InitialState, Record, RecordingHead, RecordingReader, RecordingWriter};
use hearth_types::{
    AlertId, DiskLockHolder, FenceId, Incarnation, LinkId, MessageNumber, NodeName, OpId, OpOutcome, OpResult,
    ResourceId, Timestamp,
};
use hearth_wire::{Message, PacketErrorKind, Segment};
use proptest::prelude::*;
use std::time::Duration;

const LAST_CHECKED_KIND: usize = 57;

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
        Input::AddressProbeAnswered { .. } => 7,
        Input::AddressProbeFailed { .. } => 8,
        Input::PeerAnswered { .. } => 9,
        Input::AddressChanged { .. } => 10,
        Input::GateChecked { .. } => 11,
        Input::Persisted { .. } => 12,
        Input::PersistFailed { .. } => 13,
        Input::Request { .. } => 14,
        Input::PeerAddress { .. } => 15,
        Input::ClientDisconnected { .. } => 16,
        Input::Reconfigured(_) => 17,
        Input::Deadline => 18,
        Input::Shutdown { .. } => 19,
        Input::FenceFinished { .. } => 20,
        Input::WatchdogStatus(_) => 21,
        Input::AlertFinished { .. } => 22,
        Input::SlotRead(_) => 23,
        Input::TiebreakerRead(_) => 24,
        Input::SelfFenceStatus(_) => 25,
        Input::Listening(_) => 26,
        Input::PeerRefused { .. } => 27,
        Input::ProcessExited { .. } => 28,
        Input::Watched { .. } => 29,
        Input::AddressProbesSent { .. } => 30,
        Input::AlignHeartbeat { .. } => 31,
        Input::Planned { .. } => 32,
        Input::HeartbeatRepeated { .. } => 33,
        Input::FenceTimeouts(_) => 34,
        Input::WallClock { .. } => 35,
        Input::ForeignAddresses(_) => 36,
        Input::Installed { .. } => 37,
        Input::InstallFailed { .. } => 38,
        Input::ToPeer { .. } => 39,
        Input::CheckResult { .. } => 40,
        Input::HookFailed { .. } => 41,
        Input::Address(_) => 42,
        Input::DiskHung(_) => 43,
        Input::WatchMembers(_) => 44,
        Input::Reviewed(_) => 45,
        Input::OpsFinished { .. } => 46,
        Input::Readiness(_) => 47,
        Input::StartWaiting { .. } => 48,
        Input::InstallFinished { .. } => 49,
        Input::ReadinessUnknown => 50,
        Input::ThirdMachinesProbed(_) => 51,
        Input::ProbedByPeer => 52,
        Input::OutageHistory(_) => 53,
        Input::Host(_) => 54,
        Input::FilesChanged(..) => 55,
        Input::Replication { .. } => 56,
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
        Input::FenceTimeouts(
            [(text.clone(), [("off".to_owned(), Duration::from_nanos(request_number))].into())].into(),
        ),
        Input::WallClock { boot_ms: request_number },
        foreign_addresses(flag),
    ]
}

/// The inputs of `hearth apply`, checks and hooks, which follow those of [`device_kinds`].
fn later_sample_inputs(reason: String, number: u64, payload: Vec<u8>) -> [Input; 20] {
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
        Input::Reviewed(Default::default()),
        Input::OpsFinished {
            watched: vec!["web".into()],
            results: vec![OpResult {
                id: OpId(number),
                outcome: OpOutcome::Ok,
                duration: Duration::ZERO,
                remark: None,
            }],
        },
        Input::Readiness([("web".into(), (hearth_types::TestFault::Node, "no disk".into()))].into()),
        Input::StartWaiting { resource: "check".into(), reason: Some("refused".into()) },
        Input::InstallFinished { id: number },
        Input::ReadinessUnknown,
        Input::ThirdMachinesProbed(hearth_controller::ThirdMachineProbe::Unanswered),
        Input::ProbedByPeer,
        Input::OutageHistory(
            serde_json::from_str(r#"{"seen_ms":9,"groups":{"web":{"since_ms":1,"outages":[]}}}"#).unwrap(),
        ),
        Input::Host(hearth_controller::HostFacts { is_disabled_at_boot: true, ..Default::default() }),
        Input::FilesChanged("one file".into()),
        Input::Replication {
            resource: "replicated::postgresql::/db".into(),
            report: serde_json::from_str(
                r#"{"state":"primary","problem":"x","stamp":{"lineage":1,"revision":2,"is_alone":false},
                    "replicas":{"b":["Current",0]},"confirmed_revision":2}"#,
            )
            .unwrap(),
        },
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
            for kind in &mut kinds {
                if let Input::Reconfigured(config) = kind {
                    // Keys are not recorded.
                    config.keys = Default::default();
                }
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

//! Valid inputs from simulated clusters. A fuzzer that starts without them rarely gets past the first field of a message.

use hearth_controller::Input;
use hearth_recording::{Record, RecordingHead, RecordingReader};
use hearth_sim::layout::ms;
use hearth_sim::swarm::draw_sparse;
use hearth_sim::swarm::record_run;
use hearth_sim::{Act, Recording};
use hearth_types::Timestamp;
use hearth_wire::Message;
use std::collections::BTreeMap;
use std::sync::LazyLock;

const CRM: &str = "primitive fs ocf:heartbeat:Dummy op monitor interval=1s
primitive web ocf:heartbeat:Dummy params port=80
primitive db ocf:heartbeat:Stateful op monitor interval=1s
group shop fs web
clone dbs db meta promotable=true notify=true
location shop-on-a shop 100: a
colocation shop-with-db inf: shop dbs:Promoted
order db-first Mandatory: dbs:promote shop:start
";

/// The recordings of all daemons of two haresources clusters and one crm cluster.
pub(crate) static RECORDINGS: LazyLock<Vec<Recording>> = LazyLock::new(|| {
    let haresources =
        [(2, 2), (4, 3)].into_iter().flat_map(|(seed, nodes)| record_run(&draw_sparse(seed, Some(nodes))));
    haresources.chain(record_crm_cluster()).collect()
});

fn record_crm_cluster() -> Vec<Recording> {
    let mut world = hearth_sim::crm::new_world(CRM, 3, 1, true, None);
    world.start_recording();
    world.power_on_all();
    for act in [Act::Kill(1), Act::Start(1), Act::PowerOff(0), Act::Start(0), Act::Stop(2)] {
        world.run(ms(if matches!(act, Act::Start(1)) { 50 } else { 4000 }));
        world.act(&act);
    }
    world.run(ms(2000));
    world.take_recordings()
}

fn records(recording: &Recording) -> impl Iterator<Item = Record> {
    let reader = RecordingReader::new(&recording.bytes).expect("a recording of the simulator");
    reader.map(|record| record.expect("a recording of the simulator"))
}

/// Returns the first record of a recording.
pub(crate) fn head(recording: &Recording) -> RecordingHead {
    let Some(Record::Head(head)) = records(recording).next() else { panic!("a recording begins with its head") };
    *head
}

/// Returns the inputs of a recording, each with its time.
pub(crate) fn inputs(recording: &Recording) -> impl Iterator<Item = (Timestamp, Input)> {
    records(recording).filter_map(|record| match record {
        Record::Input { at, input, .. } => Some((at, *input)),
        _ => None,
    })
}

/// Returns the messages that the daemon of a recording has received.
pub(crate) fn messages(recording: &Recording) -> impl Iterator<Item = Message> {
    inputs(recording).filter_map(|(_, input)| match input {
        Input::Packet { message, .. } => Some(message),
        _ => None,
    })
}

/// Returns the data of all segments that were received.
pub(crate) fn payloads() -> impl Iterator<Item = Vec<u8>> {
    RECORDINGS.iter().flat_map(messages).filter_map(|message| match message {
        Message::Segment(segment) => Some(segment.bytes.clone()),
        Message::Heartbeat(_) => None,
    })
}

/// Returns one sample of each length. Samples of equal length nearly always differ only in their numbers.
pub(crate) fn distinct(samples: impl Iterator<Item = Vec<u8>>) -> Vec<Vec<u8>> {
    let by_length: BTreeMap<usize, Vec<u8>> = samples.map(|sample| (sample.len(), sample)).collect();
    by_length.into_values().collect()
}

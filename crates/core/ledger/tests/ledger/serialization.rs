//! A log that is serialised and restored must behave exactly like the original, so that a recording can start in the
//! middle of an epoch. The same holds for a clone, whatever happens to the original.

use hearth_cib::Entry;
use hearth_ledger::{LogMessage, LogOutput, LogParams, ReplicatedLog};
use hearth_types::{NodeIdentity, NodeName, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

const NODE_NAMES: [&str; 2] = ["a", "b"];

fn node_name(node: usize) -> NodeName {
    NodeName::new(NODE_NAMES[node])
}

/// A log and a copy of it, which is occasionally replaced by a clone or a deserialised instance.
struct ReplicaPair {
    original: ReplicatedLog,
    copy: ReplicatedLog,
}

impl ReplicaPair {
    fn new(node: usize) -> ReplicaPair {
        let new_log = || {
            let params = LogParams {
                local: node_name(node),
                fresh_identity: NodeIdentity(100 + node as u64),
                nodes: vec![node_name(0), node_name(1)],
                digest: 1,
                retry_interval: Duration::from_millis(500),
                seed: node as u64 + 7,
            };
            ReplicatedLog::restore(params, None, &[]).expect("no state")
        };
        ReplicaPair { original: new_log(), copy: new_log() }
    }

    fn apply_to_both(&mut self, action: impl Fn(&mut ReplicatedLog)) {
        action(&mut self.original);
        action(&mut self.copy);
    }

    fn drain(&mut self) -> Vec<LogOutput> {
        let (mut original, mut copy) = (self.original.drain(), self.copy.drain());
        original.extend(self.original.drain_all());
        copy.extend(self.copy.drain_all());
        assert_eq!(format!("{original:?}"), format!("{copy:?}"));
        assert_eq!(self.original.dc(), self.copy.dc());
        original
    }

    fn serialize(&self) -> String {
        assert!(self.original.is_idle());
        serde_json::to_string(&self.original).expect("the log is idle")
    }

    fn replace_copy_with_clone(&mut self) {
        assert!(self.original.can_be_cloned());
        self.copy = self.original.clone();
    }

    fn round_trip(&mut self) {
        let text = self.serialize();
        self.copy = serde_json::from_str(&text).expect("the log deserialises");
        self.copy.relink_journal();
        assert_eq!(serde_json::to_string(&self.copy).expect("the log is idle"), text);
    }
}

struct Rng(u64);

impl Rng {
    fn next_below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (self.0 >> 33) % bound
    }
}

fn collect_messages(pairs: &mut [ReplicaPair; 2], in_flight: &mut [VecDeque<LogMessage>; 2]) {
    for (node, pair) in pairs.iter_mut().enumerate() {
        for output in pair.drain() {
            if let LogOutput::Send { message, .. } = output {
                in_flight[1 - node].push_back(*message);
            }
        }
    }
}

#[test]
fn a_log_restored_mid_epoch_behaves_like_the_original() {
    for seed in 0..200 {
        let mut rng = Rng(seed);
        let mut pairs = [ReplicaPair::new(0), ReplicaPair::new(1)];
        let mut in_flight: [VecDeque<LogMessage>; 2] = Default::default();
        for node in [0, 1] {
            pairs[node].apply_to_both(|log| log.poll_founding(Timestamp(1_000_000_000), &[node_name(1 - node)], false));
        }

        let mut quiet_steps = 0;
        for _ in 0..600 {
            collect_messages(&mut pairs, &mut in_flight);
            let node = rng.next_below(2) as usize;
            quiet_steps = if quiet_steps == 0 && rng.next_below(40) == 0 { 80 } else { quiet_steps.max(1) - 1 };
            match rng.next_below(if quiet_steps > 0 { 24 } else { 40 }) {
                0..16 => {
                    if let Some(message) = in_flight[node].pop_front() {
                        pairs[node].apply_to_both(|log| log.handle(&node_name(1 - node), message.clone()));
                    }
                }
                16..24 => pairs[node].apply_to_both(ReplicatedLog::tick),
                24..35 => pairs[node].apply_to_both(|log| _ = log.propose(Entry::Noop)),
                35 => pairs[node].apply_to_both(ReplicatedLog::start_election),
                36 => {
                    in_flight.iter_mut().for_each(VecDeque::clear);
                    for node in [0, 1] {
                        pairs[node].apply_to_both(|log| log.notify_reconnected(&node_name(1 - node)));
                    }
                }
                37 => pairs[node].apply_to_both(|log| _ = log.remove_voters(&[node_name(1 - node)])),
                38 => pairs[node].replace_copy_with_clone(),
                _ => pairs[node].round_trip(),
            }
        }
    }
}

/// The serialised log of a cluster that is idle for weeks must stay small, although election rounds never stop.
#[test]
fn the_serialized_size_of_an_idle_epoch_does_not_grow() {
    let mut pairs = [ReplicaPair::new(0), ReplicaPair::new(1)];
    let mut in_flight: [VecDeque<LogMessage>; 2] = Default::default();
    for node in [0, 1] {
        pairs[node].apply_to_both(|log| log.poll_founding(Timestamp(1_000_000_000), &[node_name(1 - node)], false));
    }

    let mut sizes = Vec::new();
    for round in 0..4000 {
        for node in [0, 1] {
            while let Some(message) = in_flight[node].pop_front() {
                pairs[node].apply_to_both(|log| log.handle(&node_name(1 - node), message.clone()));
            }
            pairs[node].apply_to_both(ReplicatedLog::tick);
        }
        collect_messages(&mut pairs, &mut in_flight);
        if round % 1000 == 999 {
            sizes.push(pairs[0].serialize().len());
            pairs[0].round_trip();
        }
    }

    assert!(pairs[0].original.dc().is_some());
    assert!(sizes[3] <= sizes[0] + 16, "{sizes:?}");
}

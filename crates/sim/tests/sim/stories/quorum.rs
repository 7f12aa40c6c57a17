//! A table of which nodes may change the cluster state and which serve, for every set of connected voters. Each row
//! comes from a simulated cluster, and is checked against what the nodes really do.

use crate::table::{aligned, compare};
use hearth_sim::layout::{Layout, address, group, ms};
use hearth_sim::{Act, Simulator};
use hearth_types::ResourceId;
use std::collections::BTreeMap;

const IP: &str = "10.0.0.50";
/// The time that a cluster gets to settle. It is longer than initdead, and longer than any reaction to a split.
const SETTLE_TIME: std::time::Duration = ms(3000);

/// The sequence of events that isolated a set of nodes from the rest of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum IsolationHistory {
    /// All nodes were running, and then the network split without a loss of carrier.
    Split,
    /// All nodes were running and lost power. Only the set has booted again.
    Blackout,
    /// The nodes of the set are the first that have ever started.
    FirstStart,
    /// Node a of a pair was running alone when it lost power. Then the set has booted.
    AloneA,
    /// Node b of a pair was running alone when it lost power. Then the set has booted.
    AloneB,
}

/// Returns the label of a history in the table.
fn history_name(history: IsolationHistory) -> &'static str {
    match history {
        IsolationHistory::Split => "all ran, and the network split",
        IsolationHistory::Blackout => "all ran, blackout, these came up",
        IsolationHistory::FirstStart => "the first start, of these alone",
        IsolationHistory::AloneA => "a ran alone, blackout, these came up",
        IsolationHistory::AloneB => "b ran alone, blackout, these came up",
    }
}

#[derive(Clone, Copy)]
struct PermitSetting {
    name: &'static str,
    unfenced: bool,
    /// A bit mask of the nodes that reach the ping target, or `None` if there is no tiebreaker.
    ping_reach_mask: Option<u32>,
}

/// The permits for clusters of one or two nodes. Larger clusters have no permits (R-LEDGER-4).
const PERMITS: [PermitSetting; 6] = [
    PermitSetting { name: "none", unfenced: false, ping_reach_mask: None },
    PermitSetting { name: "unfenced", unfenced: true, ping_reach_mask: None },
    PermitSetting { name: "ping, all reach it", unfenced: false, ping_reach_mask: Some(0b11) },
    PermitSetting { name: "ping, a reaches it", unfenced: false, ping_reach_mask: Some(0b01) },
    PermitSetting { name: "ping, b reaches it", unfenced: false, ping_reach_mask: Some(0b10) },
    PermitSetting { name: "ping, nobody does", unfenced: false, ping_reach_mask: Some(0) },
];

fn nodes_in_mask(nodes: usize, set: u32) -> Vec<usize> {
    (0..nodes).filter(|node| set & (1 << node) != 0).collect()
}

/// Builds a cluster in which the nodes in the bit mask `set` are isolated from the others.
fn build_cluster(nodes: usize, history: IsolationHistory, permit: PermitSetting, set: u32) -> Simulator {
    let mut layout = Layout::new(nodes);
    layout.links.truncate(1);
    layout.timing.keepalive = ms(100);
    layout.variants = vec![vec![group(&["a"], vec![address(IP)])]];
    (layout.unfenced_takeover, layout.tiebreaker) = (Some(permit.unfenced), permit.ping_reach_mask.is_some());
    let mut world = Simulator::new(layout, 1, None);

    let all: Vec<usize> = (0..nodes).collect();
    let set_ping_reachability = |world: &mut Simulator| {
        for node in 0..nodes {
            let reaches = permit.ping_reach_mask.is_none_or(|bits| bits & (1 << node) != 0);
            world.act(&Act::Ping(node, reaches));
        }
    };

    if history == IsolationHistory::FirstStart {
        set_ping_reachability(&mut world);
    } else {
        all.iter().for_each(|node| world.act(&Act::Start(*node)));
        world.run(ms(2000));
    }

    match history {
        IsolationHistory::FirstStart => {}
        IsolationHistory::Split => {
            set_ping_reachability(&mut world);
            world.act(&Act::Split(nodes_in_mask(nodes, set)));
        }
        IsolationHistory::Blackout => {
            all.iter().for_each(|node| world.act(&Act::PowerOff(*node)));
            set_ping_reachability(&mut world);
        }
        IsolationHistory::AloneA | IsolationHistory::AloneB => {
            let first = usize::from(history == IsolationHistory::AloneB);
            world.act(&Act::PowerOff(1 - first));
            world.run(ms(2000));
            world.act(&Act::PowerOff(first));
            set_ping_reachability(&mut world);
        }
    }

    if history != IsolationHistory::Split {
        world.run(ms(500));
        nodes_in_mask(nodes, set).iter().for_each(|node| world.act(&Act::Start(*node)));
    }
    world.run(SETTLE_TIME);
    world
}

/// Returns whether any node of the set has quorum, and how many of them answer for the address.
fn quorum_and_server_count(world: &Simulator, set: &[usize]) -> (bool, usize) {
    let has_quorum = |node: &usize| world.site.status(*node).is_some_and(|status| status.quorum);
    let now = world.site.now;
    let answers = |node: &&usize| world.site.hosts[**node].answers_until(&ResourceId::from(IP)) > now;
    (set.iter().any(has_quorum), set.iter().filter(answers).count())
}

fn describe_outcome(world: &Simulator, nodes: usize, set: u32) -> String {
    let set = nodes_in_mask(nodes, set);
    let (quorum, serving) = quorum_and_server_count(world, &set);
    assert!(serving <= 1, "{serving} connected nodes serve the address");
    // R-LEDGER-2: where no permit exists, only a majority has quorum.
    if nodes > 2 {
        assert!(!quorum || 2 * set.len() > nodes, "a quorum without a majority");
        assert!(serving == 0 || quorum, "served without a quorum");
    }
    match (quorum, serving) {
        (true, 0) => "quorum, serves nothing",
        (true, _) => "quorum, serves",
        (false, 0) => "no quorum, serves nothing",
        (false, _) => "no quorum, serves",
    }
    .into()
}

/// The cluster size, the history, the index of the permit, the size of the set, and whether the set excludes node a.
type RowKey = (usize, IsolationHistory, usize, usize, bool);
type TableRows = BTreeMap<RowKey, BTreeMap<String, Vec<u32>>>;

/// Returns the rows for every situation of a cluster with `nodes` nodes.
fn rows_for_size(nodes: usize) -> TableRows {
    let mut rows = TableRows::new();
    for (permit_index, permit) in PERMITS.into_iter().enumerate() {
        let is_redundant = (nodes != 2 && permit_index != 1) || (nodes == 1 && permit.ping_reach_mask.is_some());
        if is_redundant {
            continue;
        }

        let histories = [
            IsolationHistory::Split,
            IsolationHistory::Blackout,
            IsolationHistory::FirstStart,
            IsolationHistory::AloneA,
            IsolationHistory::AloneB,
        ];
        for history in histories {
            let alone = matches!(history, IsolationHistory::AloneA | IsolationHistory::AloneB);
            // Without a permit, no node can have run alone.
            if alone && (nodes != 2 || permit_index == 0) {
                continue;
            }
            for set in 1..1_u32 << nodes {
                // The two sides of a split share one run, so each split is simulated only once.
                let others = !set & ((1 << nodes) - 1);
                if history == IsolationHistory::Split && set < others {
                    continue;
                }

                let world = build_cluster(nodes, history, permit, set);
                let sides = if history == IsolationHistory::Split { vec![set, others] } else { vec![set] };
                for side in sides.into_iter().filter(|side| *side != 0) {
                    let key = (nodes, history, permit_index, side.count_ones() as usize, side & 1 == 0);
                    let outcomes = rows.entry(key).or_default();
                    outcomes.entry(describe_outcome(&world, nodes, side)).or_default().push(side);
                }
                assert!(world.violations.is_empty(), "{nodes} {}: {:?}", history_name(history), world.violations);
            }
        }
    }
    rows
}

/// Checks for every set of connected voters whether it has quorum and serves the address (R-LEDGER-2, R-LEDGER-4,
/// R-JOIN-1, R-JOIN-2, R-MEM-8).
#[test]
fn every_set_of_voters_matches_the_table() {
    let mut rows = TableRows::new();
    std::thread::scope(|scope| {
        let parts: Vec<_> = (1..=7).rev().map(|nodes| scope.spawn(move || rows_for_size(nodes))).collect();
        parts.into_iter().for_each(|part| rows.extend(part.join().expect("no panic")));
    });
    compare("quorum.txt", TABLE_HEADER, &format_table(&rows));
}

const TABLE_HEADER: &str = "Who may change the record, and who serves: every set of voters that hear each other and nobody else.\n\
                    Whole clusters in virtual time, 3 s later. a owned the address before. Of a split both sides stand here.\n\
                    sets: how many there are of that size, with or without a, and all of them do the same.";

fn format_table(rows: &TableRows) -> String {
    let header = ["voters", "before", "permit", "they are", "sets", "what they do"].map(String::from).to_vec();
    let mut lines = vec![header];
    let mut total_sets = 0;
    for ((nodes, history, permit, size, excludes_a), outcomes) in rows {
        for (outcome, sets) in outcomes {
            total_sets += sets.len();
            let names =
                |set: &u32| nodes_in_mask(*nodes, *set).iter().map(|node| char::from(b'a' + *node as u8)).collect();
            let owner = if *excludes_a { "without a" } else { "with a" };
            let description = match (outcomes.len(), *nodes) {
                (1, 3..) => format!("{size} of {nodes}, {owner}"),
                _ => sets.iter().map(names).collect::<Vec<String>>().join(" "),
            };

            let permit = if *nodes > 2 { "-" } else { PERMITS[*permit].name };
            let cells = [history_name(*history), permit].map(String::from);
            let [history, permit] = cells;
            lines.push(vec![nodes.to_string(), history, permit, description, sets.len().to_string(), outcome.clone()]);
        }
    }
    format!("{total_sets} sets\n\n{}", aligned(&lines))
}

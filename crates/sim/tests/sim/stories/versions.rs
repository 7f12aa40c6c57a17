//! A table of which nodes may change the cluster state and which serve, for every mix of two wire versions (R-WIRE-6).
//! Each row comes from a simulated cluster, and is checked against what the nodes really do.

use crate::table::{aligned, compare};
use hearth_sim::layout::{Layout, address, group, ms};
use hearth_sim::{Act, Simulator};
use hearth_types::ResourceId;
use hearth_wire::NEWEST_VERSION;

const IP: &str = "10.0.0.50";
/// The time that a cluster gets to settle. It is longer than initdead, and longer than any reaction to a daemon start.
const SETTLE_TIME: std::time::Duration = ms(4000);

/// The version of this release, and that of a future one.
const VERSIONS: [u8; 2] = [NEWEST_VERSION, NEWEST_VERSION + 1];

/// Installs the newer version on the nodes in the bit mask `newer`, and the older version on the others.
fn install_versions(world: &mut Simulator, nodes: usize, newer: u32) {
    for node in 0..nodes {
        world.act(&Act::InstallPackage(node, VERSIONS[usize::from(newer & (1 << node) != 0)]));
    }
}

/// Starts a cluster with the version mask `before`. If `after` is given, all nodes then lose power and boot with that
/// mask.
fn build_cluster(nodes: usize, before: u32, after: Option<u32>) -> Simulator {
    let mut layout = Layout::new(nodes);
    layout.links.truncate(1);
    layout.timing.keepalive = ms(100);
    layout.variants = vec![vec![group(&["a"], vec![address(IP)])]];

    let mut world = Simulator::new(layout, 1, None);
    install_versions(&mut world, nodes, before);
    (0..nodes).for_each(|node| world.act(&Act::Start(node)));
    world.run(SETTLE_TIME);

    if let Some(after) = after {
        (0..nodes).for_each(|node| world.act(&Act::PowerOff(node)));
        install_versions(&mut world, nodes, after);
        world.run(ms(500));
        (0..nodes).for_each(|node| world.act(&Act::Start(node)));
        world.run(SETTLE_TIME);
    }
    world
}

fn node_name(node: usize) -> String {
    char::from(b'a' + node as u8).to_string()
}

fn format_node_names(nodes: impl Iterator<Item = usize>) -> String {
    let names: Vec<String> = nodes.map(node_name).collect();
    if names.is_empty() { "nobody".into() } else { names.join(" ") }
}

/// Returns four cells: the wire version in use, the nodes with quorum, the nodes that those report as online, and the
/// nodes that serve.
fn observe_table_cells(world: &Simulator, nodes: usize) -> [String; 4] {
    let statuses: Vec<_> = (0..nodes).map(|node| world.site.status(node)).collect();
    let with_quorum = |node: &usize| statuses[*node].as_ref().is_some_and(|status| status.quorum);
    let quorate_status = (0..nodes).find(with_quorum).and_then(|node| statuses[node].as_ref());
    let online = |node: &usize| quorate_status.is_some_and(|status| status.nodes[*node].online);

    let answers = |node: &usize| world.site.hosts[*node].answers_until(&ResourceId::from(IP)) > world.site.now;
    let serving: Vec<usize> = (0..nodes).filter(answers).collect();
    assert!(serving.len() <= 1, "{serving:?} serve");

    let wire = quorate_status.and_then(|status| status.protocol_version).map_or("-".into(), |wire| wire.to_string());
    [
        wire,
        format_node_names((0..nodes).filter(with_quorum)),
        format_node_names((0..nodes).filter(online)),
        format_node_names(serving.into_iter()),
    ]
}

/// R-WIRE-6: the cluster upgrades by one version at a time, on all nodes together, and never downgrades by itself.
#[test]
fn every_mix_of_two_wire_versions_matches_the_table() {
    let header = ["machines", "before", "newer program", "wire", "quorum", "take part", "serves"];
    let mut lines = vec![header.map(String::from).to_vec()];
    let mut mixes = 0;
    for nodes in [2, 3] {
        let all = (1 << nodes) - 1;
        let situations =
            [("the first start", None), ("all older, blackout", Some(0)), ("all newer, blackout", Some(all))];
        for (before, earlier) in situations {
            for newer in 0..=all {
                let world = match earlier {
                    None => build_cluster(nodes, newer, None),
                    Some(earlier) => build_cluster(nodes, earlier, Some(newer)),
                };
                assert!(world.violations.is_empty(), "{nodes}, {before}, {newer:b}: {:?}", world.violations);

                mixes += 1;
                let newer = format_node_names((0..nodes).filter(|node| newer & (1 << node) != 0));
                lines.push(
                    [[nodes.to_string(), before.into(), newer].as_slice(), &observe_table_cells(&world, nodes)]
                        .concat(),
                );
            }
        }
    }
    compare("versions.txt", TABLE_HEADER, &format!("{mixes} mixes\n\n{}", aligned(&lines)));
}

const TABLE_HEADER: &str = "Who may change the record, and who serves, by who has the newer of two programs, one wire version apart. Whole\n\
                    clusters in virtual time, 4 s later, all links whole. a is preferred; two machines are under permit unfenced.";

//! Checks that adding or removing a node leaves all other text of ha.cf unchanged.

use crate::environment::FakeEnvironment;
use hearth_config::{HaCfChange, NodeListChange, Sources, with_local_ucast_lines};
use hearth_types::NodeName;
use std::net::IpAddr;

const ORIGINAL_HA_CF: &str =
    "# the list\nnode a b # two\n\tnode  c\r\nucast eth0 192.0.2.1\nucast eth0 192.0.2.2  # b\ndeadtime 2";

fn add_node(node: &str, ucast: &[(&str, &str)]) -> NodeListChange {
    let ucast = ucast.iter().map(|(name, address)| ((*name).to_owned(), address.parse::<IpAddr>().unwrap())).collect();
    NodeListChange::Add { node: NodeName::new(node), ucast }
}

fn remove_node(node: &str, addresses: &[&str]) -> NodeListChange {
    let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
    NodeListChange::Remove { node: NodeName::new(node), addresses }
}

#[test]
fn adding_a_node_appends_its_lines() {
    let new = add_node("d", &[("eth0", "192.0.2.4")]).apply_to_ha_cf(ORIGINAL_HA_CF).unwrap();
    let expected = "# the list\nnode a b # two\n\tnode  c\r\nnode d\nucast eth0 192.0.2.1\nucast eth0 192.0.2.2  # b\n\
                    ucast eth0 192.0.2.4\ndeadtime 2";
    assert_eq!(new, expected);
    assert_eq!(
        add_node("d", &[("eth0", "192.0.2.4")]).apply_to_ha_cf(&new).unwrap(),
        new,
        "the change must be idempotent"
    );
    assert_eq!(add_node("d", &[]).apply_to_ha_cf("node a b\nbcast eth0").unwrap(), "node a b\nnode d\nbcast eth0");
    assert_eq!(
        add_node("d", &[]).apply_to_ha_cf("bcast eth0\nwitness a\nnode b c").unwrap(),
        "bcast eth0\nwitness a\nnode b c\nnode d\n"
    );
}

#[test]
fn invalid_node_or_mismatched_addresses_are_rejected() {
    let error = |change: NodeListChange, text: &str| change.apply_to_ha_cf(text).unwrap_err().to_string();
    assert!(error(add_node("d", &[]), ORIGINAL_HA_CF).contains("--ucast eth0=ADDRESS"));
    assert!(
        error(add_node("d", &[("eth1", "192.0.2.4"), ("eth0", "192.0.2.4")]), ORIGINAL_HA_CF)
            .contains("no `ucast eth1` line")
    );
    assert!(error(add_node("d", &[]), "bcast eth0\n").contains("no `node` line"));
    for name in ["", "d e", "d\nauth", "d#", "d,e"] {
        assert!(
            error(add_node(name, &[("eth0", "192.0.2.4")]), ORIGINAL_HA_CF).contains("is not a valid node name"),
            "{name}"
        );
    }
}

#[test]
fn removing_a_node_removes_its_name_and_addresses() {
    let new = remove_node("c", &[]).apply_to_ha_cf(ORIGINAL_HA_CF).unwrap();
    assert_eq!(new, ORIGINAL_HA_CF.replace("\tnode  c\r\n", ""));
    let new = remove_node("b", &["192.0.2.2", "192.0.2.9"]).apply_to_ha_cf(ORIGINAL_HA_CF).unwrap();
    assert_eq!(new, "# the list\nnode a # two\n\tnode  c\r\nucast eth0 192.0.2.1\ndeadtime 2");
    assert_eq!(remove_node("x", &[]).apply_to_ha_cf(ORIGINAL_HA_CF).unwrap(), ORIGINAL_HA_CF);
    assert_eq!(remove_node("w", &[]).apply_to_ha_cf("witness w\nnode a b").unwrap(), "node a b");
}

/// Harm: the command succeeds although the node is still listed, or lists a node twice.
#[test]
fn every_spelling_that_the_parser_accepts_is_edited() {
    assert_eq!(remove_node("b", &[]).apply_to_ha_cf("NODE a B c\n").unwrap(), "NODE a c\n");
    assert_eq!(remove_node("b", &[]).apply_to_ha_cf("node a,b, c # three\n").unwrap(), "node a c # three\n");
    assert_eq!(
        remove_node("b", &["192.0.2.2"]).apply_to_ha_cf("node a b\nUcast eth0,192.0.2.2\n").unwrap(),
        "node a\n"
    );

    assert_eq!(add_node("b", &[]).apply_to_ha_cf("node a,b\n").unwrap(), "node a,b\n");
    let new = add_node("b", &[("eth0", "192.0.2.2")]).apply_to_ha_cf("Node a\nUCAST eth0,192.0.2.1\n").unwrap();
    assert_eq!(new, "Node a\nnode b\nUCAST eth0,192.0.2.1\nucast eth0 192.0.2.2\n");
}

/// Harm: ha.cf keeps a host name that stops resolving when the removed node is retired.
#[test]
fn removing_a_node_removes_the_ucast_lines_with_its_name() {
    let old = "node a b bb\nucast eth0 a\nucast eth0 B\nucast6 eth1 b%eth1\nucast eth0 bb\n";
    assert_eq!(remove_node("b", &[]).apply_to_ha_cf(old).unwrap(), "node a bb\nucast eth0 a\nucast eth0 bb\n");
}

#[test]
fn an_address_finds_its_interface_under_another_name() {
    let change = add_node("c", &[("eth0", "10.1.0.3"), ("eth1", "10.1.1.3")]);
    let new = change.apply_to_ha_cf("node a b\nucast en7 10.1.1.1\nucast en6 10.1.0.1\n").unwrap();
    assert!(new.ends_with("ucast en6 10.1.0.3\nucast en7 10.1.1.3\n"), "{new}");
}

/// Harm: no other node has a `ucast` line that leads to this one.
#[test]
fn a_new_path_and_a_new_node_get_a_line_for_the_local_node() {
    let peer_only = "node alpha beta\nucast eth0 192.0.2.2\n";
    let both = "node alpha beta\nucast eth0 192.0.2.1\nucast eth0 192.0.2.2\n";
    let sources = Sources {
        ha_cf: Some(peer_only.into()),
        haresources: Some(String::new()),
        authkeys: Some("auth 1\n1 sha256 a-key-for-this-test-only\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    let config = hearth_config::parse(&sources, &FakeEnvironment).config.unwrap();

    let completed = |old, new| with_local_ucast_lines(HaCfChange { old, new }, &config, &FakeEnvironment);
    assert_eq!(completed("bcast eth0\n", peer_only), both);
    assert_eq!(completed("bcast eth0\n", both), both);
    for edited in ["ucast eth0 192.0.2.9\n", "ucast eth5 192.0.2.2\n"] {
        assert_eq!(completed(edited, peer_only), peer_only);
    }

    let change = add_node("gamma", &[("eth0", "192.0.2.3")]);
    assert_eq!(change.for_new_node(peer_only, &config, &FakeEnvironment), add_node("gamma", &[("eth0", "192.0.2.1")]));
    assert_eq!(change.for_new_node(both, &config, &FakeEnvironment), change);
}

//! Resource scripts that are installed on only some nodes.

use crate::stories::cluster::*;
use hearth_api::{GroupSelector, Request};
use hearth_controller::Input;
use hearth_types::{AgentClass, ResourceId};

const ALL_NODES: [usize; 3] = [A, B, C];

fn set_installed(cluster: &mut TestCluster, node: usize, script: &str, is_installed: bool) {
    cluster.feed_input(
        node,
        Input::AddressInterface { resource: script.into(), interface: is_installed.then(String::new) },
    );
}

/// Harm: web servers and mail servers share one configuration. When a web server is lost, its service is first tried on
/// a mail server, which lengthens the outage.
#[test]
fn a_node_without_the_script_is_skipped_until_it_is_installed() {
    let mut cluster = TestCluster::new(3, vec![group(&["a"], vec![script("web")])]);
    ALL_NODES.into_iter().for_each(|node| cluster.start(node));
    set_installed(&mut cluster, B, "web", false);
    cluster.run(ms(3000));
    assert!(cluster.is_running(A, "web"), "{}", cluster.report());

    let missing_on_b = |cluster: &TestCluster, node: usize| cluster.status(node).nodes[B].missing_agents.clone();
    assert!(missing_on_b(&cluster, A) == ["web"] && missing_on_b(&cluster, B) == ["web"], "{:?}", cluster.status(A));

    cluster.request(A, Request::Standby { which: GroupSelector::All, wait: true });
    cluster.run(ms(3000));
    assert!(cluster.is_running(C, "web"), "{}", cluster.report());
    let starts_on_b = &cluster.site.hosts[B].start_counts;
    assert!(!starts_on_b.contains_key(&ResourceId::from("web")), "{}", cluster.report());

    set_installed(&mut cluster, B, "web", true);
    cluster.run(ms(500));
    cluster.request(B, Request::Takeover { which: GroupSelector::All, wait: true });
    cluster.run(ms(1000));
    assert!(cluster.is_running(B, "web") && missing_on_b(&cluster, C).is_empty(), "{}", cluster.report());
}

/// R-JOIN-4. Harm: identical files count as different because the scripts are in different directories. The status
/// reports that for ever, and no change to the files is accepted.
#[test]
fn the_location_of_a_script_does_not_make_the_files_differ() {
    let mut cluster =
        TestCluster::new(3, vec![group(&["a"], vec![script("web")]), group(&["b"], vec![script("mail")])]);
    // Mimic the result of reading the files: a has one script in init.d, b has the other, and c has neither.
    for node in [A, B] {
        cluster.site.hosts[node].config.resources.groups[node].resources[0].class = AgentClass::Lsb;
    }

    for node in ALL_NODES {
        cluster.start(node);
        for (owner, script) in [(A, "web"), (B, "mail")] {
            set_installed(&mut cluster, node, script, node == owner);
        }
    }
    cluster.run(ms(3000));

    let assert_same_files = |cluster: &TestCluster| {
        for node in ALL_NODES {
            let notes = cluster.status(node).notes;
            assert!(!notes.iter().any(|note| note.contains("differs")), "{notes:?}\n{}", cluster.report());
        }
    };
    assert_same_files(&cluster);
    assert!(cluster.is_running(A, "web") && cluster.is_running(B, "mail"), "{}", cluster.report());

    let operation_counts = |cluster: &TestCluster| [A, B].map(|node| cluster.operation_count(node));
    let before = operation_counts(&cluster);
    for host in &mut cluster.site.hosts {
        host.config.resources.groups.push(group(&["c"], vec![script("third")]));
    }
    for node in ALL_NODES {
        assert!(cluster.reload_files(node).is_empty());
        cluster.run(ms(100));
    }
    cluster.run(ms(2000));

    assert_same_files(&cluster);
    assert!(cluster.is_running(C, "third") && operation_counts(&cluster) == before, "{before:?}\n{}", cluster.report());
}

/// Harm: in the middle of a failure, the timeline suggests that somebody has edited the files.
#[test]
fn a_missing_script_is_not_reported_as_a_change_of_the_files() {
    let mut web = script("web");
    web.class = AgentClass::Lsb;
    let mut cluster = TestCluster::new(3, vec![group(&["a"], vec![web])]);
    cluster.start_all();
    cluster.run(ms(3000));
    let count = |cluster: &TestCluster, name: &str| {
        ALL_NODES.into_iter().flat_map(|node| cluster.events(node)).filter(|(_, event)| event.name == name).count()
    };
    let configured = count(&cluster, "configured");

    set_installed(&mut cluster, B, "web", false);
    cluster.run(ms(3000));
    assert!(count(&cluster, "configured") > configured, "the digest has not been switched\n{}", cluster.report());
    assert_eq!(count(&cluster, "files-taken"), 0, "{}", cluster.report());
}

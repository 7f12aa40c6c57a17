//! Scripts that only some machines have.

use crate::stories::cluster::*;
use hearth_control::{Request, Which};
use hearth_controller::Input;
use hearth_types::{AgentClass, ResourceId};

const ALL: [usize; 3] = [A, B, C];

fn has(cluster: &mut Cluster, node: usize, script: &str, there: bool) {
    cluster.feed(node, Input::AddressHome { resource: script.into(), interface: there.then(String::new) });
}

/// Harm: web servers and mail servers share one file. A web server is lost, its service is tried on a mail server first, and
/// clients wait for that.
#[test]
fn a_machine_without_the_script_is_passed_over_until_it_has_it() {
    let mut cluster = Cluster::new(3, vec![group(&["a"], vec![script("web")])]);
    ALL.into_iter().for_each(|node| cluster.start(node));
    has(&mut cluster, B, "web", false);
    cluster.run(ms(3000));
    assert!(cluster.runs(A, "web"), "{}", cluster.story());
    let lacks = |cluster: &Cluster, node: usize| cluster.status(node).nodes[B].lacks.clone();
    assert!(lacks(&cluster, A) == ["web"] && lacks(&cluster, B) == ["web"], "{:?}", cluster.status(A));
    cluster.request(A, Request::Standby { which: Which::All, wait: true });
    cluster.run(ms(3000));
    assert!(cluster.runs(C, "web"), "{}", cluster.story());
    let tried = &cluster.site.machines[B].starts;
    assert!(!tried.contains_key(&ResourceId::from("web")), "{}", cluster.story());
    has(&mut cluster, B, "web", true);
    cluster.run(ms(500));
    cluster.request(B, Request::Takeover { which: Which::All, wait: true });
    cluster.run(ms(1000));
    assert!(cluster.runs(B, "web") && lacks(&cluster, C).is_empty(), "{}", cluster.story());
}

/// R-JOIN-4. Harm: where a script lies makes the same files different ones, status says so for ever, and no change of them is
/// taken over.
#[test]
fn the_same_files_are_the_same_wherever_their_scripts_lie() {
    let mut cluster = Cluster::new(3, vec![group(&["a"], vec![script("web")]), group(&["b"], vec![script("mail")])]);
    // As the files are read: a has one script in init.d, b the other, and c none.
    for node in [A, B] {
        cluster.site.machines[node].config.resources.groups[node].resources[0].class = AgentClass::Lsb;
    }
    for node in ALL {
        cluster.start(node);
        for (owner, script) in [(A, "web"), (B, "mail")] {
            has(&mut cluster, node, script, node == owner);
        }
    }
    cluster.run(ms(3000));
    let same = |cluster: &Cluster| {
        for node in ALL {
            let notes = cluster.status(node).notes;
            assert!(!notes.iter().any(|note| note.contains("differs")), "{notes:?}\n{}", cluster.story());
        }
    };
    same(&cluster);
    assert!(cluster.runs(A, "web") && cluster.runs(B, "mail"), "{}", cluster.story());
    let done = |cluster: &Cluster| [A, B].map(|node| cluster.touched(node));
    let before = done(&cluster);
    for machine in &mut cluster.site.machines {
        machine.config.resources.groups.push(group(&["c"], vec![script("third")]));
    }
    for node in ALL {
        assert!(cluster.read_files(node).is_empty());
        cluster.run(ms(100));
    }
    cluster.run(ms(2000));
    same(&cluster);
    assert!(cluster.runs(C, "third") && done(&cluster) == before, "{before:?}\n{}", cluster.story());
}

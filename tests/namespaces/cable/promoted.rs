//! A replicated service by resources.crm: a copy on each machine, one of them promoted, and an address that goes with that.

use crate::bench::{Bench, UDP, ms};
use hearth_lab::{Files, now, wait_until};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// An OCF agent whose service is a file that says its role, as slow as a database that has something to do.
const AGENT: &str = r#"#!/bin/sh
role=/run/$OCF_RESOURCE_INSTANCE.role
hears() { echo $1 demote=$OCF_RESKEY_CRM_meta_notify_demote_uname promote=$OCF_RESKEY_CRM_meta_notify_promote_uname; }
exec 3>>/run/$OCF_RESOURCE_INSTANCE.heard
case $1 in
meta-data) echo '<resource-agent name="state"><version>1.1</version><parameters/><actions/></resource-agent>' ;;
start) [ -e "$role" ] || echo unpromoted >"$role"; crm_master -l reboot -v 10 ;;
stop) rm -f "$role"; crm_master -l reboot -D ;;
promote) [ -e "$role" ] || exit 7; hears promote >&3; sleep 0.05; echo promoted >"$role" ;;
demote) [ -e "$role" ] || exit 7; hears demote >&3; sleep 0.05; echo unpromoted >"$role" ;;
notify) hears "$OCF_RESKEY_CRM_meta_notify_type-$OCF_RESKEY_CRM_meta_notify_operation" >&3 ;;
monitor) [ -e "$role" ] || exit 7; read -r now <"$role"; [ "$now" != promoted ] || exit 8 ;;
*) exit 3 ;;
esac
"#;

const CRM: &str = "primitive db ocf:lab:state op monitor interval=1s op monitor interval=2s role=Promoted\n\
    primitive vip ocf:heartbeat:IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\n\
    ms dbs db meta notify=true\n\
    location rather-a dbs role=Promoted 100: a\n\
    colocation vip-with-promoted inf: vip dbs:Promoted\n\
    order promoted-first Mandatory: dbs:promote vip:start\n";

/// Looks all the time who is promoted.
struct Watch {
    ends: Arc<AtomicBool>,
    seen: JoinHandle<Vec<Vec<String>>>,
}

impl Watch {
    fn start(bench: &Bench) -> Watch {
        let ends = Arc::new(AtomicBool::new(false));
        let role = |name: String| {
            let pid = bench.cluster.lab.machine(&name).unwrap().pid();
            (name, PathBuf::from(format!("/proc/{pid}/root/run/db.role")))
        };
        let (roles, until) = (bench.cluster.lab.names().into_iter().map(role).collect::<Vec<_>>(), ends.clone());
        let seen = std::thread::spawn(move || {
            let mut all: Vec<Vec<String>> = Vec::new();
            wait_until(Duration::from_secs(600), Duration::from_millis(2), || {
                let is_promoted = |file: &PathBuf| std::fs::read_to_string(file).is_ok_and(|role| role == "promoted\n");
                let promoted = roles.iter().filter(|(_, file)| is_promoted(file)).map(|(name, _)| name.clone());
                let promoted: Vec<String> = promoted.collect();
                if all.last() != Some(&promoted) {
                    all.push(promoted);
                }
                until.load(Ordering::Relaxed).then_some(())
            });
            all
        });
        Watch { ends, seen }
    }

    /// Who was promoted, one after the other: never two at once.
    fn end(self, bench: &Bench) -> Vec<String> {
        self.ends.store(true, Ordering::Relaxed);
        let seen = self.seen.join().unwrap();
        if seen.iter().any(|promoted| promoted.len() > 1) {
            bench.fail(&format!("two are promoted: {seen:?}"));
        }
        seen.into_iter().flatten().collect()
    }
}

/// Both machines run, `a` is promoted and has the address.
fn bench() -> Bench {
    bench_of(&["a", "b"])
}

fn bench_of(machines: &[&str]) -> Bench {
    let files = Files { crm: Some(CRM.into()), ..Files::default() };
    let bench = Bench::of(machines, files, UDP);
    start_with(&bench, "state", AGENT);
    promoted(&bench, "a");
    bench
}

/// Starts all daemons, beside an agent `ocf:lab:KIND` that lies where agents do, on these machines alone.
pub fn start_with(bench: &Bench, kind: &str, agent: &str) {
    for name in bench.cluster.lab.names() {
        start_node_with(bench, &name, kind, agent);
    }
}

pub fn start_node_with(bench: &Bench, name: &str, kind: &str, agent: &str) {
    let machine = bench.cluster.lab.machine(name).unwrap();
    let place = format!(
        "mkdir /run/over /run/work && \
         mount -t overlay lab -o lowerdir=/usr/lib,upperdir=/run/over,workdir=/run/work /usr/lib && \
         mkdir -p /usr/lib/ocf/resource.d/lab && cat /mnt/ha.d/agent >/usr/lib/ocf/resource.d/lab/{kind} && \
         chmod +x /usr/lib/ocf/resource.d/lab/{kind}"
    );
    std::fs::write(bench.cluster.lab.room(name).join("ha.d/agent"), agent).unwrap();
    machine.run(&["sh", "-c", &place]).unwrap();
    bench.cluster.start(name).unwrap();
}

/// Waits until everything runs, and that machine is promoted and has the address.
fn promoted(bench: &Bench, name: &str) {
    let on = |status: &hearth_control::Status, id: &str| {
        status
            .groups
            .iter()
            .any(|group| group.id == id && group.state == "started" && group.node.as_deref() == Some(name))
    };
    bench.wait(name, "it is promoted and has the address", |status| on(status, "dbs:promoted") && on(status, "vip"));
    bench.served_by(name, now());
}

/// R-TAKE-3, R-TAKE-5: the old one is demoted before the new one is promoted, and the address goes along.
#[test]
#[ignore = "needs root: ./run test"]
fn the_promoted_copy_moves_by_hand_and_its_address_with_it() {
    let bench = bench();
    let watch = Watch::start(&bench);
    bench.order("b", &["takeover", "dbs:promoted"]);
    promoted(&bench, "b");
    assert_eq!(watch.end(&bench), ["a", "b"]);
    // Both copies hear of both steps, before and after, and that they are one switch.
    let [demoted, switched] = ["demote=a promote=", "demote=a promote=b"];
    let all = |demote: &[&str], promote: &[&str]| -> Vec<String> {
        let step = |words: &[&str], lists: &str| words.iter().map(|word| format!("{word} {lists}")).collect::<Vec<_>>();
        [step(demote, demoted), step(promote, switched)].concat()
    };
    heard(&bench, "a", &all(&["pre-demote", "demote", "post-demote"], &["pre-promote", "post-promote"]));
    heard(&bench, "b", &all(&["pre-demote", "post-demote"], &["pre-promote", "promote", "post-promote"]));
}

/// R-TAKE-4. Harm: the next daemon takes its own copy for that of the other machine, which should not run here, and stops it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_daemon_that_is_replaced_touches_no_copy() {
    let bench = bench();
    let watch = Watch::start(&bench);
    bench.cluster.lab.kill_daemon("a", false).unwrap();
    let adopts = || {
        let said = bench.cluster.hearth("a", &["timeline"]).ok()?;
        let said = String::from_utf8_lossy(&said.stdout).into_owned();
        ["db@a", "db:promoted"]
            .iter()
            .all(|id| said.contains(&format!("{id}: found running as expected")))
            .then_some(())
    };
    if wait_until(Duration::from_secs(10), Duration::from_millis(50), adopts).is_none() {
        bench.fail("the new daemon does not take over what runs");
    }
    promoted(&bench, "a");
    assert_eq!(watch.end(&bench), ["a"]);
}

/// Waits until the agent of a machine was called for this, last of all.
fn heard(bench: &Bench, name: &str, wanted: &[String]) {
    let file = format!("/proc/{}/root/run/db.heard", bench.cluster.lab.machine(name).unwrap().pid());
    let lines = || -> Vec<String> {
        std::fs::read_to_string(&file).unwrap_or_default().lines().map(|line| line.trim_end().to_owned()).collect()
    };
    let as_wanted = || lines().ends_with(wanted).then_some(());
    if wait_until(Duration::from_secs(10), Duration::from_millis(10), as_wanted).is_none() {
        bench.fail(&format!("{name} heard {:#?}, not {wanted:#?}", lines()));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn another_copy_is_promoted_when_the_machine_of_the_first_dies() {
    let mut bench = bench();
    bench.cluster.lab.power_off("a").unwrap();
    promoted(&bench, "b");
    let to = bench.watch(ms(300));
    assert_eq!(bench.observer.owners(to - ms(300), to).two, 0, "two owners");
}

/// R-TAKE-2, R-TAKE-3: among three the role moves by hand; from a machine that is silent only when that is known to be off.
#[test]
#[ignore = "needs root: ./run test"]
fn of_three_copies_one_is_promoted_through_a_move_and_a_loss() {
    let mut bench = bench_of(&["a", "b", "c"]);
    bench.wait("a", "all copies run", |status| status.groups.iter().all(|group| group.state == "started"));
    let watch = Watch::start(&bench);
    bench.order("b", &["move", "dbs", "c"]);
    promoted(&bench, "c");
    let from = bench.cluster.lab.power_off("c").unwrap();
    bench.wait("a", "it names the cause, not the address that waits for it, and the way out", |status| {
        status.health == "failed"
            && status.summary.starts_with("dbs:promoted ")
            && status.summary.contains("hearth node confirm-off c")
    });
    assert!(bench.observer.answering().is_empty(), "something moved: {:?}", bench.observer.answering());
    bench.order("b", &["node", "confirm-off", "c", "--yes"]);
    promoted(&bench, "a");
    assert_eq!(bench.observer.owners(from, now()).two, 0, "two owners");
    assert_eq!(watch.end(&bench), ["a", "c", "a"]);
}

/// A service that dies is promoted again only where it runs; the copy is started anew.
#[test]
#[ignore = "needs root: ./run test"]
fn a_copy_that_dies_gives_its_role_to_one_that_runs() {
    let bench = bench();
    let watch = Watch::start(&bench);
    bench.cluster.lab.machine("a").unwrap().run(&["rm", "/run/db.role"]).unwrap();
    let again = wait_until(Duration::from_secs(20), Duration::from_millis(20), || {
        let status = bench.cluster.status("b").ok()?;
        status.groups.iter().all(|group| group.state == "started").then_some(())
    });
    if again.is_none() {
        bench.fail("not everything runs again");
    }
    assert!(!watch.end(&bench).is_empty());
}

/// An agent that finds its node's name and its peers as the agents of resource-agents do.
const NAMED_AGENT: &str = r#"#!/bin/sh
if pacemakerd -$ | grep -q '^Pacemaker 2'; then me=$(crm_node -n); else me=unknown; fi
case $1 in
start)
    echo 0 >/run/role
    echo "$me" >"$HA_DIR/nodeinfo"
    hostname "host-of-$me"
    crm_attribute -N "$me" -l reboot -n master-db -v 10 && crm_attribute -N "$(uname -n)" -l reboot -n peer-db -v "$me" ;;
stop) rm -f /run/role ;;
promote) echo 8 >/run/role ;;
demote) echo 0 >/run/role ;;
monitor)
    [ -e /run/role ] || exit 7
    primary=$(crm_resource --resource db --locate | sed -n 's/.*running on: \(.*\) Master$/\1/p')
    own=$(cibadmin -Q --xpath "//node_state[@id='$(crm_node -i)']//nvpair[@name='peer-db']" | sed 's/.*value="\(.*\)".*/\1/')
    [ "$primary $own" != "a b" ] || crm_resource -B -r db -N "$me" -Q
    exit "$(cat /run/role)" ;;
esac
"#;

/// Harm: a replica cannot find its primary or its own node, or cannot ban itself when its data have diverged.
#[test]
#[ignore = "needs root: ./run test"]
fn an_agent_finds_its_node_and_its_primary_and_bans_itself() {
    let bench = Bench::cold(Files { crm: Some(CRM.into()), ..Files::default() }, UDP);
    start_with(&bench, "state", NAMED_AGENT);
    promoted(&bench, "a");
    let is_banned = || {
        let file = std::fs::read_to_string(bench.cluster.lab.room("a").join("ha.d/resources.crm")).ok()?;
        file.contains("location cli-ban-db-on-b db -inf: b").then_some(())
    };
    if wait_until(Duration::from_secs(60), Duration::from_millis(50), is_banned).is_none() {
        bench.fail("the agent on b has not banned itself");
    }
    bench.wait("a", "the instance on b is stopped", |status| {
        status.resources.iter().any(|resource| resource.id == "db@b" && resource.state == "stopped")
    });
}

//! resources.crm changes on all machines by one order: in every file, also of who was off, or in none.

use crate::bench::{Bench, UDP};
use hearth_lab::{Files, wait_until};
use std::time::Duration;

const VIP: &str = "primitive vip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\nlocation rather-a vip 100: a\n";

fn another(number: u8) -> String {
    format!("primitive vip{number} IPaddr2 params ip=10.77.0.{number} cidr_netmask=24 nic=eth0\n")
}

/// `hearth configure load`: its exit code, and what it said.
fn load(bench: &Bench, name: &str, text: &str, words: &[&str]) -> (Option<i32>, String) {
    std::fs::write(bench.cluster.lab.room(name).join("ha.d/new.crm"), text).unwrap();
    let command = ["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/ha.d/new.crm"];
    let output = bench.cluster.hearth(name, &[&command, words].concat()).unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

fn file(bench: &Bench, name: &str) -> String {
    std::fs::read_to_string(bench.cluster.lab.room(name).join("ha.d/resources.crm")).unwrap_or_default()
}

/// Waits until both files hold these words and lack those, and everything runs.
fn holds(bench: &Bench, has: &[&str], lacks: &[&str]) {
    let is_so = |name: &str| {
        let text = file(bench, name);
        has.iter().all(|word| text.contains(word)) && !lacks.iter().any(|word| text.contains(word))
    };
    let so =
        wait_until(Duration::from_secs(60), Duration::from_millis(50), || (is_so("a") && is_so("b")).then_some(()));
    if so.is_none() {
        bench.fail(&format!("a has:\n{}\nb has:\n{}", file(bench, "a"), file(bench, "b")));
    }
    bench.wait("a", "everything runs", |status| {
        status.groups.len() == has.len() && status.groups.iter().all(|group| group.state == "started")
    });
}

/// R-JOIN-4: harms are a file that is wrong and stops what runs, a change that somebody else takes back, and a machine that comes
/// back with the file of before.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_is_in_every_file_or_in_none() {
    let files = Files { crm: Some(VIP.into()), ..Files::default() };
    let bench = Bench::cold(files, UDP);
    ["a", "b"].into_iter().for_each(|name| bench.cluster.start(name).unwrap());
    bench.wait("a", "the protocol has this order", |status| status.wire >= Some(5));
    holds(&bench, &["vip "], &[]);

    let (code, said) = load(&bench, "a", "primitive vip IPaddr2 params ip=10.77.0.50\nlocation l vap 5: a\n", &[]);
    assert!(code == Some(6) && said.contains("new.crm:2:12"), "{code:?}: {said}");
    assert_eq!([file(&bench, "a"), file(&bench, "b")], [VIP, VIP]);

    let both = std::thread::scope(|scope| {
        let one = scope.spawn(|| load(&bench, "a", &another(51), &["--update"]));
        let other = load(&bench, "b", &another(52), &["--update"]);
        [one.join().unwrap(), other]
    });
    assert!(both.iter().all(|(code, _)| *code == Some(0)), "{both:?}");
    holds(&bench, &["vip ", "vip51", "vip52"], &[]);

    bench.cluster.hearth("b", &["stop"]).unwrap();
    let (code, said) = load(&bench, "a", VIP, &[]);
    assert!(code == Some(0) && said.contains("offline, and will be updated on return: b"), "{code:?}: {said}");
    bench.cluster.start("b").unwrap();
    holds(&bench, &["vip "], &["vip51", "vip52"]);
}

/// Harm: a wrong constraint or parameter in `hearth configure` leaves a running service down.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_that_would_stop_a_group_is_refused_or_reverted() {
    let bench =
        Bench::cold(Files { crm: Some(VIP.into()), haresources: String::new(), ..Files::default() }, UDP).warm();
    bench.wait("a", "the protocol can revert", |status| status.wire >= Some(7));
    let bans = "location not-a vip -inf: a\nlocation not-b vip -inf: b\n";
    let (code, said) = load(&bench, "a", bans, &["--update"]);
    assert!(code == Some(6) && said.contains("vip would stop"), "{code:?}: {said}");

    let (code, said) = load(&bench, "b", &VIP.replace("eth0", "eht0"), &[]);
    assert!(code == Some(2) && said.contains("was reverted"), "{code:?}: {said}");
    holds(&bench, &["nic=eth0"], &["eht0"]);

    std::fs::write(bench.cluster.lab.room("a").join("ha.d/resources.crm"), format!("{VIP}{bans}")).unwrap();
    for command in [&["reload"][..], &["apply", "--yes", "-d", "/mnt/ha.d"]] {
        let output = bench.cluster.hearth("a", command).unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("vip would stop"), "{command:?}: {output:?}");
    }
    std::fs::write(bench.cluster.lab.room("a").join("ha.d/resources.crm"), VIP).unwrap();
    assert_eq!(load(&bench, "a", bans, &["--update", "--force"]).0, Some(0));
    bench.wait("b", "it has stopped", |status| status.groups[0].state == "stopped");
}

/// Harm: the guard refuses to move a live service to the node on which a test system makes room for it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_group_may_make_room_for_another() {
    let crm = format!("{VIP}{}location spare vip51 -inf: a\ncolocation apart -inf: vip51 vip\n", another(51));
    let bench = Bench::cold(Files { crm: Some(crm), haresources: String::new(), ..Files::default() }, UDP);
    ["a", "b"].into_iter().for_each(|name| bench.cluster.start(name).unwrap());
    holds(&bench, &["vip ", "vip51 "], &[]);
    let (code, said) = load(&bench, "a", "location not-a vip -inf: a\n", &["--update"]);
    assert!(code == Some(0) && said.contains("stop vip51 on b"), "{code:?}: {said}");
}

//! Five machines: a majority goes on, a minority stops first, and nobody else is touched.

use crate::bench::{ADDRESS_LINE, Bench, DEADTIME, NONE, UDP, WEB_UDP, ms, programs, row};
use hearth_lab::{Cluster, Direction, Files, Net, now};

fn five() -> Bench {
    let files = Files { haresources: ADDRESS_LINE.into(), ..Files::default() };
    Bench::of(&["a", "b", "c", "d", "e"], files, UDP).warm()
}

/// Waits until a machine that is none of these answers the client.
fn taken_over(bench: &Bench, from: u64, gone: [&str; 2]) {
    let status = bench.wait("e", "another machine owns the address", |status| {
        let elsewhere = |node: &String| !gone.contains(&node.as_str());
        status.groups.iter().all(|group| group.state == "started" && group.node.as_ref().is_some_and(elsewhere))
    });
    let owner = status.groups.first().and_then(|group| group.node.clone()).unwrap_or_default();
    bench.served_by(&owner, from);
}

/// R-LEASE-4, R-LEDGER-4: the owner and the DC, or another one, lose power at once.
#[test]
#[ignore = "needs root: ./run test"]
fn two_of_five_off_at_once() {
    row("45 two of five off at once, the owner among them", DEADTIME + ms(100), || {
        let mut bench = five();
        let dc = bench.wait("e", "somebody leads", |status| status.dc.is_some()).dc.unwrap_or_default();
        let other = if ["a", "e"].contains(&dc.as_str()) { "b".to_owned() } else { dc };
        bench.cluster.lab.power_off(&other).unwrap();
        let from = bench.cluster.lab.power_off("a").unwrap();
        taken_over(&bench, from, ["a", &other]);
        let to = bench.watch(ms(500));
        let sample = bench.sample(from, to);
        (bench, sample)
    });
}

/// Section 8, 3: a minority of two, the owner among them, stops what it holds before the majority starts it.
#[test]
#[ignore = "needs root: ./run test"]
fn two_of_five_cut_off() {
    row("46 the owner and another cut off from three", DEADTIME + ms(100), || {
        let bench = five();
        bench.cluster.lab.silence("b", &Net::ALL, &[Direction::In, Direction::Out]).unwrap();
        let from = bench.cluster.lab.silence("a", &Net::ALL, &[Direction::In, Direction::Out]).unwrap();
        taken_over(&bench, from, ["a", "b"]);
        let to = bench.watch(ms(500));
        let sample = bench.sample(from, to);
        (bench, sample)
    });
}

/// R-LEAVE-2: all daemons are replaced, one after the other, and the client notices nothing.
#[test]
#[ignore = "needs root: ./run test"]
fn all_daemons_of_five_restarted() {
    row("47 rolling restart of all five daemons", NONE, || {
        let bench = five();
        let from = now();
        for name in bench.cluster.lab.names() {
            bench.cluster.lab.kill_daemon(&name, false).unwrap();
            bench.wait(&name, "it takes part again, and hears all", |status| {
                status.quorum && status.nodes.iter().all(|node| node.online && node.state == "active")
            });
        }
        let to = bench.watch(ms(500));
        let sample = bench.sample(from, to);
        if sample.has_left("a") {
            bench.fail(&format!("a does not keep the address: {:?}", sample.owners));
        }
        (bench, sample)
    });
}

/// Harm: web servers, mail servers and their spares cannot share one file, or a mail server is tried first for a web site.
#[test]
#[ignore = "needs root: ./run test"]
fn web_and_mail_servers_share_one_file() {
    row("48 a web server on standby; the next node is a mail server, the spare has it", DEADTIME + ms(200), || {
        let web = Cluster::service_script(&programs().helper, WEB_UDP, 80);
        let mail = "#!/bin/sh\ncase $1 in\nstart) touch /run/mail ;;\nstop) rm -f /run/mail ;;\n\
                    status) if [ -e /run/mail ]; then echo running; else echo stopped; exit 3; fi ;;\nesac\n";
        let files = Files {
            haresources: "a 10.77.0.50/24/eth0 web\nb mail\n".into(),
            scripts: vec![("web".into(), web), ("mail".into(), mail.into())],
            ..Files::default()
        };
        let bench = Bench::of(&["a", "b", "c", "d"], files, WEB_UDP);
        for (name, script) in [("a", "mail"), ("b", "web"), ("c", "web"), ("d", "mail")] {
            std::fs::remove_file(bench.cluster.lab.room(name).join("ha.d/resource.d").join(script)).unwrap();
            bench.cluster.start(name).unwrap();
        }
        let runs = |status: &hearth_control::Status, nodes: [&str; 2]| {
            let at = status.groups.iter().map(|group| group.node.as_deref());
            at.eq(nodes.map(Some)) && status.groups.iter().all(|group| group.state == "started")
        };
        bench.wait("d", "each runs where its script is", |status| {
            runs(status, ["a", "b"]) && status.nodes.iter().all(|node| node.online && node.lacks.len() == 1)
        });
        bench.watch(2 * DEADTIME);
        let from = bench.order("a", &["standby"]);
        bench.served_by("d", from);
        let status = bench.wait("d", "the spare has it", |status| runs(status, ["d", "b"]));
        if !status.failures.is_empty() || status.notes.iter().any(|note| note.contains("differs")) {
            bench.fail(&format!("{status:?}"));
        }
        let to = bench.watch(ms(500));
        let sample = bench.sample(from, to);
        (bench, sample)
    });
}

//! What NAME.balance files say.

use crate::machine::Machine;
use hearth_director::balance::{Agent, Method};
use hearth_director::short;

#[test]
fn one_line_is_one_virtual_server() {
    let text = "\
# the shop
serve 192.0.2.50:80 dr web1 192.0.2.12*2 check http /health \"all is well\" fallback 127.0.0.1 # spare
serve 192.0.2.50:53/udp nat 198.51.100.7:5353 check dns example.org scheduler rr persistent 60
";
    let parsed = short::parse(text, &Machine);
    let all = parsed.balancer.unwrap_or_else(|| panic!("{:#?}", parsed.faults)).servers;
    let told: Vec<String> = all
        .iter()
        .flat_map(|one| one.servers.iter().map(move |real| (one, real)))
        .map(|(one, real)| {
            format!(
                "{} {} {} {} {}: {}",
                one.service, one.scheduler, real.address, real.method, real.weight, real.check.question
            )
        })
        .collect();
    let wanted = [
        "192.0.2.50:80 wlc 192.0.2.11:80 dr 1: answers http /health with `all is well`",
        "192.0.2.50:80 wlc 192.0.2.12:80 dr 2: answers http /health with `all is well`",
        "192.0.2.50:53/udp rr 198.51.100.7:5353 nat 1: resolves example.org",
    ];
    assert_eq!(told, wanted);
    assert_eq!(all[0].fallback.as_ref().map(|last| last.address.to_string()).as_deref(), Some("127.0.0.1:80"));
    assert_eq!(all[1].persistence, Some(60));
    // As a word processor and a hasty person write it.
    let other = text.replace('"', "\u{201d}").replace("serve", "Serve").replace(" dr ", " DR ").replace("/udp", "/UDP");
    let other =
        other.replace(" check ", " Check ").replace("scheduler rr", "SCHEDULER RR").replace(" nat ", "\u{a0}nat\u{a0}");
    assert_eq!(short::parse(&other, &Machine).balancer.expect("the same").servers, all);
}

#[test]
fn an_agent_is_a_port_or_a_program_and_makes_room_for_percents() {
    let text =
        "serve 192.0.2.50:443 fullnat web1*3 agent 8081 check https /\nserve 192.0.2.50:80 dr web1 agent /bin/load";
    let all = short::parse(text, &Machine).balancer.expect("a good file").servers;
    let (first, second) = (&all[0].servers[0], &all[1].servers[0]);
    assert_eq!((first.weight, &first.agent, first.method), (300, &Some(Agent::Port(8081)), Method::FullNat));
    assert_eq!(first.check.question.to_string(), "answers https /");
    assert_eq!(second.agent, Some(Agent::Program("/bin/load".into())));
}

#[test]
fn mistakes_are_named() {
    for (text, code) in [
        ("server 192.0.2.50:80 dr web1", "unknown-directive"),
        ("serve 192.0.2.50 dr web1", "no-port"),
        ("serve 192.0.2.50:80 gate web1", "bad-method"),
        ("serve 192.0.2.50:80 dr web1:8080", "port-ignored"),
        ("serve 192.0.2.50:80 dr web1 192.0.2.11", "real-twice"),
        ("serve 192.0.2.50:80 dr", "no-real"),
        ("serve 192.0.2.50:80 dr web1 check htttp", "unknown-check"),
        ("serve 192.0.2.50:80 dr web1 scheduler roundrobin", "unknown-scheduler"),
        ("serve 192.0.2.50:80 dr web1 persistent soon", "bad-value"),
        ("serve 192.0.2.50:80 dr web1 agent 70000", "bad-port"),
        ("", "no-virtual"),
    ] {
        let parsed = short::parse(text, &Machine);
        let codes: Vec<&str> = parsed.faults.iter().map(|fault| fault.code).collect();
        assert!(parsed.balancer.is_none() && codes.contains(&code), "{text}: {codes:?}");
    }
}

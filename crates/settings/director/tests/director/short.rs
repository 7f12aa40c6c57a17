//! Tests of the parser for `NAME.balance` files.

use crate::environment::FakeEnvironment;
use hearth_director::balance::{ForwardingMethod, LoadAgent};
use hearth_director::short;

#[test]
fn one_line_is_one_virtual_server() {
    let text = "\
# the shop
serve 192.0.2.50:80 dr web1 192.0.2.12*2 check http /health \"all is well\" fallback 127.0.0.1 # spare
serve 192.0.2.50:53/udp nat 198.51.100.7:5353 check dns example.org scheduler rr persistent 60
";
    let parsed = short::parse(text, &FakeEnvironment);
    let all = parsed.balancer.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics)).servers;

    let described: Vec<String> = all
        .iter()
        .flat_map(|server| server.servers.iter().map(move |real| (server, real)))
        .map(|(server, real)| {
            format!(
                "{} {} {} {} {}: {}",
                server.service, server.scheduler, real.address, real.method, real.weight, real.check.kind
            )
        })
        .collect();

    let expected = [
        "192.0.2.50:80 wlc 192.0.2.11:80 dr 1: answers http /health with `all is well`",
        "192.0.2.50:80 wlc 192.0.2.12:80 dr 2: answers http /health with `all is well`",
        "192.0.2.50:53/udp rr 198.51.100.7:5353 nat 1: resolves example.org",
    ];
    assert_eq!(described, expected);
    assert_eq!(all[0].fallback.as_ref().map(|fallback| fallback.address.to_string()).as_deref(), Some("127.0.0.1:80"));
    assert_eq!(all[1].persistence, Some(60));

    // The same text with curly quotes, non-breaking spaces and mixed case.
    let other = text.replace('"', "\u{201d}").replace("serve", "Serve").replace(" dr ", " DR ").replace("/udp", "/UDP");
    let other =
        other.replace(" check ", " Check ").replace("scheduler rr", "SCHEDULER RR").replace(" nat ", "\u{a0}nat\u{a0}");
    assert_eq!(short::parse(&other, &FakeEnvironment).balancer.expect("a valid file").servers, all);
}

#[test]
fn agent_is_a_port_or_a_program_and_scales_the_weights() {
    let text =
        "serve 192.0.2.50:443 fullnat web1*3 agent 8081 check https /\nserve 192.0.2.50:80 dr web1 agent /bin/load";
    let all = short::parse(text, &FakeEnvironment).balancer.expect("a valid file").servers;
    let (first, second) = (&all[0].servers[0], &all[1].servers[0]);
    assert_eq!(
        (first.weight, &first.agent, first.method),
        (300, &Some(LoadAgent::Port(8081)), ForwardingMethod::FullNat)
    );
    assert_eq!(first.check.kind.to_string(), "answers https /");
    assert_eq!(second.agent, Some(LoadAgent::Program("/bin/load".into())));
}

#[test]
fn errors_have_the_expected_codes() {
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
        let parsed = short::parse(text, &FakeEnvironment);
        let codes: Vec<&str> = parsed.diagnostics.iter().map(|diagnostic| diagnostic.code).collect();
        assert!(parsed.balancer.is_none() && codes.contains(&code), "{text}: {codes:?}");
    }
}

/// Harm: a line or an agent is ignored, and `hearth check` finds nothing wrong.
#[test]
fn port_zero_is_not_ignored_silently() {
    for text in ["serve 192.0.2.50:80 dr web1\nserve 192.0.2.50:0 dr web1", "serve 192.0.2.50:80 dr web1 agent 0"] {
        let parsed = short::parse(text, &FakeEnvironment);
        assert!(parsed.diagnostics.iter().any(|diagnostic| diagnostic.code == "bad-port"), "{text}");
        assert!(parsed.balancer.is_some(), "the rest of the file must stay in service: {text}");
    }
}

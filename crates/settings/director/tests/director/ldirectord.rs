//! Tests of the ldirectord.cf parser: realistic files, tolerated mistakes, and diagnostics.

use crate::environment::FakeEnvironment;
use hearth_config::Level;
use hearth_director::balance::{CheckKind, ForwardingMethod, Service, VirtualServer};
use hearth_director::{ParsedBalancer, ldirectord};
use proptest::prelude::*;
use std::fmt::Write;

fn parse(text: &str) -> ParsedBalancer {
    ldirectord::parse(text, &FakeEnvironment)
}

/// Returns the virtual servers of a file that must be valid.
fn parse_servers(text: &str) -> Vec<VirtualServer> {
    let parsed = parse(text);
    parsed.balancer.unwrap_or_else(|| panic!("refused: {:#?}", parsed.diagnostics)).servers
}

/// Describes the virtual and real servers of a file, one per line.
fn describe_servers(text: &str) -> String {
    let mut out = String::new();
    for server in parse_servers(text) {
        writeln!(out, "{} {}", server.service, server.scheduler).expect("a string");
        for real in &server.servers {
            let timing = real.check.timing;
            let check = format!("{} at {}", real.check.kind, real.check.port);
            writeln!(
                out,
                "  {} {} {}: {check}, {:?} x{}",
                real.address, real.method, real.weight, timing.interval, timing.fall
            )
            .expect("a string");
        }
        if let Some(fallback) = server.fallback {
            writeln!(out, "  else {} {}", fallback.address, fallback.method).expect("a string");
        }
    }
    out
}

#[test]
fn typical_file_has_the_same_meaning_as_in_ldirectord() {
    let text = "\
checktimeout=3
checkinterval=5
fallback=127.0.0.1:80
quiescent=yes

# Web
virtual=192.0.2.50:80
\tservicename=Shop
\treal=web1->web3:80 gate 5
\treal=192.0.2.20:80 ipip \"alive.txt\", \"yes\"
\tservice=http
\trequest=\"index.html\"
\treceive=\"Shop\"
\tscheduler=wlc
\tpersistent=600
\tnetmask=255.255.255.0
# Names over both protocols
virtual=192.0.2.50:domain
    real=198.51.100.7:domain masq
    request=\"example.org\"
    receive=\"192.0.2.1\"
    fallback=192.0.2.99 masq
    checkinterval=2
    failurecount=3
";
    let expected = "\
192.0.2.50:80 wlc
  192.0.2.11:80 dr 5: answers http /index.html with `Shop` at 80, 5s x1
  192.0.2.12:80 dr 5: answers http /index.html with `Shop` at 80, 5s x1
  192.0.2.13:80 dr 5: answers http /index.html with `Shop` at 80, 5s x1
  192.0.2.20:80 tunnel 1: answers http /alive.txt with `yes` at 80, 5s x1
  else 127.0.0.1:80 dr
192.0.2.50:53/udp wrr
  198.51.100.7:53 nat 1: resolves example.org to 192.0.2.1 at 53, 2s x3
  else 192.0.2.99:53 nat
";
    assert_eq!(describe_servers(text), expected);
    let all = parse_servers(text);
    assert!(all.iter().all(|server| server.is_quiescent));
    assert_eq!((all[0].persistence, all[0].client_prefix), (Some(600), 24));
}

/// ldirectord refuses or misreads each of these texts, although each has only one possible meaning.
#[test]
fn unambiguous_mistakes_are_accepted() {
    let plain = "192.0.2.1:80 wrr\n  192.0.2.2:80 dr 1: answers http / at 80, 1s x2\n";
    for text in [
        "virtual=192.0.2.1:80\n  real=192.0.2.2:80 gate\n",
        "virtual=192.0.2.1:80\n\n    real=192.0.2.2:80 gate",
        "virtual = 192.0.2.1:www \r\n\treal = 192.0.2.2:http Gate # first\r\n\tquiescent=no # x\r\n",
        "virtual=192.0.2.1:80\nreal=192.0.2.2 gate -w 1\nscheduler=WRR\n",
        "VIRTUAL=192.0.2.1:80\n    real=192.0.2.2:80 gate\n    request=/\n    comment=the \"first\n",
        // As copied from a web page, with non-breaking spaces and curly quotes.
        "virtual=192.0.2.1:80\n\u{a0}\u{a0}real=192.0.2.2:80\u{a0}gate\n  request=\u{201c}/\u{201d}\n",
        "virtual=192.000.002.001:80\n  real=192.0.02.2:80 gate\n  request='/'\n",
        "virtual=192.0.2.1:80\n  real=192.0.2.2:80 gate\n  request=\u{fffd}/\u{fffd}\n",
    ] {
        assert_eq!(describe_servers(text), plain, "{text}");
    }
}

/// Harm: a letter in Latin-1 is replaced, so no response matches and every real server is removed.
#[test]
fn a_value_that_is_not_utf8_is_refused() {
    let lines = "virtual=192.0.2.1:80\n  real=192.0.2.2:80 gate\n  comment=B\u{fffd}ro\n";
    parse_servers(lines);
    let long = parse(&format!("{lines}  receive=\"Men\u{fffd}\"\n"));
    let short = "serve 192.0.2.1:80 dr 192.0.2.2 check http / Men\u{fffd}\n";
    for parsed in [long, hearth_director::short::parse(short, &FakeEnvironment)] {
        assert!(parsed.balancer.is_none() && parsed.diagnostics.iter().any(|diagnostic| diagnostic.code == "not-utf8"));
    }
}

/// Harm: a real server that passes ldirectord's check was checked with another protocol, path or timeout, and removed.
#[test]
fn a_check_uses_the_protocol_path_and_timeout_of_ldirectord() {
    let check = |service: &str, lines: &str| {
        let text = format!("checktimeout=1\nnegotiatetimeout=9\nvirtual={service}\n real=192.0.2.2 masq\n{lines}");
        parse_servers(&text).remove(0).servers.remove(0).check
    };
    let simple = check("192.0.2.1:99", " service=simpletcp\n protocol=udp");
    assert!(matches!(simple.kind, CheckKind::Text { over_tcp: false, .. }), "{simple:?}");
    assert!(matches!(check("7", " service=dns").kind, CheckKind::Dns { over_tcp: false, .. }));
    assert!(matches!(check("192.0.2.1:53", " protocol=tcp").kind, CheckKind::Dns { over_tcp: true, .. }));
    assert_eq!(check("7", " service=radius").kind, CheckKind::Datagram);
    let page = check("192.0.2.1:80", " request=\"probe?url=http://db/\"");
    assert_eq!(page.kind.to_string(), "answers http /probe?url=http://db/");
    assert_eq!(page.timing.connect_timeout.as_secs(), 9);
    assert_eq!(check("192.0.2.1:80", " checktype=connect").timing.connect_timeout.as_secs(), 1);
}

/// The run directory stores services in this form, and a director that cannot read them leaves them in the kernel.
#[test]
fn stored_services_are_read_back() {
    for line in ["192.0.2.1:80", "[2001:db8::1]:53/udp", "mark 7", "mark 7/ipv6"] {
        assert_eq!(line.parse::<Service>().map(|service| service.to_string()), Ok(line.into()));
    }
}

#[test]
fn each_error_has_its_line_and_remedy() {
    let real = "\n real=192.0.2.2:80 gate";
    let cases = [
        ("virtual=192.0.2.1:80\n real=192.0.2.2::80 gate", "bad-address", 2, "write: 192.0.2.2:80"),
        ("virtual=192.0.2.1:80\n real=192.0.2.300:80 gate", "bad-address", 2, "write: 192.0.2.10"),
        ("virtual=192.0.2.1:80\n real=other:80 gate", "unresolvable", 2, "write its address"),
        ("virtual=192.0.2.1:80\n real=192.0.2.2:80 gate 65536", "bad-weight", 2, "0 to 65535"),
        ("virtual=192.0.2.1:80\n real=192.0.2.2:80 gate 5 10", "bad-weight", 2, "one number"),
        ("virtual=192.0.2.1:80\n real=192.0.2.020:80 gate", "bad-address", 2, "write: 192.0.2.20"),
        ("virtual6=2001:db8::1:80\n", "no-port", 1, "virtual6=[2001:db8::1:80]:80"),
        ("virtual=192.0.2.1:80\n real=192.0.2.2:80 gat", "bad-method", 2, "`gate`"),
        ("virtual=192.0.2.1:80\n real=192.0.2.2:80", "no-method", 2, "gate (DR)"),
        ("virtual=192.0.2.1:80\n real=192.0.2.9->192.0.2.2:80 gate", "bad-range", 2, "lower address first"),
        ("virtual=192.0.2.1:80\n real=[2001:db8::1]:80 gate", "mixed-families", 2, "for each family"),
        (&format!("virtual=192.0.2.1{real}"), "no-port", 1, "192.0.2.1:80"),
        (&format!("virtual=192.0.2.1:0{real}"), "port-0", 1, "persistent=300"),
        (&format!("virtual=192.0.2.1:80{real}\n scheduler=roundrobin"), "unknown-scheduler", 3, "write: rr"),
        (&format!("virtual=192.0.2.1:80{real}\n service=htttp"), "unknown-service", 3, "`http`"),
        (&format!("virtual=192.0.2.1:80{real}\n protocol=fwm"), "bad-protocol", 3, "valid names: tcp, udp"),
        (&format!("virtual=7{real}\n protocol=tcp"), "bad-protocol", 3, "protocol=fwm"),
        (&format!("virtual=192.0.2.1:80{real}\n checktype=conect"), "unknown-check", 3, "`connect`"),
        (&format!("virtual=192.0.2.1:80{real}\nvirtual=192.0.2.1:80{real}"), "virtual-twice", 3, "one section"),
        (&format!("chekinterval=1\nvirtual=192.0.2.1:80{real}"), "unknown-directive", 1, "`checkinterval`"),
        (&format!("connecttimeout=3\nvirtual=192.0.2.1:80{real}"), "unknown-directive", 1, "`negotiatetimeout`"),
        (&format!("checkinterval=soon\nvirtual=192.0.2.1:80{real}"), "bad-time", 1, "write seconds"),
        ("", "no-virtual", 1, "virtual="),
    ];
    for (text, code, line, help) in cases {
        let parsed = parse(text);
        let diagnostic = parsed.diagnostics.iter().find(|diagnostic| diagnostic.code == code);
        let diagnostic = diagnostic.unwrap_or_else(|| panic!("{text}: {:#?}", parsed.diagnostics));
        assert_eq!(
            (diagnostic.level, text[..diagnostic.range().start].matches('\n').count() + 1),
            (Level::Error, line),
            "{text}"
        );
        assert!(diagnostic.advice().contains(help), "{text}: {}", diagnostic.advice());
        assert!(parsed.balancer.is_none(), "{text}");
    }
}

/// A file that works with ldirectord must keep working, with a warning about its effect.
#[test]
fn input_that_ldirectord_accepts_causes_only_warnings() {
    for (lines, code) in [
        ("real=192.0.2.2:8080 gate", "port-ignored"),
        ("real=192.0.2.2:80 gate\n real=192.0.2.2:80 gate 3", "real-twice"),
        ("service=http", "no-real"),
        ("real=192.0.2.2:80 gate\n checktype=external\n checkcommand=/usr/local/bin/lok", "no-program"),
        ("real=192.0.2.2:80 gate\n emailalert=\"a@example.org\"", "emailalert"),
    ] {
        let parsed = parse(&format!("virtual=192.0.2.1:80\n {lines}"));
        assert!(parsed.balancer.is_some(), "{lines}");
        let diagnostic = parsed.diagnostics.iter().find(|diagnostic| diagnostic.code == code);
        assert_eq!(
            diagnostic.map(|diagnostic| diagnostic.level),
            Some(Level::Warning),
            "{lines}: {:#?}",
            parsed.diagnostics
        );
    }
}

#[test]
fn firewall_marks_thresholds_and_programs_are_parsed() {
    let all = parse_servers(
        "virtual6=1\n real6=[2001:db8::2] gate\n persistent=60\n netmask=64\nvirtual=2\n real=192.0.2.2:22 masq l:80 u:100\n \
         checktype=external\n checkcommand=\"/usr/local/bin/look --short\"\nvirtual=192.0.2.1:git\n real=192.0.2.3:zabbix \
         masq 0\n scheduler=sh\n schedflags=sh-port,sh-fallback\n",
    );
    assert_eq!(all[0].service.to_string(), "mark 1/ipv6");
    assert_eq!((all[0].client_prefix, all[0].servers[0].address.port()), (64, 0));
    let real = &all[1].servers[0];
    assert_eq!((real.method, real.lower_threshold, real.upper_threshold), (ForwardingMethod::Nat, 80, 100));
    let arguments = ["--short", "2", "0", "192.0.2.2", "22"].map(String::from).to_vec();
    assert_eq!(real.check.kind, CheckKind::Command { program: "/usr/local/bin/look".into(), arguments });
    assert_eq!((all[2].service.port(), all[2].servers[0].address.port(), all[2].servers[0].weight), (9418, 10051, 0));
    assert_eq!(all[2].scheduler_flags, 0x18);
}

/// Harm: a file that works with ldirectord is refused because of a word that ldirectord ignores.
#[test]
fn only_the_first_word_of_a_value_is_read() {
    let start = "virtual=192.0.2.1:80 # tcp\n real=192.0.2.2:80 gate\n ";
    let plain = parse_servers(&format!("{start}persistent=600\n failurecount=3\n checktype=connect\n checkport=81"));
    for lines in [
        "persistent=600s\n failurecount=3 times\n checktype=connect only\n checkport=81/tcp",
        "persistent=10 min\n checkcount=3;\n scheduler=wrr, or rr\n service=http,https\n checktype=connect\n checkport=81",
        "persistent=600 for each\n failurecount=3\n protocol=tcp udp\n checktype=connect\n checkport=81",
    ] {
        let text = format!("{start}{lines}");
        assert_eq!(parse_servers(&text), plain, "{text}");
        assert!(parse(&text).diagnostics.iter().any(|diagnostic| diagnostic.code == "more-words"), "{text}");
    }
}

/// Harm: a check uses another port or other arguments than in ldirectord.
#[test]
fn checks_use_the_same_ports_and_arguments_as_ldirectord() {
    let all = parse_servers(
        "virtual=192.0.2.1:80\n real=192.0.2.2:8080 gate\nvirtual=192.0.2.1:9312\n real=192.0.2.2 gate\n\
         virtual=3\n real=192.0.2.2:8080 masq\n service=http\n\
         virtual6=[2001:db8::1]:80\n real6=[2001:db8::2]:80 gate\n checktype=external\n checkcommand=/opt/our checks/look\n\
         virtual=192.0.2.1:81\n real=192.0.2.2:81 masq\n checktype=external-perl\n checkcommand=\"/etc/ha.d/look.pl\"\n",
    );
    let describe_first = |at: usize| {
        let real = &all[at].servers[0];
        format!("{} gets packets, port {} {}", real.address, real.check.port, real.check.kind)
    };
    assert_eq!(describe_first(0), "192.0.2.2:80 gets packets, port 8080 answers http /");
    assert_eq!(describe_first(1), "192.0.2.2:9312 gets packets, port 9312 accepts a connection");
    assert_eq!(describe_first(2), "192.0.2.2:8080 gets packets, port 8080 answers http /");
    let command = |program: &str, args: &[&str]| CheckKind::Command {
        program: program.into(),
        arguments: args.iter().map(ToString::to_string).collect(),
    };
    let endpoints = ["[2001:db8::1]", "80", "[2001:db8::2]", "80"];
    assert_eq!(all[3].servers[0].check.kind, command("/opt/our checks/look", &endpoints));
    let args = ["/etc/ha.d/look.pl", "192.0.2.1", "81", "192.0.2.2", "81"];
    assert_eq!(all[4].servers[0].check.kind, command("/usr/bin/perl", &args));
}

#[test]
fn passwords_are_masked() {
    let masked_text =
        ldirectord::mask_passwords("virtual=192.0.2.1:80\n\tpasswd = \"geheim\"\n#\tsecret=x\n\tlogin=me\n");
    assert_eq!(masked_text, "virtual=192.0.2.1:80\n\tpasswd = ********\n#\tsecret=*\n\tlogin=me\n");
    // Passwords are masked with any separator, and in unrelated text that was pasted into the file.
    for line in ["passwd: geheim", "Password=geheim", "passwd geheim", "Dec 18 15:00 alpha x: password=geheim"] {
        let diagnostics = ldirectord::parse(line, &FakeEnvironment).diagnostics;
        let output = diagnostics.iter().map(|diagnostic| format!("{diagnostic:?}")).collect::<String>()
            + &ldirectord::mask_passwords(line);
        assert!(!output.contains("geheim") && !diagnostics.is_empty(), "{output}");
    }
}

proptest! {
    /// The parser handles any text, and the span of every diagnostic lies within the text.
    #[test]
    fn arbitrary_text_causes_no_panic_or_invalid_span(lines in prop::collection::vec(
        ("(virtual|real|fallback|service|checktype|persistent|netmask|request|schedflags|x|)",
         "[ \t]?=?[ ]?", "[-0-9a-z.:\\[\\]>\"#, é]{0,24}"), 0..12)
    ) {
        let text: String = lines.iter().map(|(name, separator, value)| format!("{name}{separator}{value}\n")).collect();
        for diagnostic in parse(&text).diagnostics {
            prop_assert!(text.get(diagnostic.range()).is_some(), "{diagnostic:?}");
        }
    }
}

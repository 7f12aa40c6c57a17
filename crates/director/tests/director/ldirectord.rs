//! What ldirectord.cf files say, as people write them, and what is said of those that cannot be meant.

use crate::machine::Machine;
use hearth_config::Level;
use hearth_director::balance::{Method, Question, Service, VirtualServer};
use hearth_director::{Parsed, ldirectord};
use proptest::prelude::*;
use std::fmt::Write;

fn parse(text: &str) -> Parsed {
    ldirectord::parse(text, &Machine)
}

/// The servers of a file that must be good.
fn servers(text: &str) -> Vec<VirtualServer> {
    let parsed = parse(text);
    parsed.balancer.unwrap_or_else(|| panic!("refused: {:#?}", parsed.faults)).servers
}

/// One line for each server, as a person would check it.
fn told(text: &str) -> String {
    let mut out = String::new();
    for server in servers(text) {
        writeln!(out, "{} {}", server.service, server.scheduler).expect("a string");
        for real in &server.servers {
            let pace = real.check.pace;
            let check = format!("{} at {}", real.check.question, real.check.port);
            writeln!(
                out,
                "  {} {} {}: {check}, {:?} x{}",
                real.address, real.method, real.weight, pace.every, pace.fall
            )
            .expect("a string");
        }
        if let Some(last) = server.fallback {
            writeln!(out, "  else {} {}", last.address, last.method).expect("a string");
        }
    }
    out
}

#[test]
fn a_site_is_read_as_ldirectord_reads_it() {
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
    let wanted = "\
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
    assert_eq!(told(text), wanted);
    let all = servers(text);
    assert!(all.iter().all(|server| server.is_quiescent));
    assert_eq!((all[0].persistence, all[0].client_prefix), (Some(600), 24));
}

/// The original refuses or misreads each of these, and each can mean one thing only.
#[test]
fn what_can_only_mean_one_thing_is_taken() {
    let plain = "192.0.2.1:80 wrr\n  192.0.2.2:80 dr 1: answers http / at 80, 1s x2\n";
    for text in [
        "virtual=192.0.2.1:80\n  real=192.0.2.2:80 gate\n",
        "virtual=192.0.2.1:80\n\n    real=192.0.2.2:80 gate",
        "virtual = 192.0.2.1:www \r\n\treal = 192.0.2.2:http Gate # first\r\n\tquiescent=no # x\r\n",
        "virtual=192.0.2.1:80\nreal=192.0.2.2 gate -w 1\nscheduler=WRR\n",
        "VIRTUAL=192.0.2.1:80\n    real=192.0.2.2:80 gate\n    request=/\n    comment=the \"first\n",
        // As a page of the web gives it to who copies it.
        "virtual=192.0.2.1:80\n\u{a0}\u{a0}real=192.0.2.2:80\u{a0}gate\n  request=\u{201c}/\u{201d}\n",
        "virtual=192.000.002.001:80\n  real=192.0.02.2:80 gate\n  request='/'\n",
        "virtual=192.0.2.1:80\n  real=192.0.2.2:80 gate\n  request=\u{fffd}/\u{fffd}\n",
    ] {
        assert_eq!(told(text), plain, "{text}");
    }
}

/// Harm: a real server that passes ldirectord's check was checked with another protocol, path or timeout, and removed.
#[test]
fn a_check_uses_the_protocol_path_and_timeout_of_ldirectord() {
    let check = |service: &str, lines: &str| {
        let text = format!("checktimeout=1\nnegotiatetimeout=9\nvirtual={service}\n real=192.0.2.2 masq\n{lines}");
        servers(&text).remove(0).servers.remove(0).check
    };
    let simple = check("192.0.2.1:99", " service=simpletcp\n protocol=udp");
    assert!(matches!(simple.question, Question::Text { over_tcp: false, .. }), "{simple:?}");
    assert!(matches!(check("7", " service=dns").question, Question::Dns { over_tcp: false, .. }));
    assert!(matches!(check("192.0.2.1:53", " protocol=tcp").question, Question::Dns { over_tcp: true, .. }));
    assert_eq!(check("7", " service=radius").question, Question::Datagram);
    let page = check("192.0.2.1:80", " request=\"probe?url=http://db/\"");
    assert_eq!(page.question.to_string(), "answers http /probe?url=http://db/");
    assert_eq!(page.pace.connect.as_secs(), 9);
    assert_eq!(check("192.0.2.1:80", " checktype=connect").pace.connect.as_secs(), 1);
}

/// The run directory stores services in this form, and a director that cannot read them leaves them in the kernel.
#[test]
fn stored_services_are_read_back() {
    for line in ["192.0.2.1:80", "[2001:db8::1]:53/udp", "mark 7", "mark 7/ipv6"] {
        assert_eq!(line.parse::<Service>().map(|service| service.to_string()), Ok(line.into()));
    }
}

#[test]
fn each_mistake_is_named_with_its_place_and_its_way_out() {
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
        let fault = parsed.faults.iter().find(|fault| fault.code == code);
        let fault = fault.unwrap_or_else(|| panic!("{text}: {:#?}", parsed.faults));
        assert_eq!((fault.level, text[..fault.span.start].matches('\n').count() + 1), (Level::Error, line), "{text}");
        assert!(fault.help.contains(help), "{text}: {}", fault.help);
        assert!(parsed.balancer.is_none(), "{text}");
    }
}

/// What works today goes on working, with a word about what it means.
#[test]
fn what_the_original_takes_is_no_error() {
    for (lines, code) in [
        ("real=192.0.2.2:8080 gate", "port-ignored"),
        ("real=192.0.2.2:80 gate\n real=192.0.2.2:80 gate 3", "real-twice"),
        ("service=http", "no-real"),
        ("real=192.0.2.2:80 gate\n checktype=external\n checkcommand=/usr/local/bin/lok", "no-program"),
        ("real=192.0.2.2:80 gate\n emailalert=\"a@example.org\"", "emailalert"),
    ] {
        let parsed = parse(&format!("virtual=192.0.2.1:80\n {lines}"));
        assert!(parsed.balancer.is_some(), "{lines}");
        let fault = parsed.faults.iter().find(|fault| fault.code == code);
        assert_eq!(fault.map(|fault| fault.level), Some(Level::Warning), "{lines}: {:#?}", parsed.faults);
    }
}

#[test]
fn marks_bounds_and_programs_are_understood() {
    let all = servers(
        "virtual6=1\n real6=[2001:db8::2] gate\n persistent=60\n netmask=64\nvirtual=2\n real=192.0.2.2:22 masq l:80 u:100\n \
         checktype=external\n checkcommand=\"/usr/local/bin/look --short\"\nvirtual=192.0.2.1:git\n real=192.0.2.3:zabbix \
         masq 0\n scheduler=sh\n schedflags=sh-port,sh-fallback\n",
    );
    assert_eq!(all[0].service.to_string(), "mark 1/ipv6");
    assert_eq!((all[0].client_prefix, all[0].servers[0].address.port()), (64, 0));
    let real = &all[1].servers[0];
    assert_eq!((real.method, real.lower, real.upper), (Method::Nat, 80, 100));
    let arguments = ["--short", "2", "0", "192.0.2.2", "22"].map(String::from).to_vec();
    assert_eq!(real.check.question, Question::Command { program: "/usr/local/bin/look".into(), arguments });
    assert_eq!((all[2].service.port(), all[2].servers[0].address.port(), all[2].servers[0].weight), (9418, 10051, 0));
    assert_eq!(all[2].scheduler_flags, 0x18);
}

/// Harm: a file that works with the original was refused for a word that it never looked at.
#[test]
fn the_first_word_of_a_value_counts() {
    let start = "virtual=192.0.2.1:80 # tcp\n real=192.0.2.2:80 gate\n ";
    let plain = servers(&format!("{start}persistent=600\n failurecount=3\n checktype=connect\n checkport=81"));
    for lines in [
        "persistent=600s\n failurecount=3 times\n checktype=connect only\n checkport=81/tcp",
        "persistent=10 min\n checkcount=3;\n scheduler=wrr, or rr\n service=http,https\n checktype=connect\n checkport=81",
        "persistent=600 for each\n failurecount=3\n protocol=tcp udp\n checktype=connect\n checkport=81",
    ] {
        let text = format!("{start}{lines}");
        assert_eq!(servers(&text), plain, "{text}");
        assert!(parse(&text).faults.iter().any(|fault| fault.code == "more-words"), "{text}");
    }
}

/// Harm: what is looked at, and with which words, was not what the original looks at.
#[test]
fn checks_go_where_those_of_the_original_go() {
    let all = servers(
        "virtual=192.0.2.1:80\n real=192.0.2.2:8080 gate\nvirtual=192.0.2.1:9312\n real=192.0.2.2 gate\n\
         virtual=3\n real=192.0.2.2:8080 masq\n service=http\n\
         virtual6=[2001:db8::1]:80\n real6=[2001:db8::2]:80 gate\n checktype=external\n checkcommand=/opt/our checks/look\n\
         virtual=192.0.2.1:81\n real=192.0.2.2:81 masq\n checktype=external-perl\n checkcommand=\"/etc/ha.d/look.pl\"\n",
    );
    let told = |at: usize| {
        let real = &all[at].servers[0];
        format!("{} gets packets, port {} {}", real.address, real.check.port, real.check.question)
    };
    assert_eq!(told(0), "192.0.2.2:80 gets packets, port 8080 answers http /");
    assert_eq!(told(1), "192.0.2.2:9312 gets packets, port 9312 accepts a connection");
    assert_eq!(told(2), "192.0.2.2:8080 gets packets, port 8080 answers http /");
    let command = |program: &str, words: &[&str]| Question::Command {
        program: program.into(),
        arguments: words.iter().map(ToString::to_string).collect(),
    };
    let ends = ["[2001:db8::1]", "80", "[2001:db8::2]", "80"];
    assert_eq!(all[3].servers[0].check.question, command("/opt/our checks/look", &ends));
    let words = ["/etc/ha.d/look.pl", "192.0.2.1", "81", "192.0.2.2", "81"];
    assert_eq!(all[4].servers[0].check.question, command("/usr/bin/perl", &words));
}

#[test]
fn passwords_are_shown_as_stars() {
    let shown = ldirectord::masked("virtual=192.0.2.1:80\n\tpasswd = \"geheim\"\n#\tsecret=x\n\tlogin=me\n");
    assert_eq!(shown, "virtual=192.0.2.1:80\n\tpasswd = ********\n#\tsecret=*\n\tlogin=me\n");
    // However it is written, and whatever else was written into the file.
    for line in ["passwd: geheim", "Password=geheim", "passwd geheim", "Dec 18 15:00 alpha x: password=geheim"] {
        let told = ldirectord::parse(line, &Machine).faults;
        let said = told.iter().map(|fault| format!("{fault:?}")).collect::<String>() + &ldirectord::masked(line);
        assert!(!said.contains("geheim") && !told.is_empty(), "{said}");
    }
}

proptest! {
    /// Any text is answered, and every complaint lies in it.
    #[test]
    fn no_text_ends_the_reader(lines in prop::collection::vec(
        ("(virtual|real|fallback|service|checktype|persistent|netmask|request|schedflags|x|)",
         "[ \t]?=?[ ]?", "[-0-9a-z.:\\[\\]>\"#, é]{0,24}"), 0..12)
    ) {
        let text: String = lines.iter().map(|(name, mark, value)| format!("{name}{mark}{value}\n")).collect();
        for fault in parse(&text).faults {
            prop_assert!(text.get(fault.span.clone()).is_some(), "{fault:?}");
        }
    }
}

//! The cases of crates/system/runtime/tests/configurations: files in `good` must be accepted and files in `bad` refused, with the expected output.
//!
//! A case is one text file with sections. `=== NAME` starts the content of a configuration file, or of `environment`,
//! which describes the node. A section that a case lacks comes from `defaults.txt`. `=== NAME missing` removes the file,
//! and after `=== NAME escaped`, `\xNN` stands for a byte. The last section, `=== expected`, is the output.
//! `UPDATE_GOLDEN=1` rewrites that section; read the difference before you commit it.

use crate::samples;
use hearth_config::{Config, Environment, InterfaceFacts, Level, ParseResult, Sources};
use hearth_runtime::files;
use hearth_types::{AgentClass, LinkId};
use hearth_wire::{AuthMethod, KeyRing, Message, framed_length, serial_transmission_time};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The node that the section `environment` describes, with one fact per line: `host NAME`, `interface NAME
/// ADDRESS/LENGTH...`, `name NAME ADDRESS...`, `script NAME CLASS`, `device PATH`, `fence TYPE PARAMETER...`, `program PATH`,
/// `no-program PATH REASON...`, `file PATH LINE...`, `mode OCTAL`, `nodeinfo NAME`. A `+` joins two words of a file.
#[derive(Debug, Default)]
pub(crate) struct FakeEnvironment {
    host: String,
    interfaces: BTreeMap<String, InterfaceFacts>,
    names: BTreeMap<String, Vec<IpAddr>>,
    scripts: BTreeMap<String, AgentClass>,
    devices: Vec<String>,
    fences: BTreeMap<String, Vec<String>>,
    programs: BTreeMap<String, Option<String>>,
    files: BTreeMap<String, String>,
    mode: u32,
    nodeinfo: Option<String>,
}

impl FakeEnvironment {
    pub(crate) fn parse(text: &str) -> FakeEnvironment {
        let mut environment = FakeEnvironment { mode: 0o600, ..FakeEnvironment::default() };
        for line in text.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                ["host", name] => environment.host = (*name).into(),
                ["interface", name, nets @ ..] => environment.add_interface(name, nets),
                ["name", name, addresses @ ..] => {
                    let addresses = addresses.iter().map(|text| text.parse().unwrap()).collect();
                    environment.names.insert((*name).into(), addresses);
                }
                ["script", name, class] => {
                    let class = if *class == "lsb" { AgentClass::Lsb } else { AgentClass::Heartbeat };
                    environment.scripts.insert((*name).into(), class);
                }
                ["program", path] => drop(environment.programs.insert((*path).into(), None)),
                ["no-program", path, reason @ ..] => {
                    drop(environment.programs.insert((*path).into(), Some(reason.join(" "))))
                }
                ["fence", kind, names @ ..] => {
                    environment.fences.insert((*kind).into(), names.iter().map(|name| (*name).into()).collect());
                }
                ["file", path, lines @ ..] => {
                    environment.files.insert((*path).into(), lines.join("\n").replace("\n+\n", " "));
                }
                ["device", path] => environment.devices.push((*path).into()),
                ["mode", octal] => environment.mode = u32::from_str_radix(octal, 8).unwrap(),
                ["nodeinfo", name] => environment.nodeinfo = Some((*name).into()),
                [] => {}
                other => panic!("environment: {other:?}"),
            }
        }
        environment
    }

    fn add_interface(&mut self, name: &str, nets: &[&str]) {
        let addresses: Vec<(IpAddr, u8)> = nets
            .iter()
            .map(|net| net.split_once('/').unwrap())
            .map(|(ip, length)| (ip.parse().unwrap(), length.parse().unwrap()))
            .collect();
        let has_broadcast = addresses.iter().any(|(ip, _)| ip.is_ipv4());
        self.interfaces.insert(name.into(), InterfaceFacts { addresses, has_broadcast, is_up: true });
    }
}

impl Environment for FakeEnvironment {
    fn host_name(&self) -> String {
        self.host.clone()
    }

    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        self.interfaces.get(name).cloned()
    }

    fn interfaces(&self) -> Vec<String> {
        self.interfaces.keys().cloned().collect()
    }

    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        if let Ok(ip) = host.parse() {
            return Ok(vec![ip]);
        }
        self.names.get(host).cloned().ok_or_else(|| "Name or service not known".into())
    }

    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        self.scripts.get(name).map(|class| (*class, name.into()))
    }

    fn scripts(&self) -> Vec<String> {
        self.scripts.keys().cloned().collect()
    }

    fn is_character_device(&self, path: &str) -> bool {
        self.devices.iter().any(|device| device == path)
    }

    fn fence_program(&self, kind: &str) -> Option<String> {
        self.fences.contains_key(kind).then(|| format!("/usr/sbin/{kind}"))
    }

    fn fence_parameter_names(&self, program: &str) -> Result<Vec<String>, String> {
        let names = self.fences.get(program.trim_start_matches("/usr/sbin/")).filter(|names| !names.is_empty());
        names.cloned().ok_or_else(|| "getconfignames printed no name".into())
    }

    fn program_error(&self, path: &str) -> Option<String> {
        self.programs.get(path).cloned().unwrap_or_else(|| Some("does not exist".into()))
    }

    fn read_file(&self, path: &str) -> Result<String, String> {
        self.files.get(path).cloned().ok_or_else(|| "No such file or directory (os error 2)".into())
    }

    fn is_local_address(&self, address: IpAddr) -> bool {
        address.is_loopback()
            || self.interfaces.values().any(|facts| facts.addresses.iter().any(|(ip, _)| *ip == address))
    }
}

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

const EXPECTED_HEADER: &str = "=== expected\n";

struct GoldenCase {
    path: PathBuf,
    input: String,
    expected: String,
}

fn load_cases(kind: &str) -> Vec<GoldenCase> {
    let directory = repository_root().join("crates/system/runtime/tests/configurations").join(kind);
    let mut paths: Vec<PathBuf> = std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() > 10, "{} is almost empty", directory.display());
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).unwrap();
        let (input, expected) = text.split_once(EXPECTED_HEADER).unwrap_or((&text, ""));
        GoldenCase { path, input: input.into(), expected: expected.into() }
    };
    paths.into_iter().map(read).collect()
}

/// Writes each section to a file in `directory`, replacing an earlier section of the same name.
fn write_sections(directory: &Path, text: &str) {
    let text = format!("\n{text}").replace("\n=== ", "\n\0");
    for section in text.split('\0').skip(1) {
        let (header, content) = section.split_once('\n').unwrap();
        match header.split_once(' ') {
            None => std::fs::write(directory.join(header), content),
            Some((name, "escaped")) => std::fs::write(directory.join(name), unescape(content)),
            Some((name, "missing")) => std::fs::remove_file(directory.join(name)),
            Some(_) => panic!("unknown section header `{header}`"),
        }
        .unwrap();
    }
}

fn unescape(text: &str) -> Vec<u8> {
    let mut parts = text.split("\\x");
    let mut bytes = Vec::from(parts.next().unwrap());
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(part[2..].bytes());
    }
    bytes
}

/// Returns the output for a case, and the parser's result.
fn parse_case(case: &GoldenCase) -> (String, ParseResult) {
    let directory = tempfile::tempdir().unwrap();
    write_sections(
        directory.path(),
        &std::fs::read_to_string(repository_root().join("crates/system/runtime/tests/configurations/defaults.txt"))
            .unwrap(),
    );
    write_sections(directory.path(), &case.input);

    let environment = FakeEnvironment::parse(&std::fs::read_to_string(directory.path().join("environment")).unwrap());
    let read = files::read_sources(directory.path()).unwrap();
    let mode = read.authkeys.as_ref().map(|_| environment.mode);
    // The temporary directory and the umask differ between machines.
    let sources =
        Sources { directory: "/etc/ha.d".into(), authkeys_mode: mode, nodeinfo: environment.nodeinfo.clone(), ..read };

    let parsed = hearth_config::parse(&sources, &environment);
    let mut text = files::render_diagnostics(&sources, &parsed.diagnostics, false);
    if let Some(config) = &parsed.config {
        if !text.is_empty() {
            text.push('\n');
        }
        describe_config(&mut text, config);
    }
    (text, parsed)
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap()
}

/// Appends the parsed configuration to `text`, with one fact per line, including defaults.
fn describe_config(text: &mut String, config: &Config) {
    let cluster = &config.cluster;
    let names: Vec<&str> = cluster.nodes.iter().map(|node| node.as_str()).collect();
    writeln!(text, "cluster {}: nodes {}; this is {}", cluster.name, names.join(" "), cluster.local).unwrap();
    cluster.heartbeat_paths.iter().for_each(|path| writeln!(text, "medium {}", json(path)).unwrap());
    cluster
        .ping_targets
        .iter()
        .for_each(|target| writeln!(text, "ping {} {:?}", target.name, target.addresses).unwrap());

    let timing = &cluster.timing;
    let (keepalive, deadtime) = (timing.keepalive, timing.deadtime);
    let (warntime, initdead) = (timing.warntime, timing.initdead);
    writeln!(text, "keepalive {keepalive:?}, warntime {warntime:?}, deadtime {deadtime:?}, initdead {initdead:?}")
        .unwrap();
    if let Some(timeout) = timing.failure_timeout {
        writeln!(text, "failure_timeout {timeout:?}").unwrap();
    }
    writeln!(text, "deadping {:?}, carrier_grace {:?}", timing.deadping, timing.carrier_grace).unwrap();

    writeln!(text, "permits {}, gate {}", json(&cluster.permits), cluster.gate).unwrap();
    if let Some(path) = &cluster.tiebreaker_disk {
        writeln!(text, "tiebreaker disk {path}").unwrap();
    }

    for device in &cluster.fencing.devices {
        let user = device.user.as_ref().map_or("*", |user| user.as_str());
        let names: Vec<&str> = device.params.iter().map(|(name, _)| name.as_str()).collect();
        let after = if device.stays_off { "stays off" } else { "is started again" };
        let (name, targets, names) = (&device.name, json(&device.targets), names.join(" "));
        writeln!(text, "fence {name} by {user}: {targets}, {after}, told {names}").unwrap();
    }
    if cluster.fencing.is_configured() {
        writeln!(text, "fence timeout {:?}", cluster.fencing.timeout).unwrap();
        for (user, target) in
            cluster.nodes.iter().flat_map(|user| cluster.nodes.iter().map(move |target| (user, target)))
        {
            let order = cluster.fencing.levels(user, target);
            let name = |index: &usize| cluster.fencing.devices[*index].name.as_str();
            let level = |level: &Vec<usize>| level.iter().map(name).collect::<Vec<_>>().join("+");
            let names: Vec<String> = order.iter().map(level).collect();
            if user != target {
                writeln!(text, "{target} is fenced by {user}: {}", names.join(", ")).unwrap();
            }
        }
    }

    for (program, recipient) in cluster.alerts.receivers() {
        writeln!(text, "alert {program} to {}", recipient.unwrap_or("nobody by name")).unwrap();
    }
    if cluster.alerts != hearth_config::Alerts::default() {
        writeln!(text, "alert timeout {:?}", cluster.alerts.timeout).unwrap();
    }

    writeln!(text, "realtime {}, rtprio {}", cluster.realtime, cluster.rtprio).unwrap();
    if let Some(watchdog) = &cluster.watchdog {
        writeln!(text, "watchdog {} {:?}", watchdog.device, watchdog.timeout).unwrap();
    }
    if let Some(budget) = hearth_config::self_fence_budget(config) {
        writeln!(text, "self_fence {budget:?}").unwrap();
    }
    writeln!(text, "logging {}", json(&cluster.logging)).unwrap();
    cluster.env.iter().for_each(|(name, value)| writeln!(text, "env {name}={value}").unwrap());

    writeln!(text, "auto_failback {}", json(&config.resources.auto_failback)).unwrap();
    for witness in &config.resources.witnesses {
        writeln!(text, "witness {witness}").unwrap();
    }
    for group in &config.resources.groups {
        let names: Vec<&str> = group.preferred_nodes.iter().map(|node| node.as_str()).collect();
        writeln!(text, "group {} on {}", group.id, names.join(" ")).unwrap();
        for resource in &group.resources {
            let (class, agent, args) = (resource.class, &resource.agent, &resource.args);
            writeln!(text, "  {}: {class} {agent} {args:?}", resource.id).unwrap();
            writeln!(
                text,
                "    owns {:?}, monitor {:?}, wire_check {}",
                resource.exclusive_objects, resource.monitor, resource.probe_before_add
            )
            .unwrap();
            let times = &resource.timeouts;
            writeln!(text, "    start {:?}, stop {:?}, monitor {:?}", times.start, times.stop, times.monitor).unwrap();
        }
    }

    let methods: Vec<String> =
        config.keys.keys.iter().map(|(number, key)| format!("{number} {:?}", key.method)).collect();
    writeln!(text, "keys {}; signs with {}", methods.join(", "), config.keys.signing).unwrap();
}

fn compare_with_golden(case: &GoldenCase, text: &str, failures: &mut Vec<String>) {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&case.path, format!("{}{EXPECTED_HEADER}{text}", case.input)).unwrap();
    } else if case.expected != text {
        failures.push(format!("== {}\n-- expected\n{}\n-- is\n{text}", case.path.display(), case.expected));
    }
}

#[test]
fn bad_cases_are_refused_with_the_expected_output() {
    let mut failures = Vec::new();
    for case in load_cases("bad") {
        let (text, parsed) = parse_case(&case);
        assert!(parsed.config.is_none(), "{} is accepted:\n{text}", case.path.display());
        for diagnostic in parsed.diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error) {
            if diagnostic.help.is_none() {
                failures.push(format!("{}: `{}` names no remedy", case.path.display(), diagnostic.code));
            }
        }
        compare_with_golden(&case, &text, &mut failures);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn good_cases_are_parsed_to_the_expected_output() {
    let mut failures = Vec::new();
    for case in load_cases("good") {
        let (text, parsed) = parse_case(&case);
        assert!(parsed.config.is_some(), "{} is refused:\n{text}", case.path.display());
        compare_with_golden(&case, &text, &mut failures);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Every key in these cases contains the word `geheim`. Diagnostics go to terminals and logs, so they must not contain
/// it.
#[test]
fn no_key_is_ever_shown() {
    for case in load_cases("bad").into_iter().chain(load_cases("good")) {
        let (text, _) = parse_case(&case);
        assert!(!text.contains("geheim"), "{}:\n{text}", case.path.display());
    }
}

/// Harm: a shared recording contains the passwords of scripts and fence devices.
#[test]
fn a_serialised_configuration_contains_no_secret() {
    let environment = FakeEnvironment::parse("host alpha\ninterface eth0 192.0.2.1/24\nfence fence_x\n");
    let device = "stonith_host * fence_x password=geheim pcmk_host_list=alpha,beta";
    let sources = Sources {
        ha_cf: Some(format!("node alpha beta\nbcast eth0\nenv DB_PASSWORD=geheim\n{device}\n")),
        haresources: Some(String::new()),
        authkeys: Some("auth 1\n1 sha256 geheim-and-long-enough\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };

    let config = hearth_config::parse(&sources, &environment).config.unwrap();
    let written = json(&config);
    assert!(written.contains("DB_PASSWORD") && !written.contains("geheim"), "{written}");
    let read: Config = serde_json::from_str(&written).unwrap();
    assert_eq!(read.cluster.env["DB_PASSWORD"], "");
}

/// The samples in `etc` are valid as shipped, on a node that matches them.
#[test]
fn the_shipped_samples_are_valid() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["ha.cf", "haresources", "authkeys"] {
        std::fs::copy(repository_root().join("etc").join(name), directory.path().join(name)).unwrap();
    }

    let keys = directory.path().join("authkeys");
    std::fs::set_permissions(&keys, PermissionsExt::from_mode(0o640)).unwrap();
    let environment = FakeEnvironment::parse("host alpha\ninterface eth0 192.0.2.1/24\n");
    let group_readable = hearth_config::parse(&files::read_sources(directory.path()).unwrap(), &environment);
    assert!(
        group_readable.config.is_none() && group_readable.diagnostics[0].code == "keys-readable",
        "{:?}",
        group_readable.diagnostics
    );

    std::fs::set_permissions(&keys, PermissionsExt::from_mode(0o600)).unwrap();
    let sources = files::read_sources(directory.path()).unwrap();
    let parsed = hearth_config::parse(&sources, &environment);
    let codes: Vec<&str> = parsed.diagnostics.iter().map(|diagnostic| diagnostic.code).collect();
    assert_eq!(codes, ["published-key"], "{}", files::render_diagnostics(&sources, &parsed.diagnostics, false));
    assert!(parsed.config.is_none());
}

/// R-WIRE-8: the heartbeat size that the checks assume is within a fifth of the real size of a two-node heartbeat on a
/// serial line.
#[test]
fn the_estimated_serial_heartbeat_size_matches_a_real_one() {
    let ring = KeyRing::new("linux-ha", 1, [(1, AuthMethod::Sha256, b"key".to_vec())]).unwrap();
    let mut packet = Vec::new();
    // Use the oldest protocol version, whose heartbeat is the longest.
    let heartbeat = Message::Heartbeat(samples::sample_heartbeat().into());
    ring.seal(hearth_wire::OLDEST_VERSION, LinkId(0), &heartbeat, &mut packet).unwrap();

    let (real, estimated) = (framed_length(packet.len()), hearth_config::SERIAL_HEARTBEAT_BYTES as usize);
    assert!(real.abs_diff(estimated) * 5 <= real, "{real} bytes on the line, {estimated} estimated");
    let (duration, shown) = (serial_transmission_time(estimated, 19200), hearth_config::serial_heartbeat_time(19200));
    assert!(duration <= shown && shown - duration < Duration::from_millis(1), "{duration:?} {shown:?}");
}

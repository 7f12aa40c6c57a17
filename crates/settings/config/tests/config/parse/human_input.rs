//! Tests files as operators write them: mixed case, quotes, foreign punctuation, typos, and entirely wrong files.
//!
//! Such a file must either mean the same as a clean one, or get one diagnostic that names the cause. No diagnostic may
//! contain a secret.

use super::{BASE_HA_CF, KEYS, parse_files, parse_with_crm};
use hearth_config::{Diagnostic, FileKind, Level, ParseResult, advisory_warnings, display_parameter, mask_secrets};

fn diagnostic_codes(parsed: &ParseResult) -> Vec<&'static str> {
    parsed.diagnostics.iter().map(|diagnostic| diagnostic.code).collect()
}

fn node_names(parsed: &ParseResult) -> Option<Vec<String>> {
    parsed.config.as_ref().map(|config| config.cluster.nodes.iter().map(ToString::to_string).collect())
}

/// Harm: the cluster gets a third node called `=`, and no failover ever happens.
#[test]
fn punctuation_never_becomes_a_node_name() {
    for (line, code) in [
        ("node = alpha beta", "equals-sign"),
        ("node=alpha beta", "equals-sign"),
        ("node: alpha beta", "equals-sign"),
        ("node alpha \"beta\"", "bad-name"),
        ("node alpha “beta”", "bad-name"),
        ("node alpha beta;", "bad-name"),
        ("node alpha; beta", "bad-name"),
        ("node [alpha beta]", "bad-name"),
        ("node alpha & beta", "bad-name"),
        ("node alpha ｂｅｔａ", "lookalike"),
        ("ｎｏｄｅ alpha beta", "lookalike"),
        ("node alpha be–ta", "lookalike"),
        ("node alpha beta\u{200b}", "invisible-character"),
        ("node alpha be\u{ad}ta", "invisible-character"),
        ("nodealpha beta", "glued-directive"),
    ] {
        let parsed = parse_files(&format!("{line}\nbcast eth0\n"), "", KEYS);
        assert!(parsed.config.is_none(), "{line}: {:?}", node_names(&parsed));
        let errors = parsed.diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error);
        let errors: Vec<&str> = errors.map(|diagnostic| diagnostic.code).collect();
        assert!(errors.contains(&code), "{line}: {:#?}", parsed.diagnostics);
        let has_others = errors.iter().any(|other| *other != code);
        assert!(!has_others || code == "unknown-directive", "{line}: expected only one kind of error: {errors:?}");
    }

    for line in ["node alpha,beta", "node\u{a0}alpha\u{3000}beta", "NODE ALPHA Beta", "node alpha\nNode beta"] {
        let parsed = parse_files(&format!("{line}\nbcast eth0\n"), "", KEYS);
        assert_eq!(node_names(&parsed).unwrap_or_default(), ["alpha", "beta"], "{line}: {:#?}", parsed.diagnostics);
    }
}

#[test]
fn keywords_and_node_names_are_case_insensitive() {
    let lowercase = "node alpha beta\nbcast eth0\nkeepalive 200ms\ndeadtime 2s\nauto_failback on\nlogfacility local0\n\
                 monitor off\ntimeout start 9s\nping 192.0.2.9\ntiebreaker ping\nself_fence reboot 30s\n";
    let groups = "alpha 192.0.2.50/24/eth0\n";
    let config = |text: &str, groups: &str, keys: &str| {
        let parsed = parse_files(text, groups, keys);
        parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
    };
    let uppercase = lowercase.to_uppercase().replace("ETH0", "eth0");
    let baseline = config(lowercase, groups, "auth 1\n1 sha256 of-our-own-making\n");
    assert!(baseline == config(&uppercase, "ALPHA 192.0.2.50/24/eth0\n", "AUTH 1\n1 SHA256 of-our-own-making\n"));

    let crm = "primitive a stonith:fence_x params ip=10.0.0.1 pcmk_host_list=alpha action=off\n\
               primitive b stonith:fence_x params ip=10.0.0.2 pcmk_host_list=beta\nlocation l a -inf: alpha\n\
               property stonith-enabled=true stonith-timeout=20s\nnode alpha attributes standby=off\n";
    let fenced = |crm: &str| {
        let parsed = parse_with_crm(BASE_HA_CF, "", KEYS, Some(crm));
        parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics)).cluster.fencing
    };

    for (from, to) in [
        ("=true", "=True"),
        ("=true", "=YES"),
        ("=off", "=OFF"),
        ("alpha", "ALPHA"),
        ("stonith:", "Stonith:"),
        ("primitive", "Primitive"),
        ("property", "PROPERTY"),
        ("-inf:", "-INFINITY:"),
    ] {
        assert!(fenced(&crm.replace(from, to)) == fenced(crm), "{to}");
    }
    assert_eq!(
        diagnostic_codes(&parse_with_crm(BASE_HA_CF, "", KEYS, Some(&crm.replace("=true", "=maybe")))),
        ["bad-value"]
    );
}

/// Harm: a network bridge that comes up late stops hearthd permanently. Web servers, mail servers and their standbys
/// cannot share one file, and a witness without any scripts cannot use it either.
#[test]
fn missing_local_interface_or_script_does_not_prevent_startup() {
    for (ha_cf, haresources, code, fix) in [
        ("bcast br0", "", "unknown-interface", ""),
        ("", "alpha 192.0.2.9/24/eth7 apache2", "unknown-interface", "eth0"),
        ("", "alpha postfix", "unknown-script", ""),
        ("", "alpha apache", "unknown-script", "apache2"),
    ] {
        let parsed = parse_files(&format!("{BASE_HA_CF}{ha_cf}\n"), haresources, KEYS);
        assert_eq!(diagnostic_codes(&parsed), [code], "{ha_cf}{haresources}");
        assert_eq!(parsed.diagnostics[0].fix.as_deref().unwrap_or_default(), fix, "{ha_cf}{haresources}");
        let config = parsed.config.unwrap_or_else(|| panic!("{ha_cf}{haresources}"));
        assert_eq!(config.resources.groups.len(), usize::from(!haresources.is_empty()));

        let witness =
            parse_files("witness alpha\nnode beta gamma\nbcast eth0\n", &haresources.replace("alpha", "beta"), KEYS);
        assert!(
            witness.config.is_some() && diagnostic_codes(&witness).is_empty(),
            "{haresources}: {:#?}",
            witness.diagnostics
        );
    }
}

/// Harm: an address that is assigned late, or a serial line that is plugged in later, stops hearthd permanently.
#[test]
fn late_address_or_device_does_not_prevent_startup() {
    for (line, code) in [("bcast tun0", "no-broadcast"), ("serial /dev/ttyUSB0", "no-device")] {
        let parsed = parse_files(&format!("{BASE_HA_CF}{line}\n"), "", KEYS);
        assert!(
            parsed.config.is_some() && diagnostic_codes(&parsed).contains(&code),
            "{line}: {:#?}",
            parsed.diagnostics
        );
    }
    for (line, code) in [("bcast ppp0", "no-broadcast"), ("serial ttyS0", "no-device")] {
        let parsed = parse_files(&format!("{BASE_HA_CF}{line}\n"), "", KEYS);
        assert!(
            parsed.config.is_none() && diagnostic_codes(&parsed).contains(&code),
            "{line}: {:#?}",
            parsed.diagnostics
        );
    }
}

/// Harm: a web site fails over to a mail server, where it must not run.
#[test]
fn nobody_excludes_all_unlisted_nodes() {
    let parse_groups = |haresources: &str| parse_files(BASE_HA_CF, haresources, KEYS);
    let preferred = |haresources: &str| {
        let config =
            parse_groups(haresources).config.unwrap_or_else(|| panic!("{:#?}", parse_groups(haresources).diagnostics));
        config.resources.groups[0].preferred_nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(preferred("alpha,nobody apache2"), "alpha nobody");
    assert_eq!(preferred("Nobody,beta,alpha apache2"), "beta alpha nobody");
    assert_eq!(diagnostic_codes(&parse_groups("nobody apache2")), ["nobody-alone"]);
    let node_named_nobody = parse_files("node alpha nobody\nbcast eth0\n", "nobody apache2", KEYS).config.unwrap();
    assert_eq!(node_named_nobody.resources.groups[0].preferred_nodes, [hearth_types::NodeName::new("nobody")]);
}

/// Harm: a fence device receives a password with quotes around it, and rejects it just when fencing is needed.
#[test]
fn quotes_are_stripped_from_fence_device_parameters() {
    let password_and_targets = |line: &str| {
        let parsed = parse_files(&format!("{BASE_HA_CF}{line}\n"), "", KEYS);
        let config = parsed.config.unwrap_or_else(|| panic!("{line}: {:#?}", parsed.diagnostics));
        let device = &config.cluster.fencing.devices[0];
        let nodes: Vec<String> = device.targets.keys().map(ToString::to_string).collect();
        (device.params.iter().find(|(name, _)| name == "password").unwrap().1.clone(), nodes.join(" "))
    };
    let line = |password: &str, list: &str| format!("stonith_host * fence_x password={password} pcmk_host_list={list}");

    for (password, expected) in
        [("geheim", "geheim"), ("\"geheim\"", "geheim"), ("'a # b'", "a # b"), ("it's", "it's"), ("\"a\\\"b\"", "a\"b")]
    {
        assert_eq!(
            password_and_targets(&line(password, "\"alpha beta\"")),
            (expected.to_owned(), "alpha beta".to_owned())
        );
    }
    assert_eq!(password_and_targets("stonith fence_x /pdu"), ("a # b".to_owned(), "beta".to_owned()));

    for invalid in ["\"geheim9", "\"geheim9\"x", "“geheim9”"] {
        assert_eq!(
            diagnostic_codes(&parse_files(&format!("{BASE_HA_CF}{}\n", line(invalid, "beta")), "", KEYS)),
            ["open-quotes"],
            "{invalid}"
        );
    }
    let truncated = parse_files(&format!("{BASE_HA_CF}{}#cd\n", line("geheim", "alpha")), "", KEYS);
    assert!(diagnostic_codes(&truncated).contains(&"hash-in-value"), "{:#?}", truncated.diagnostics);
}

#[test]
fn missing_space_is_parsed_as_in_heartbeat_or_reported() {
    for keys in
        ["auth1\n1 sha1 of-our-own-making\n", "auth 1\n1sha1 of-our-own-making\n", "AUTH1\n 1 SHA1 of-our-own-making"]
    {
        let parsed = parse_files(BASE_HA_CF, "", keys);
        assert_eq!(diagnostic_codes(&parsed), ["weak-method"], "{keys}");
        let keys = parsed.config.unwrap().keys;
        assert_eq!((keys.signing, keys.keys[&1].text.as_slice()), (1, &b"of-our-own-making"[..]));
    }

    for (ha_cf, haresources, code, fix) in [
        ("deadtime10", "", "glued-directive", "deadtime 10"),
        ("BCASTeth0", "", "glued-directive", "bcast eth0"),
        ("logfile/var/log/ha", "", "glued-directive", "logfile /var/log/ha"),
        ("keepalive=2", "", "equals-sign", ""),
        ("", "alpha Filesystem::/dev/sdb1::/srv::etc4", "unknown-fstype", "ext4"),
        ("", "alpha Filesystem::/dev/sdb1::/srv::EXT4", "unknown-fstype", "ext4"),
        ("", "alpha Filesystem::\"/dev/sdb1\"::/srv::ext4", "quoted", "Filesystem::/dev/sdb1::/srv::ext4"),
        ("", "alpha Filesystem:/dev/sdb1:/srv:ext4", "one-colon", "Filesystem::/dev/sdb1::/srv::ext4"),
        ("", "alpha Apache2", "unknown-script", "apache2"),
    ] {
        let parsed = parse_files(&format!("{BASE_HA_CF}{ha_cf}\n"), haresources, KEYS);
        let found = parsed.diagnostics.iter().find(|diagnostic| diagnostic.code == code);
        let found = found.unwrap_or_else(|| panic!("{ha_cf}{haresources}: {:#?}", parsed.diagnostics));
        assert!(parsed.config.is_none(), "{ha_cf}{haresources}");
        assert_eq!(found.fix.as_deref().unwrap_or_default(), fix, "{ha_cf}{haresources}");
    }

    for fstype in ["ext4", "fuse.sshfs", "homemade", "ext4,xfs"] {
        let parsed = parse_files(BASE_HA_CF, &format!("alpha Filesystem::/dev/sdb1::/srv::{fstype}\n"), KEYS);
        assert!(diagnostic_codes(&parsed).is_empty(), "{fstype}: {:#?}", parsed.diagnostics);
    }
}

/// Harm: the resolver reads 010 as 8, and heartbeats go to the wrong host.
#[test]
fn numbers_are_never_silently_misread() {
    for (ha_cf, haresources, code, remedy) in [
        ("ucast eth0 192.0.2.010", "", "bad-address", "192.0.2.10"),
        ("ping 10.1", "", "bad-address", "four numbers"),
        ("ping 192。0。2。9", "", "lookalike", "192.0.2.9"),
        ("deadtime ２", "", "lookalike", "write: 2"),
        ("deadtime 2,5", "", "bad-time", "2.5"),
        ("", "alpha 192.0.2.050/24", "bad-address", "forms"),
        ("", "alpha １９２.0.2.50", "lookalike", "192.0.2.50"),
    ] {
        let parsed = parse_files(&format!("{BASE_HA_CF}{ha_cf}\n"), haresources, KEYS);
        assert_eq!(diagnostic_codes(&parsed), [code], "{ha_cf}{haresources}: {:#?}", parsed.diagnostics);
        let help = parsed.diagnostics[0].help.as_deref().unwrap_or_default();
        assert!(help.contains(remedy), "{help}");
    }

    let timing = |line: &str| parse_files(&format!("{BASE_HA_CF}{line}\n"), "", KEYS).config.unwrap().cluster.timing;
    for line in
        ["deadtime 3.0", "deadtime 03", "deadtime 3000ms", "deadtime 3000 MS", "deadtime 3S", "deadtime\u{3000}3"]
    {
        assert_eq!(timing(line), timing("deadtime 3"), "{line}");
    }
}

/// Harm: a password is visible on a screen, or in a world-readable log.
#[test]
fn no_diagnostic_contains_a_secret_from_an_invalid_line() {
    let secret = "geheim9";
    let device = "stonith_host * fence_x ip=10.0.0.9";
    let ha_cf = [
        format!("{device} password {secret} pcmk_host_list=beta"),
        format!("{device} password = {secret}"),
        format!("{device} pasword={secret} pcmk_delay=3"),
        format!("{device} pw={secret}\u{200b} pcmk_host_list=beta"),
        format!("{device} password=\"{secret} pcmk_host_list=beta"),
        format!("{device} password=ab#{secret}"),
        format!("{device} password=\\\n{secret} pcmk_host_list=beta"),
        format!("{device} \\\n   password={secret}"),
        format!("stonith_hots * fence_x password={secret}"),
        format!("password={secret}"),
        format!("env PASSWORD {secret}"),
        format!("1 sha256 {secret}"),
        "stonith fence_x /cut".to_owned(),
    ];

    let keys = [
        format!("auth 1\n1 {secret}\n"),
        format!("auth 1\n1 {secret} sha1\n"),
        format!("auth 1\n1 sha1{secret}\n"),
        format!("auth 1\n1 shal {secret}\n"),
        format!("auth 1\n1 sha256\n{secret}\n"),
        format!("auth {secret}\n"),
        format!("auth 1\n99 sha256 {secret}\n"),
        format!("auth 1\n1 sha256 {secret}\u{200b}\n"),
        format!("auth 1\n1 sha256 {secret}\n1 sha256 {secret}\n"),
        format!("auth 1\n1 crc {secret}\n"),
        format!("{secret}\n"),
    ];

    let primitive = "primitive p stonith:fence_x params ip=10.0.0.9";
    let crm = [
        format!("{primitive} password {secret}"),
        format!("{primitive} password=\"{secret} pcmk_host_list=beta"),
        format!("{primitive}\n  password={secret} pcmk_host_list=beta"),
        format!("{primitive} password=\"\n{secret}\" pcmk_host_list=beta"),
        format!("primitve p stonith:fence_x params password={secret}"),
        format!("property password={secret}"),
    ];

    let haresources =
        format!("alpha apache::password={secret}\nalpha Filesystem:://srv/x::/srv::cifz::password={secret}\n");

    let mut cases: Vec<(FileKind, String, ParseResult)> = Vec::new();
    let case = |kind, text: &String, parsed| (kind, text.clone(), parsed);
    cases.extend(
        ha_cf.iter().map(|text| case(FileKind::HaCf, text, parse_files(&format!("{BASE_HA_CF}{text}\n"), "", KEYS))),
    );
    cases.extend(keys.iter().map(|text| case(FileKind::Authkeys, text, parse_files(BASE_HA_CF, "", text))));
    cases.extend(crm.iter().map(|text| case(FileKind::Crm, text, parse_with_crm(BASE_HA_CF, "", KEYS, Some(text)))));
    cases.push(case(FileKind::Haresources, &haresources, parse_files(BASE_HA_CF, &haresources, KEYS)));

    for (kind, text, parsed) in cases {
        let output = format!("{:?}", parsed.diagnostics);
        assert!(!parsed.diagnostics.is_empty() && !output.contains(secret), "{text}\n{output}");
        let masked_text = mask_secrets(kind, &text);
        assert!(!masked_text.contains(secret) && masked_text.len() == text.len(), "{text}\n{masked_text}");
    }

    assert_eq!(display_parameter("password", secret), "password=***");
    assert_eq!(display_parameter("ipaddr", "10.0.0.9"), "ipaddr=10.0.0.9");
}

/// Harm: a log that was written into a file takes minutes to check and yields thousands of lines, which hide the cause.
#[test]
fn unrelated_content_yields_one_diagnostic() {
    let log = "Dec 18 15:00:00 alpha heartbeat: info: x y=z\n".repeat(9_000);
    let parsed = [
        parse_files(&format!("{BASE_HA_CF}{log}"), "", KEYS),
        parse_files(&log, "", KEYS),
        parse_files(BASE_HA_CF, &log, KEYS),
        parse_files(BASE_HA_CF, "", &format!("{KEYS}{log}")),
        parse_with_crm(BASE_HA_CF, "", KEYS, Some(&log)),
    ];
    for parsed in parsed {
        assert_eq!(diagnostic_codes(&parsed), ["another-file"], "{:#?}", parsed.diagnostics);
        assert!(parsed.diagnostics[0].title.starts_with("9000 lines"), "{}", parsed.diagnostics[0].title);
    }

    let many: String = (0..50).map(|number| format!("alpha nothing{number}\n")).collect();
    let diagnostics = parse_files(BASE_HA_CF, &many, KEYS).diagnostics;
    assert_eq!(diagnostics.len(), 21, "{diagnostics:#?}");
    assert!(diagnostics[20].title.starts_with("30 more"), "{}", diagnostics[20].title);
}

/// Harm: a node that is also the ping node dies, and the survivor believes that its own network has failed.
#[test]
fn cluster_nodes_are_ignored_as_ping_nodes() {
    let usable_targets = |lines: &str| {
        let parsed =
            parse_files(&format!("node alpha beta\nucast eth0 192.0.2.2\n{lines}\ntiebreaker ping\n"), "", KEYS);
        let targets = &parsed.config.as_ref().unwrap().cluster.ping_targets;
        (targets.iter().map(|target| target.is_usable()).collect::<Vec<_>>(), diagnostic_codes(&parsed))
    };
    assert_eq!(
        usable_targets("ping 192.0.2.1 192.0.2.2 192.0.2.9"),
        (vec![false, false, true], vec!["own-ping", "own-ping"])
    );
    assert_eq!(usable_targets("ping beta"), (vec![false], vec!["own-ping", "no-ping"]));
    assert_eq!(usable_targets("ping_group g 192.0.2.2 192.0.2.9"), (vec![true], vec!["own-ping"]));
    assert_eq!(usable_targets("ping 192.0.2.9"), (vec![true], vec![]));

    // Harm: every node except the owner reaches the virtual IP, so its group keeps moving.
    let lines = "node alpha beta\nucast eth0 192.0.2.2\nping 192.0.2.50 192.0.2.9\n";
    let parsed = parse_files(lines, "alpha 192.0.2.50/24/eth0\n", KEYS);
    let targets = parsed.config.as_ref().unwrap().cluster.ping_targets.iter().map(|target| target.is_usable());
    assert_eq!((targets.collect::<Vec<_>>(), diagnostic_codes(&parsed)), (vec![false, true], vec!["own-ping"]));
}

fn advice_codes(ha_cf: &str, haresources: &str) -> Vec<&'static str> {
    let sources = super::Sources {
        ha_cf: Some(format!("{BASE_HA_CF}{ha_cf}\n")),
        haresources: Some(haresources.into()),
        authkeys: Some(KEYS.into()),
        authkeys_mode: Some(0o600),
        ..Default::default()
    };
    let parsed = super::parse(&sources, &super::FakeEnvironment);
    let config = parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics));
    advisory_warnings(&sources, &config).iter().map(|diagnostic: &Diagnostic| diagnostic.code).collect()
}

/// Checks the warnings about valid but risky configurations, such as a shared disk without fencing (R-PAIR-4).
#[test]
fn surprising_behaviour_gets_a_warning() {
    let disk = "alpha Filesystem::/dev/sdb1::/srv::ext4\n";
    assert!(advice_codes("auto_failback off", disk).is_empty(), "the disk waits for proof");
    let consent = "auto_failback off\nunfenced_takeover yes";
    assert_eq!(advice_codes(consent, disk), ["unfenced-disk"]);
    assert_eq!(advice_codes(consent, "alpha drbddisk::r0\n"), ["unfenced-disk"]);
    assert_eq!(advice_codes(&format!("{consent}\nping 192.0.2.9\ntiebreaker ping"), disk), ["unfenced-disk"]);
    assert_eq!(advice_codes("", "alpha 192.0.2.50\n"), ["default-failback"]);
    assert_eq!(advice_codes("", "# nothing yet\n"), ["no-groups"]);
    let fence = "stonith_host * fence_x pcmk_host_list=alpha,beta";
    assert!(advice_codes(&format!("Auto_Failback on\n{fence}"), disk).is_empty());
    for harmless in [
        "alpha Filesystem::nas:/x::/srv::nfs\n",
        "alpha Filesystem::tmpfs::/srv::tmpfs\n",
        "alpha Filesystem::/data::/srv::none::bind\n",
    ] {
        assert!(advice_codes("auto_failback off", harmless).is_empty(), "{harmless}");
    }
    assert!(advice_codes("auto_failback off\nunfenced_takeover no", disk).is_empty());
}

/// Harm: anyone who has read the manual can control the cluster.
#[test]
fn every_key_in_the_documentation_is_recognised_as_public() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut texts = vec![root.join("README.md"), root.join("etc/authkeys")];
    for directory in ["docs", "docs/how-to", "docs/reference"] {
        texts.extend(std::fs::read_dir(root.join(directory)).unwrap().map(|entry| entry.unwrap().path()));
    }

    let mut found = 0;
    for path in texts.into_iter().filter(|path| path.is_file()) {
        // A key follows its method, in a file or in a command that writes one. A word without `-` is ordinary prose.
        for rest in std::fs::read_to_string(&path).unwrap().split("sha256 ").skip(1) {
            let key = rest.split(|c: char| !(c.is_alphanumeric() || c == '-')).next().unwrap_or("");
            if key.contains('-') {
                found += 1;
                let parsed = parse_files(BASE_HA_CF, "", &format!("auth 1\n1 sha256 {key}\n"));
                assert!(
                    diagnostic_codes(&parsed).contains(&"published-key"),
                    "{key}: see crates/settings/config/src/weak_keys.rs"
                );
            }
        }
    }

    assert!(found >= 2, "only {found} keys were found");
    for key in ["HI!", "Hello!", "hello", "test-ha", "YourSecretPassPhrase", "somerandomstring1", "123456", "password"]
    {
        assert!(
            diagnostic_codes(&parse_files(BASE_HA_CF, "", &format!("auth 1\n1 sha256 {key}\n")))
                .contains(&"published-key"),
            "{key}"
        );
    }

    let private_key = "7a1f0c5d9e3b2a48617c0d5e9f8b3a2c";
    assert!(diagnostic_codes(&parse_files(BASE_HA_CF, "", &format!("auth 1\n1 sha256 {private_key}\n"))).is_empty());
}

/// Harm: `Needs::` counts as a missing script, and the group runs nowhere.
#[test]
fn keywords_may_be_written_in_any_case() {
    let lowercase = "alpha,beta name::shop 10.0.0.50/24/eth0 check::10.0.0.50:80 needs::127.0.0.1:81 prefers::127.0.0.1:82 \
        weight::5 priority::alpha=100::beta=90 probe::61000\neverybody 192.0.2.54/32/lo needs::127.0.0.1:53\n";
    let capitalised = hearth_config::KEYWORDS.iter().fold(lowercase.replace("every", "Every"), |text, keyword| {
        text.replace(&format!("{keyword}::"), &format!("{}::", keyword.to_uppercase()))
    });
    let parse = |keyword: &str, haresources: &str| {
        let parsed = parse_files(&format!("{BASE_HA_CF}fall 4 {keyword}::127.0.0.1:81\n"), haresources, KEYS);
        format!("{:?}", parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.diagnostics)))
    };
    assert_eq!(parse("Needs", &capitalised), parse("needs", lowercase));
}

/// Harm: a message rejects a value that looks correct.
#[test]
fn a_message_names_the_character_that_only_looks_right() {
    for (token, expected) in [
        ("weight::\u{2013}50", "`\u{2013}` is U+2013, which only looks like `-`"),
        ("probe::\u{ff16}1000", "U+FF16, which only looks like `6`"),
        ("name::sh\u{43e}p", "U+043E, which only looks like `o`"),
    ] {
        let line = format!("alpha,beta 10.0.0.50/24/eth0 priority::alpha=100::beta=90 prefers::127.0.0.1:82 {token}\n");
        let diagnostics = parse_files(BASE_HA_CF, &line, KEYS).diagnostics;
        assert!(diagnostics.iter().any(|diagnostic| diagnostic.title.contains(expected)), "{diagnostics:?}");
    }

    let mut message = "`\u{441}\u{435}\u{440}\u{432}\u{435}\u{440}` and `B\u{fc}ro` are unknown".to_owned();
    hearth_config::name_odd_character(&mut message, "");
    assert!(message.ends_with("unknown"), "ordinary words of other languages are left alone: {message}");
}

//! Checks that passwords are masked in every form in which operators write them.

use hearth_config::{FileKind, Secrets, file_contains_secret, mask_secrets, redacted_copy};

/// Harm: anyone who sees the output of a check, on a screen or in a ticket, learns the database password.
#[test]
fn password_is_masked_however_it_is_written() {
    for (text, expected) in [
        ("h1 db::--password=hidden", "h1 db::--password=******"),
        ("h1 db::--password=hid,den web", "h1 db::--password=******* web"),
        ("h1 db::--password::hidden::more", "h1 db::--password::******::more"),
        ("h1 db::pass:hidden", "h1 db::pass:******"),
        ("h1 db::-uroot::-phidden", "h1 db::-uroot::-p******"),
        ("h1 MailTo::ops:hidden@mail.example.org::Subject", "h1 MailTo::ops:******@mail.example.org::Subject"),
        ("h1 sync::https://ops:hidden@192.0.2.1/a", "h1 sync::https://ops:******@192.0.2.1/a"),
        ("h1 ping::https://192.0.2.1/?id=1&api_key=hidden&a=b", "h1 ping::https://192.0.2.1/?id=1&api_key=******&a=b"),
        (
            "h1 Filesystem:://srv/a::/a::cifs::username=u,password=hid,den,vers=3.0",
            "h1 Filesystem:://srv/a::/a::cifs::username=u,password=*******,vers=3.0",
        ),
        ("h1 db --password hidden web", "h1 db --password ****** web"),
        ("h1 db::options=password=hidden", "h1 db::options=password=******"),
        ("h1 db::url=pg://ops:hid/d=n@db/a", "h1 db::url=pg://ops:*******@db/a"),
        ("h1 db Token: hidden", "h1 db Token: ******"),
    ] {
        assert_eq!(mask_secrets(FileKind::Haresources, text), expected);
    }
}

/// Harm: a diagnostic quotes the password in a line from another file, or in two lines that were joined by mistake.
#[test]
fn password_in_the_wrong_line_is_masked_too() {
    for (text, expected) in [
        ("auth sha1 hidden", "auth sha1 ******"),
        ("password hidden", "password ******"),
        ("db_password: hidden", "db_password: ******"),
        (
            "stonith_host a fence_x username=u;password=hidden pcmk_host_list=b",
            "stonith_host a fence_x username=u;password=****** pcmk_host_list=b",
        ),
        ("node token 10", "node token 10"),
    ] {
        assert_eq!(mask_secrets(FileKind::HaCf, text), expected);
    }
    assert_eq!(hearth_config::display_parameter("username", "u;password=hid den"), "username=u;password=*******");
}

#[test]
fn harmless_values_are_not_masked() {
    for harmless in [
        "h1 10.0.0.50/24/eth0:web IPv6addr::2001:db8::1/64",
        "h1 systemd:postgresql@15-main",
        "h1 Filesystem::LABEL=srv::/srv::ext4::noatime,credentials=/etc/srv.secret",
        "h1 MailTo::ops@example.org::Subject",
        "h1 db::/etc/db.conf::-p::5432",
        "h1 db::-u::1::-p5432",
    ] {
        assert_eq!(mask_secrets(FileKind::Haresources, harmless), harmless);
    }
}

/// Harm: the diagnostic reads "***s inside a resource are not supported", and points at stars.
#[test]
fn score_and_rule_of_a_parameter_set_are_not_masked() {
    let text = "primitive a Dummy params 2: rule x=ab params 1: passwd= rule 3:";
    assert_eq!(mask_secrets(FileKind::Crm, text), "primitive a Dummy params 2: rule x=ab params 1: passwd= **** **");
}

/// Harm: a check passes its password as its tool expects it, and the status shows it.
#[test]
fn the_password_options_of_common_tools_are_known() {
    for command in [
        "redis-cli -h db -a hush ping",
        "timeout 2 /usr/bin/valkey-cli -ahush ping",
        "/opt/check_redis.sh -a hush",
        "curl -fsu monitor:hush http://127.0.0.1/",
        "curl --user=monitor:hush http://127.0.0.1/",
        "curl -umonitor:hush -p http://127.0.0.1/",
        "curl -H X-Api-Key:hush http://127.0.0.1/",
        "curl --oauth2-bearer hush http://127.0.0.1/",
        "mysqladmin -phush ping",
        "env MYSQL_PWD=hush mariadb-admin ping",
        "ldapsearch -xw hush -b dc=example",
        "snmpget -v2c -c hush switch sysUpTime.0",
        "ipmitool -U admin -P hush power status",
        "sshpass -p hush ssh -p 22 db true",
        "smbclient -U ops%hush -L files",
        "etcdctl --user root:hush endpoint health",
        "sqlplus -L monitor/hush@db",
        "probe --api-key hush",
    ] {
        let (word, mut secrets) = (format!("needs::{}", command.replace(' ', "::")), Secrets::default());
        assert_eq!(mask_secrets(FileKind::Haresources, &word), word.replace("hush", "****"));
        let line = format!("script \"{command}\"");
        secrets.add_command(&line);
        assert_eq!(secrets.mask(&line), line.replace("hush", "****"));
    }

    let (line, mut secrets) =
        (r#"sh -c "curl -H 'Authorization: Bearer hush' -u 'ops:two words'""#, Secrets::default());
    secrets.add_command(line);
    assert_eq!(secrets.mask(line), line.replace("hush", "****").replace("two words", "*********"));

    let hook = "notify::/bin/post::https://chat.example.org/hooks/T0/8fJq2LmZ04xPw7Rt5YbN";
    assert!(mask_secrets(FileKind::Haresources, hook).ends_with("/hooks/T0/********************"));

    for harmless in [
        "needs::redis-cli::-p::6379::ping",
        "needs::psql::-U::ops::--no-password::-l",
        "needs::docker::exec::-u::33:33::web::true",
        "needs::ping::-a::-c::1::gateway",
        "needs::curl::-H::Host:shop::--key::/etc/a.pem::http://127.0.0.1/health/ready",
    ] {
        assert_eq!(mask_secrets(FileKind::Haresources, harmless), harmless);
    }
}

/// Harm: a password that haresources made part of a name is in the status and the log.
#[test]
fn a_masked_resource_name_can_be_used_in_commands() {
    let mut secrets = Secrets::default();
    for name in ["db::--password=hidden", "dump::-q::--password::hid\"den::/srv", "db::-uroot::-phidden", "x::pw=für\\"]
    {
        secrets.add_name(name);
    }

    for (plain, shown) in [
        (
            "db::--password=hidden failed: db said `--password=hidden`",
            "db::--password=****** failed: db said `--password=******`",
        ),
        ("dump::-q::--password::hid\"den::/srv", "dump::-q::--password::*******::/srv"),
        ("db::-uroot::-phidden", "db::-uroot::-p******"),
        ("a hidden line of web", "a hidden line of web"),
    ] {
        assert_eq!(secrets.mask(plain), shown);
        assert_eq!(secrets.mask(shown), shown);
    }
    for (plain, shown) in [
        (r#"{"args":["-q","--password","hid\"den","/srv"]}"#, r#"{"args":["-q","--password","*******","/srv"]}"#),
        (r#"["x::pw=für\\"]"#, r#"["x::pw=*****"]"#),
    ] {
        assert_eq!(secrets.mask_json(plain), shown);
        assert_eq!(secrets.mask_json(shown), shown);
    }

    assert_eq!(secrets.restore_names(r#"["db::--password=******"]"#), r#"["db::--password=hidden"]"#);
    assert_eq!(secrets.restore_names(r#"["db::--password=***"]"#), r#"["db::--password=***"]"#);
    secrets.add_name("db::--password=second");
    assert_eq!(secrets.restore_names(r#"["db::--password=******"]"#), r#"["db::--password=******"]"#);
}

/// Harm: a weak password makes the status unreadable, or can be deduced from the names that are masked.
#[test]
fn a_password_that_is_also_a_name_is_masked_only_after_its_label() {
    let mut secrets = Secrets::default();
    let haresources = "node-1 db::--password=node-1 app::--password=failed web::--password=walnut-7";
    secrets.add_files([(FileKind::HaCf, "node node-1 node-2"), (FileKind::Haresources, haresources)]);
    assert_eq!(
        secrets.mask(r#"{"health":"failed","text":"db::--password=node-1 is on node-1. walnut-7"}"#),
        r#"{"health":"failed","text":"db::--password=****** is on node-1. ********"}"#
    );
    assert_eq!(secrets.mask_external(b"wrong password failed"), "wrong password ***");
}

#[test]
fn the_rest_of_a_secret_is_masked_in_truncated_output() {
    let mut secrets = Secrets::default();
    secrets.add_name("db::--password=walnut-tree");
    assert!(secrets.mask_external(format!("{} walnut-t", "x".repeat(200)).as_bytes()).ends_with("x ***"));
    assert_eq!(secrets.mask_external(b"a walnut"), "a walnut");
}

#[test]
fn file_contains_secret_detects_only_real_secrets() {
    for (kind, text, expected) in [
        (FileKind::HaCf, "node a b\nbcast eth0\nalert MailTo ops@example.org\n", false),
        (FileKind::HaCf, "alert /bin/post https://chat/hooks/hush\n", true),
        (FileKind::HaCf, "env HCLOUD_TOKEN=hush\n", true),
        (FileKind::Haresources, "a 10.0.0.50 needs::redis-cli::ping\n", false),
        (FileKind::Haresources, "a 10.0.0.50 needs::redis-cli::-a::x::ping\n", true),
        (FileKind::Crm, "primitive web apache params configfile=/etc/web.conf\n", false),
        (FileKind::Crm, "primitive db mysql params test_passwd=\"a \\\"b\"\n", true),
    ] {
        assert_eq!(file_contains_secret(kind, text), expected, "{text}");
    }
}

#[test]
fn a_redacted_copy_has_no_comments_and_no_unknown_lines() {
    for (kind, text, expected) in [
        (
            FileKind::HaCf,
            "node a b # root: hush\n#stonith_host * x hush\nhush\nalert /bin/post https://chat/hooks/hush\n",
            "node a b # ***\n#***\n***\nalert /bin/post https://chat/***\n",
        ),
        (FileKind::Authkeys, "auth 1\n# hush\n1 sha1 hush#hush\n", "auth 1\n# ***\n1 sha1 ***\n"),
        (FileKind::Haresources, "a db::pw=hush # hush\n", "a db::pw=*** # ***\n"),
        (
            FileKind::Crm,
            "rsc_template t Db params password=\"hush \\\nhush\"\nlocation l db rule 1: #uname eq a # hush\n<nvpair hush/>\n",
            "rsc_template t Db params password=***\n***\nlocation l db rule 1: #uname eq a # ***\n*** ***\n",
        ),
    ] {
        assert_eq!(redacted_copy(kind, text), expected);
    }
}

#[test]
fn a_known_secret_is_found_however_a_program_prints_it() {
    let mut secrets = Secrets::default();
    let crm = r#"primitive db Db params password="Grü'n \"&\\ 7x" pin=4711 token=0123456789abcdefghij passive=true"#;
    secrets.add_files([(FileKind::Crm, crm)]);
    let wide: Vec<u8> = r#"Grü'n "&\ 7x"#.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for form in [
        r#"Grü'n "&\ 7x"#.as_bytes(),
        br#"Gr\u00fc'n \"&\\ 7x"#,
        br#"Gr\303\274'\''n "&\ 7x"#,
        b"Gr\xfc'n \"&\\ 7x",
        b"Gr%C3%BC%27n+%22%26%5c%207x",
        "Grü&apos;n &quot;&amp;\\ 7x".as_bytes(),
        b"4772c3bc276e2022265c203778",
        &wide[..wide.len() - 1],
        b"4711",
        b"0123456789abcd",
    ] {
        assert_eq!(secrets.mask_external(&[b"<", form, b">"].concat()), "<***>", "{}", String::from_utf8_lossy(form));
    }
    // Base64 of the token after zero, one and two other bytes.
    for form in ["MDEyMzQ1Njc4OWFiY2RlZmdoaWo=", "OjAxMjM0NTY3ODlhYmNkZWZnaGlq", "dTowMTIzNDU2Nzg5YWJjZGVmZ2hpag=="] {
        assert!(secrets.occur_in(form.as_bytes()), "{form}");
    }

    let harmless = "pid 147110 true OCF_RESKEY_ip=192.0.2.1 keyfile=/etc/a.pem systemd:pg@15 http://h:80/a@b";
    assert_eq!(secrets.mask_external(harmless.as_bytes()), harmless);
}

/// Returns a document with stars in place of all free text, so that only its structure, keywords and numbers remain.
fn structure_of(value: &serde_json::Value) -> serde_json::Value {
    use serde_json::Value;
    match value {
        Value::String(text) if text.contains(' ') || text.contains("::") => Value::Null,
        Value::Array(values) => values.iter().map(structure_of).collect(),
        Value::Object(members) => members.iter().map(|(name, value)| (name.clone(), structure_of(value))).collect(),
        other => other.clone(),
    }
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config { failure_persistence: None, ..Default::default() })]

    /// Harm: a password makes `hearth status` unreadable, or is visible in it.
    #[test]
    fn json_keeps_its_structure_whatever_the_password(
        password in r#"[a-z0-9"\\'{}\[\]ü\n\t-]{1,24}|1234567890123456|may_be_replaced_|failover-in-progress"#
    ) {
        let name = format!("db::--password={password}");
        let mut secrets = Secrets::default();
        secrets.add_name(&name);
        let document = serde_json::json!({
            "may_be_replaced_": [1_234_567_890_123_456_u64, true, null, "failover-in-progress"],
            "id": name,
            "failures": [{ "text": format!("\"{name}\" has failed\\") }, { "text": format!("stop {name}") }],
        });

        for json in [document.to_string(), format!("{document:#}")] {
            let masked: serde_json::Value = serde_json::from_str(&secrets.mask_json(&json)).unwrap();
            proptest::prop_assert_eq!(structure_of(&masked), structure_of(&document));
            proptest::prop_assert_eq!(masked["id"].as_str(), Some(&*secrets.mask(&name)));
        }
    }
}

/// Harm: a password that is an ordinary word stays visible as a member or as a separate argument.
#[test]
fn json_values_are_masked_after_their_labels() {
    let mut secrets = Secrets::default();
    secrets.add_name("db::--password::started");
    secrets.add_command("passwd=stopped");
    let json = r#"{"args":["--password","started"],"passwd":"stopped","states":["started","stopped"]}"#;
    let expected = r#"{"args":["--password","*******"],"passwd":"*******","states":["started","stopped"]}"#;
    assert_eq!(secrets.mask_json(json), expected);
}

/// Harm: a report for a support case has a password that a script gets as a plain argument; or it hides every address and path.
#[test]
fn arguments_that_are_not_known_to_be_harmless_are_masked_in_a_report() {
    let harmless = "a fd00::50/64/eth0 name::shop drbddisk::r0 Filesystem::/dev/drbd0::/srv::ext4 priority::100::50 \
        check::tcp::5432 sync::/srv::10.0.0.9::--delete::-v::user=ops";
    for (kind, text, expected) in [
        (FileKind::Haresources, harmless, harmless),
        (FileKind::Haresources, "a share::/8fKq2Zt9w", "a share::***"),
        (FileKind::HaCf, "script ask /bin/ask --token almond walnut", "script ask /bin/ask --token *** ***"),
        (FileKind::Haresources, "a share::ops::walnut db::db::x", "a share::***::*** db::***::***"),
        (
            FileKind::Haresources,
            "a needs::/bin/ask::1234567 notify::/bin/post::to=d2FsbnV0==",
            "a needs::/bin/ask::*** notify::/bin/post::to=***",
        ),
        (
            FileKind::HaCf,
            "script ask user=ops /bin/ask $STATE \"wal nut\"",
            "script ask user=ops /bin/ask $STATE \"***\"",
        ),
        (
            FileKind::Crm,
            "primitive s ocf:site:share params 1=walnut op start on-fail=stop",
            "primitive s ocf:site:share params 1=*** op start on-fail=stop",
        ),
        (
            FileKind::Crm,
            "primitive d ocf:linbit:drbd params drbd_resource=r0",
            "primitive d ocf:linbit:drbd params drbd_resource=r0",
        ),
    ] {
        let mut secrets = Secrets::default();
        secrets.add_files([(kind, text)]);
        secrets.add_unknown_arguments(Some(kind), text);
        assert_eq!(secrets.mask_external(text.as_bytes()), expected);
        assert_eq!(secrets.occur_in(b"login with walnut failed"), text.contains("walnut"), "{text}");
    }
}

//! Passwords in haresources, in all the ways in which people put them there: none is shown.

use hearth_config::{FileKind, Hidden, Secrets, masked, redacted};

/// Harm: who reads the output of a check over somebody's shoulder, or in a ticket, knows the password of the database.
#[test]
fn a_password_is_starred_however_it_is_written() {
    for (written, open) in [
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
        assert_eq!(masked(FileKind::Haresources, written), open);
    }
}

/// Harm: a line of another file, or one that lost its end, is repeated with what it holds.
#[test]
fn a_password_in_the_wrong_line_is_starred_too() {
    for (written, open) in [
        ("auth sha1 hidden", "auth sha1 ******"),
        ("password hidden", "password ******"),
        ("db_password: hidden", "db_password: ******"),
        (
            "stonith_host a fence_x username=u;password=hidden pcmk_host_list=b",
            "stonith_host a fence_x username=u;password=****** pcmk_host_list=b",
        ),
        ("node token 10", "node token 10"),
    ] {
        assert_eq!(masked(FileKind::HaCf, written), open);
    }
    assert_eq!(hearth_config::shown("username", "u;password=hid den"), "username=u;password=*******");
}

#[test]
fn what_is_no_password_is_shown() {
    for harmless in [
        "h1 10.0.0.50/24/eth0:web IPv6addr::2001:db8::1/64",
        "h1 systemd:postgresql@15-main",
        "h1 Filesystem::LABEL=srv::/srv::ext4::noatime,credentials=/etc/srv.secret",
        "h1 MailTo::ops@example.org::Subject",
        "h1 db::/etc/db.conf::-p::5432",
        "h1 db::-u::1::-p5432",
    ] {
        assert_eq!(masked(FileKind::Haresources, harmless), harmless);
    }
}

/// Harm: a password that haresources made part of a name stands in status, logs and recordings.
#[test]
fn a_name_is_shown_without_its_password_wherever_it_stands() {
    let mut hidden = Hidden::default();
    hidden.learn(["web", "10.0.0.50/24/eth0:web", "db::/etc/db.conf"]);
    assert!(hidden.is_empty());
    hidden.learn(["db::--password=hidden", "dump::-q::--password::hid\"den::/srv", "db::-uroot::-phidden"]);
    for (open, shown) in [
        (
            "db::--password=hidden failed: db said `--password=hidden`",
            "db::--password=****** failed: db said `--password=******`",
        ),
        ("script:db::--password=hidden", "script:db::--password=******"),
        ("dump::-q::--password::hid\"den::/srv", "dump::-q::--password::*******::/srv"),
        (r#"{"args":["-q","--password","hid\"den","/srv"]}"#, r#"{"args":["-q","--password","********","/srv"]}"#),
        ("\u{82}\u{6a}--password\u{67}hid\"den", "\u{82}\u{6a}--password\u{67}*******"),
        ("db::-uroot::-phidden", "db::-uroot::-p******"),
        ("a hidden line of web", "a hidden line of web"),
    ] {
        assert_eq!(hidden.shown(open), shown);
        assert_eq!(hidden.shown(shown), shown);
    }
    let revealed = |request: &str| {
        let mut bytes = request.as_bytes().to_vec();
        hidden.reveal(&mut bytes);
        String::from_utf8(bytes).unwrap()
    };
    assert_eq!(revealed(r#"["db::--password=******"]"#), r#"["db::--password=hidden"]"#);
    assert_eq!(revealed(r#"["db::--password=***"]"#), r#"["db::--password=***"]"#);
    // Which of the two is meant is not known: none.
    hidden.learn(["db::--password=second"]);
    let mut bytes = br#"["db::--password=******"]"#.to_vec();
    hidden.reveal(&mut bytes);
    assert_eq!(bytes, br#"["db::--password=******"]"#);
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
        assert_eq!(redacted(kind, text), expected);
    }
}

#[test]
fn a_known_secret_is_found_however_a_program_prints_it() {
    let mut secrets = Secrets::default();
    let crm = r#"primitive db Db params password="Grü'n \"&\\ 7x" pin=4711 token=0123456789abcdefghij passive=true"#;
    secrets.add_files(&[(FileKind::Crm, crm.into())]);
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
        assert_eq!(secrets.mask(&[b"<", form, b">"].concat()), "<***>", "{}", String::from_utf8_lossy(form));
    }
    // Base64 of the token after zero, one and two other bytes.
    for form in ["MDEyMzQ1Njc4OWFiY2RlZmdoaWo=", "OjAxMjM0NTY3ODlhYmNkZWZnaGlq", "dTowMTIzNDU2Nzg5YWJjZGVmZ2hpag=="] {
        assert!(secrets.occur_in(form.as_bytes()), "{form}");
    }
    let harmless = "pid 147110 true OCF_RESKEY_ip=192.0.2.1 keyfile=/etc/a.pem systemd:pg@15 http://h:80/a@b";
    assert_eq!(secrets.mask(harmless.as_bytes()), harmless);
}

//! The messages that `MailTo` hands to each kind of mail program.

use crate::shipped::remove_mail_program;
use crate::support::*;
use hearth_types::{OpAction, OpOutcome};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

/// A mail program that stores its arguments and its input.
const RECORDER: &str = r#"{ echo "$*"; cat; } >>"$SITE/mails""#;

/// Returns a site whose only mail program has this name and body.
fn site_with(program: &str, body: &str) -> TestSite {
    let mut site = TestSite::new();
    remove_mail_program(&mut site);
    site.write_script(program, body);
    std::fs::copy(site.dir.path().join("resource.d").join(program), site.file("bin").join(program)).unwrap();
    site
}

/// Sends an alert about `resource`, and returns what the mail program has received, or `None` if `MailTo` has failed.
fn send_alert(site: &TestSite, name: &str, recipient: &str, resource: &str, text: &[u8]) -> Option<String> {
    let mut command = Command::new(repository_root().join("resources/heartbeat/MailTo"));
    command.env_clear().envs(site.scripts.base_environment()).env("HEARTH_alert_text", OsStr::from_bytes(text));
    command.env("CRM_alert_kind", "resource").env("HEARTH_alert_name", name).env("CRM_alert_rsc", resource);
    let is_sent = command.env("CRM_alert_recipient", recipient).output().unwrap().status.success();
    is_sent.then(|| std::fs::read_to_string(site.file("mails")).expect("a mail in valid UTF-8"))
}

/// Harm: a server rejects the alert, the text ends early, or a name adds a recipient.
#[test]
fn sendmail_gets_a_valid_mime_message_whatever_the_text() {
    let long_line = "ж".repeat(1000);
    let text = [b"~!reboot\n.\nbad \xff\x07 byte\n", long_line.as_bytes()].concat();
    for program in ["sendmail", "msmtp"] {
        let mail = send_alert(&site_with(program, RECORDER), "takeover", "ops", "café\nBcc: x", &text).unwrap();
        let (head, body) = mail.split_once("\n\n").unwrap();
        assert_eq!(
            head,
            "-i -t\nTo: ops\nSubject: hearth: takeover\n =?UTF-8?B?Y2Fmw6kgQmNjOiB4?=\nMIME-Version: 1.0\n\
             Content-Type: text/plain; charset=UTF-8\nContent-Transfer-Encoding: 8bit"
        );
        assert!(body.starts_with(" ~!reboot\n .\nbad ?? byte\n"), "{body}");
        assert!(body.lines().all(|line| line.len() < 998) && body.replace('\n', "").contains(&long_line), "{body}");
    }
}

/// Harm: s-nail drops every mail whose text does not fit its locale.
#[test]
fn mail_runs_in_a_utf8_locale_and_gets_ascii_if_it_refuses_other_text() {
    let site = site_with("mail", &format!("[ \"$LC_ALL\" = C.UTF-8 ] || exit 1\n{RECORDER}"));
    let mail = send_alert(&site, "takeover", "ops", "=?x?=", "no «spool»".as_bytes()).unwrap();
    assert!(mail.starts_with("-s hearth: takeover =?UTF-8?B?PT94Pz0=?= ops\nno «spool»\n"), "{mail}");

    let only_ascii = r#"text=$(cat); ! echo "$text" | LC_ALL=C grep -q '[^ -~]' && echo "$text" >"$SITE/mails""#;
    let mail = send_alert(&site_with("mail", only_ascii), "takeover", "ops", "web", "no «spool»".as_bytes()).unwrap();
    assert!(mail.starts_with("no ?spool?\n"), "{mail}");
}

#[test]
fn mailutils_is_given_the_mime_headers() {
    let mail = send_alert(&site_with("mail", &format!("# libmailutils\n{RECORDER}")), "takeover", "ops", "web", b"");
    assert!(mail.unwrap().contains("-a Content-Type: text/plain; charset=UTF-8 "));
}

/// Harm: `hearth alert test` passes on a node that cannot send a real alert.
#[test]
fn the_test_alert_is_not_plain_ascii() {
    assert!(!send_alert(&site_with("mail", RECORDER), "test", "ops", "", b"A test.").unwrap().is_ascii());
}

#[test]
fn a_recipient_is_never_a_header_a_file_or_a_command() {
    let site = site_with("sendmail", RECORDER);
    for recipient in ["ops\nBcc: x", "|wall", "ops,/etc/motd", "./inbox", "ops -f"] {
        assert_eq!(send_alert(&site, "takeover", recipient, "web", b""), None, "{recipient}");
    }
    assert!(send_alert(&site, "takeover", "on-call+db@example.org,root", "web", b"").is_some());
}

#[tokio::test]
async fn the_resource_encodes_its_subject() {
    let site = site_with("sendmail", RECORDER);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "MailTo", &["ops", "Café"])).await, OpOutcome::Ok);
    eventually("the mail is sent", || site.read_file("mails").contains("Café Takeover in progress")).await;
    assert!(site.read_file("mails").contains("\nSubject: =?UTF-8?B?Q2Fmw6kg"), "{}", site.read_file("mails"));
}

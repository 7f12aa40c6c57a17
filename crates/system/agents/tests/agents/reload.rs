//! Changed parameters and files that an agent applies without a restart.

use crate::support::*;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use std::fs;

fn site_with_agent(version: &str, actions: &[&str]) -> TestSite {
    let site = TestSite::new();
    site.write_ocf_agent("db", r#"if [ $1 = meta-data ]; then cat "$SITE/meta"; else printf %s $1 >>"$SITE/log"; fi"#);
    let actions: String = actions.iter().map(|name| format!("<action name='{name}'/>")).collect();
    let meta = format!(
        "<resource-agent name='db' version='3.0'><version>{version}</version><parameters>\
         <parameter name='port' unique='1'/><parameter name='user'/><parameter name='level' reloadable='1'/>\
         </parameters><actions>{actions}</actions></resource-agent>"
    );
    fs::write(site.file("meta"), meta).expect("meta-data");
    site
}

fn with_changed_params(mut request: OpRequest, names: &[&str]) -> OpRequest {
    request.options.changed_parameters = names.iter().map(|name| (*name).to_owned()).collect();
    request
}

/// Harm: a hook reports a reload that has not happened, or its reload starts a second copy of the service.
#[tokio::test]
async fn a_service_is_reloaded_only_if_it_is_running_and_has_that_action() {
    let site = TestSite::new();
    let status = r#"status) [ -e "$SITE/up" ] && echo running || echo stopped ;;"#;
    site.write_script("plain", &format!("case $1 in {status} esac"));
    site.write_script(
        "app",
        &format!(r#"case $1 in {status} reload) echo done >>"$SITE/log"; [ ! -e "$SITE/typo" ] ;; esac"#),
    );
    let reload = async |name| {
        let result = hearth_agents::script::reload_service(
            &site.scripts,
            &heartbeat_request(OpAction::Reload, name, &[]).resource,
        )
        .await;
        result.ok()
    };
    assert_eq!((reload("app").await, site.read_file("log")), (None, String::new()));
    fs::write(site.file("up"), "").expect("a file");
    assert_eq!((reload("app").await, reload("plain").await), (Some(true), Some(false)));
    fs::write(site.file("typo"), "").expect("a file");
    assert_eq!((reload("app").await, site.read_file("log")), (None, "done\ndone\n".into()));
}

/// Harm: a change of the log level restarts a database, or a change of its port is never applied.
#[tokio::test]
async fn metadata_decide_between_reload_and_restart() {
    let both = &["reload", "reload-agent"][..];
    for (version, actions, changed, called) in [
        ("1.1", both, &["level"][..], "reload-agent"),
        ("1.1", both, &["level", "user"], ""),
        ("1.1", both, &["undeclared"], ""),
        ("1.1", &["reload"], &["level"], ""),
        ("1.0", both, &["level", "user"], "reload"),
        ("1.0", both, &["user", "port"], ""),
        ("1.0", &["reload-agent"], &["level"], ""),
        ("1.0", &[], &["level"], ""),
    ] {
        let site = site_with_agent(version, actions);
        // The promoted role follows the same decision, and the agent is called once for both.
        for request in [instance_request, promoted_role_request] {
            match site.run(with_changed_params(request(OpAction::Reload), changed)).await {
                OpOutcome::Ok if !called.is_empty() => {}
                OpOutcome::Failed { code: Some(3), .. } if called.is_empty() => {}
                other => panic!("{version} {actions:?} {changed:?}: {other:?}"),
            }
        }
        assert_eq!(site.read_file("log"), called, "{version} {actions:?} {changed:?}");
    }
}

/// Harm: a reload of a resource that is not an OCF agent succeeds without any effect.
#[tokio::test]
async fn scripts_and_units_cannot_reload() {
    let site = TestSite::new();
    site.write_script("plain", "exit 0");
    for agent in ["plain", "systemd:plain"] {
        let outcome = site.run(with_changed_params(heartbeat_request(OpAction::Reload, agent, &[]), &["level"])).await;
        assert!(matches!(outcome, OpOutcome::Failed { code: Some(3), .. }), "{agent}: {outcome:?}");
    }
}

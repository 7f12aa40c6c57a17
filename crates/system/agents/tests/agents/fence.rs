//! Fence agents and plugins: the input that they receive, and which of their responses count as a confirmation. A false
//! confirmation leads to two owners, and a missed one blocks the takeover.

use hearth_agents::fence::{self, DeviceHistory, FenceDeviceConfig, FenceProtocol, query_metadata, unfence};
use hearth_types::FenceTask;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const LONG_TIMEOUT: Duration = Duration::from_secs(20);
/// A timeout that allows one command, and one more status query if the node is still on.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a device whose program is this script. `$SITE` is the script's directory.
fn script_device(
    protocol: FenceProtocol,
    script: &str,
    params: &[(&str, &str)],
    port: Option<&str>,
) -> (TempDir, FenceDeviceConfig) {
    let site = tempfile::tempdir().unwrap();
    let program = site.path().join("fence_test");
    let text = format!("#!/bin/sh\nSITE={}\n{script}\n", site.path().display());
    crate::support::write_program(&program, &text);
    let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let device = FenceDeviceConfig {
        program,
        protocol,
        params,
        port: port.map(str::to_owned),
        is_unlisted: false,
        node_argument: None,
        action_aliases: BTreeMap::new(),
        max_attempts: BTreeMap::new(),
        metadata: None,
        history: Arc::default(),
    };
    (site, device)
}

/// Loads the metadata of a device, as the daemon does before every command.
async fn with_metadata(mut device: FenceDeviceConfig) -> FenceDeviceConfig {
    device.metadata = Some(Arc::new(query_metadata(&device.program, LONG_TIMEOUT).await.unwrap()));
    device
}

/// Returns an agent with these parameters and actions that logs each command. It exits with `$code`, which is 0 unless
/// `script` changes it.
fn logging_agent(
    parameters: &str,
    actions: &str,
    script: &str,
    params: &[(&str, &str)],
) -> (TempDir, FenceDeviceConfig) {
    let metadata = format!(
        "<?xml version='1.0'?><resource-agent name='fence_test'><parameters>{parameters}</parameters><actions>{actions}\
         </actions></resource-agent>"
    );
    let text = format!(
        "while read line; do case $line in action=*) action=${{line#*=}};; port=*|plug=*|uuid=*) machine=$line;; method=*) method=$line;; esac; done
         [ $action = metadata ] && {{ cat <<'END'
{metadata}
END
         exit 0; }}
         echo $action $machine $method >>$SITE/told; code=0; {script}
         exit $code"
    );
    script_device(FenceProtocol::Agent, &text, params, None)
}

const POWER_ACTIONS: &str = "<action name='on' automatic='0'/><action name='off'/><action name='reboot'/><action name='status'/>\
                     <action name='monitor'/>";

fn read_file(site: &TempDir, name: &str) -> String {
    std::fs::read_to_string(site.path().join(name)).unwrap_or_default()
}

/// Runs a fence task, and returns an error as the text that the operator sees.
async fn run(device: &FenceDeviceConfig, task: FenceTask, node: &str, timeout: Duration) -> Result<String, String> {
    fence::run(device, task, node, timeout).await.map_err(|error| format!("{error:#}"))
}

#[tokio::test]
async fn an_agent_reads_its_options_on_standard_input_and_none_as_arguments() {
    let params = [("ip", "10.0.0.9"), ("password", "a b#c")];
    let (site, agent) =
        script_device(FenceProtocol::Agent, "cat >$SITE/told; echo $# >$SITE/words", &params, Some("7"));
    assert_eq!(run(&agent, FenceTask::Reboot, "b", LONG_TIMEOUT).await, Ok("reboot is confirmed".into()));
    assert_eq!(read_file(&site, "told"), "ip=10.0.0.9\npassword=a b#c\nport=7\naction=reboot\n");
    assert_eq!(read_file(&site, "words"), "0\n", "passwords would show in the list of processes");
}

/// A node is powered on again with the action `on` and the same port that was powered off (R-PAIR-1).
#[tokio::test]
async fn agent_receives_the_on_action_with_its_port() {
    let (site, agent) = script_device(FenceProtocol::Agent, "cat >>$SITE/told; exit $(cat $SITE/code)", &[], Some("7"));
    std::fs::write(site.path().join("code"), "0").unwrap();
    assert_eq!(run(&agent, FenceTask::On, "b", LONG_TIMEOUT).await, Ok("on is confirmed".into()));
    assert_eq!(read_file(&site, "told"), "port=7\naction=on\n");
    std::fs::write(site.path().join("code"), "3").unwrap();
    assert_eq!(run(&agent, FenceTask::On, "b", LONG_TIMEOUT).await, Err("on exited with 3".into()));
}

#[tokio::test]
async fn failed_agent_does_not_confirm_fencing() {
    // An agent that fails, is killed or is missing must never confirm fencing (R-PAIR-1).
    let (_site, failing) = script_device(FenceProtocol::Agent, "echo 'Unable to connect' >&2; exit 1", &[], None);
    let message = run(&failing, FenceTask::Reboot, "b", LONG_TIMEOUT).await.unwrap_err();
    assert_eq!(message, "reboot exited with 1; it said: Unable to connect");
    let (_site, killed) = script_device(FenceProtocol::Agent, "kill -9 $$", &[], None);
    assert!(run(&killed, FenceTask::Off, "b", LONG_TIMEOUT).await.is_err());
    let (_site, mut gone) = script_device(FenceProtocol::Agent, "", &[], None);
    gone.program = "/nowhere/fence_test".into();
    assert!(run(&gone, FenceTask::Off, "b", LONG_TIMEOUT).await.unwrap_err().contains("cannot run"));
}

#[tokio::test]
async fn off_is_not_confirmed_while_the_status_is_on() {
    let script = "while read l; do case $l in action=status) exit $(cat $SITE/status) ;; esac; done";
    let (site, agent) = script_device(FenceProtocol::Agent, script, &[], None);
    for (status, is_confirmed) in [("2", true), ("0", false), ("1", true)] {
        std::fs::write(site.path().join("status"), status).unwrap();
        let timeout = if is_confirmed { LONG_TIMEOUT } else { SHORT_TIMEOUT };
        assert_eq!(
            run(&agent, FenceTask::Off, "b", timeout).await.is_ok(),
            is_confirmed,
            "its status exits with {status}"
        );
    }
}

#[tokio::test]
async fn slow_power_off_is_confirmed_by_polling_the_status() {
    // The first status query still finds the node on.
    let script = "[ $action = status ] && code=$([ $(grep -c status $SITE/told) = 1 ] && echo 0 || echo 2)";
    let (site, device) = logging_agent("", POWER_ACTIONS, script, &[]);
    assert_eq!(
        run(&with_metadata(device).await, FenceTask::Off, "b", LONG_TIMEOUT).await,
        Ok("the device reports that the node is off".into())
    );
    assert_eq!(read_file(&site, "told").split_whitespace().collect::<Vec<_>>(), ["off", "status", "status"]);
}

#[tokio::test]
async fn exit_code_0_with_an_error_message_is_not_a_confirmation() {
    // An error in the output overrides exit code 0, because scripts often lose the exit code (R-PAIR-1).
    let script = "[ $action = status ] && code=$(cat $SITE/status) || echo 'ERROR: Unable to connect' >&2";
    let (site, device) = logging_agent("", POWER_ACTIONS, script, &[]);
    let device = with_metadata(device).await;
    std::fs::write(site.path().join("status"), "1").unwrap();
    for task in [FenceTask::Off, FenceTask::Reboot] {
        let message = run(&device, task, "b", LONG_TIMEOUT).await.unwrap_err();
        assert!(message.ends_with("exited with 0, but reported: ERROR: Unable to connect"), "{message}");
    }

    // The node's power status takes precedence over the agent's error message.
    std::fs::write(site.path().join("status"), "2").unwrap();
    assert!(run(&device, FenceTask::Off, "b", LONG_TIMEOUT).await.is_ok());
}

#[tokio::test]
async fn hanging_agent_is_killed_at_the_timeout() {
    let (_site, agent) = script_device(FenceProtocol::Agent, "sleep 1000", &[], None);
    let started_at = Instant::now();
    let message = run(&agent, FenceTask::Reboot, "b", Duration::from_millis(300)).await.unwrap_err();
    assert!(message.contains("did not finish within 300 ms"), "{message}");
    assert!(started_at.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn plugin_receives_its_environment_and_two_arguments() {
    let script = "echo \"$1 $2 $# $hostlist\" >>$SITE/told; [ $1 = gethosts ] && echo a b; exit 0";
    let (site, plugin) = script_device(FenceProtocol::Plugin, script, &[("hostlist", "a,b")], None);
    assert!(run(&plugin, FenceTask::Reboot, "b", LONG_TIMEOUT).await.is_ok());
    assert!(run(&plugin, FenceTask::Off, "b", LONG_TIMEOUT).await.is_ok());
    assert!(run(&plugin, FenceTask::Check, "b", LONG_TIMEOUT).await.is_ok());
    assert_eq!(read_file(&site, "told"), "reset b 2 a,b\noff b 2 a,b\nstatus  1 a,b\ngethosts  1 a,b\n");
    assert!(run(&plugin, FenceTask::On, "b", LONG_TIMEOUT).await.is_ok());
    assert_eq!(read_file(&site, "told").lines().last(), Some("on b 2 a,b"));
    let message = run(&plugin, FenceTask::Check, "c", LONG_TIMEOUT).await.unwrap_err();
    assert!(message.contains("gethosts does not list c"), "{message}");
}

#[tokio::test]
async fn node_name_is_passed_in_the_parameter_that_the_agent_declares() {
    let plug = "<parameter name='plug' required='1' obsoletes='port'/><parameter name='power_timeout'/>\
                <parameter name='port' required='1' deprecated='1'/>";
    let script = "[ -n \"$machine\" ] || { echo 'which one?' >&2; code=1; }";
    let (site, device) = logging_agent(plug, POWER_ACTIONS, script, &[]);
    assert!(run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await.is_err(), "no name is passed without metadata");
    let device = with_metadata(device).await;
    assert_eq!(run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await, Ok("reboot is confirmed".into()));
    assert_eq!(read_file(&site, "told").lines().last(), Some("reboot plug=b"));

    // A configured port takes precedence, and is passed under the agent's name for the parameter.
    let plug = "<parameter name='plug' obsoletes='port'/><parameter name='power_timeout'/>";
    let (site, device) = logging_agent(plug, POWER_ACTIONS, script, &[("port", "7")]);
    run(&with_metadata(device).await, FenceTask::Reboot, "b", LONG_TIMEOUT).await.unwrap();
    assert_eq!(read_file(&site, "told"), "reboot plug=7\n");
}

#[tokio::test]
async fn agent_without_reboot_powers_off_instead() {
    let actions = "<action name='off'/><action name='status'/><action name='monitor'/>";
    let (site, device) = logging_agent("", actions, "[ $action = status ] && code=2", &[]);
    let device = with_metadata(device).await;
    let message = run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await.unwrap();
    assert!(message.contains("b stays off"), "{message}");
    assert_eq!(read_file(&site, "told"), "off\nstatus\n");
    let message = run(&device, FenceTask::Check, "b", LONG_TIMEOUT).await.unwrap();
    assert!(message.contains("the agent does not support reboot, so b would stay off"), "{message}");
}

/// Harm: a booting node is declared off by a device that fails, or that only manages disk keys (R-MEM-8).
#[tokio::test]
async fn only_a_power_switch_reports_a_node_as_off_and_the_query_has_no_effect() {
    let script = "[ $action = status ] && code=$(cat $SITE/status)";
    let keys = "<action name='on' on_target='1' automatic='1'/><action name='off'/><action name='status'/>";
    for (actions, status, is_off) in
        [(POWER_ACTIONS, "2", true), (POWER_ACTIONS, "0", false), (POWER_ACTIONS, "1", false), (keys, "2", false)]
    {
        let (site, device) = logging_agent("", actions, script, &[]);
        std::fs::write(site.path().join("status"), status).unwrap();
        assert_eq!(
            run(&with_metadata(device).await, FenceTask::Status, "b", LONG_TIMEOUT).await.is_ok(),
            is_off,
            "{actions} {status}"
        );
        assert!(read_file(&site, "told").lines().all(|line| line == "status"), "{}", read_file(&site, "told"));
    }
}

#[tokio::test]
async fn power_cycle_does_not_count_as_off() {
    // The node keeps running, although the agent reports a successful power cycle (R-PAIR-1).
    let script = "[ $action = status ] && code=$(cat $SITE/status)";
    let (site, device) = logging_agent("", POWER_ACTIONS, script, &[("method", "cycle")]);
    let device = with_metadata(device).await;
    std::fs::write(site.path().join("status"), "0").unwrap();
    let message = run(&device, FenceTask::Reboot, "b", SHORT_TIMEOUT).await.unwrap_err();
    assert!(message.contains("the device reports that b is on"), "{message}");
    std::fs::write(site.path().join("status"), "2").unwrap();
    let message = run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await.unwrap();
    assert!(message.contains("powered on again"), "{message}");
    assert_eq!(read_file(&site, "told").lines().last(), Some("on method=cycle"));
}

#[tokio::test]
async fn reboot_without_effect_is_not_confirmed() {
    // The agent exits with 0 for every action, so its status keeps reporting that the node is on (R-PAIR-1).
    let (site, device) = logging_agent("", POWER_ACTIONS, "", &[]);
    let message = run(&with_metadata(device).await, FenceTask::Reboot, "b", SHORT_TIMEOUT).await.unwrap_err();
    assert!(message.contains("the device reports that b is on"), "{message}");
    assert!(!read_file(&site, "told").contains("reboot"));

    // The fence-agents library verifies the power status itself.
    let (site, device) = logging_agent("<parameter name='power_timeout'/>", POWER_ACTIONS, "", &[]);
    assert!(run(&with_metadata(device).await, FenceTask::Reboot, "b", LONG_TIMEOUT).await.is_ok());
    assert_eq!(read_file(&site, "told").trim(), "reboot");
}

#[tokio::test]
async fn revoking_an_unregistered_key_is_not_a_confirmation() {
    // An agent that revokes disk keys reports success even if the node had no key to revoke (R-PAIR-1).
    let actions = "<action name='on' on_target='1' automatic='1'/><action name='off'/><action name='status'/>\
                   <action name='monitor'/>";
    let script =
        "[ $action = status ] && code=$([ -e $SITE/key ] && echo 0 || echo 2); [ $action = off ] && rm -f $SITE/key";
    let (site, device) = logging_agent("<parameter name='plug'/>", actions, script, &[]);
    let device = with_metadata(device).await;
    let without_history = || FenceDeviceConfig { history: Arc::default(), ..device.clone() };

    let message = run(&without_history(), FenceTask::Off, "b", LONG_TIMEOUT).await.unwrap_err();
    assert!(message.contains("b has no key registered"), "{message}");
    assert!(
        run(&without_history(), FenceTask::Check, "b", LONG_TIMEOUT).await.is_err(),
        "the check reports the missing key"
    );

    std::fs::write(site.path().join("key"), "").unwrap();
    assert!(run(&without_history(), FenceTask::Check, "b", LONG_TIMEOUT).await.is_ok());
    assert!(run(&device, FenceTask::Off, "b", LONG_TIMEOUT).await.is_ok());
    // A repeated command finds the key gone, but the key existed when the node was last alive.
    assert!(run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await.is_ok());
    assert!(run(&without_history(), FenceTask::Off, "b", LONG_TIMEOUT).await.is_err());
}

#[tokio::test]
async fn node_is_unfenced_on_join_only_if_the_device_requires_it() {
    let actions_with = |attributes: &str| format!("<action name='on' {attributes}/><action name='off'/>");
    for (attributes, usable, expected_calls) in [
        ("on_target='1' automatic='1'", false, "on plug=b\n"),
        ("automatic='1'", true, "on plug=b\n"),
        ("automatic='1'", false, ""),
        ("automatic='0'", true, ""),
    ] {
        let (site, device) = logging_agent("<parameter name='plug'/>", &actions_with(attributes), "", &[]);
        assert_eq!(
            unfence(&with_metadata(device).await, "b", usable, LONG_TIMEOUT).await.unwrap(),
            !expected_calls.is_empty()
        );
        assert_eq!(read_file(&site, "told").replace(" \n", "\n"), expected_calls, "{attributes}");
    }
}

#[tokio::test]
async fn configured_argument_aliases_and_retries_are_applied() {
    let parameters = "<parameter name='plug'/><parameter name='uuid'/>";
    for (argument, expected_calls) in [("uuid", "status uuid=b"), ("none", "status")] {
        let (site, device) = logging_agent(parameters, POWER_ACTIONS, "", &[]);
        let action_aliases = BTreeMap::from([("monitor".to_owned(), "status".to_owned())]);
        let device = FenceDeviceConfig {
            node_argument: Some(argument.to_owned()),
            action_aliases,
            ..with_metadata(device).await
        };
        run(&device, FenceTask::Check, "b", LONG_TIMEOUT).await.unwrap();
        assert_eq!(read_file(&site, "told").lines().next().map(str::trim), Some(expected_calls));
    }

    // A device that is busy with another client is retried within the command's timeout.
    let script = "[ $(wc -l <$SITE/told) = 1 ] && code=1";
    for (attempts, succeeds) in [(1, false), (2, true)] {
        let (_site, device) = logging_agent(parameters, POWER_ACTIONS, script, &[]);
        let device = FenceDeviceConfig {
            max_attempts: BTreeMap::from([("reboot".to_owned(), attempts)]),
            ..with_metadata(device).await
        };
        assert_eq!(run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await.is_ok(), succeeds, "{attempts} tries");
    }
}

#[tokio::test]
async fn device_check_reports_problems_that_would_make_fencing_fail() {
    let (_site, device) = logging_agent("", "<action name='on'/><action name='monitor'/>", "", &[]);
    let message = run(&with_metadata(device).await, FenceTask::Check, "b", LONG_TIMEOUT).await.unwrap_err();
    assert!(message.contains("neither off nor reboot"), "{message}");

    let script = "[ $action = status ] && { echo 'no machine of that name' >&2; code=1; }";
    let (_site, device) = logging_agent("<parameter name='plug'/>", POWER_ACTIONS, script, &[]);
    let message = run(&with_metadata(device).await, FenceTask::Check, "b", LONG_TIMEOUT).await.unwrap_err();
    assert_eq!(message, "status of b exited with 1; it said: no machine of that name");

    let parameters = "<parameter name='ip' required='1' obsoletes='ipaddr'/><parameter name='login' required='1'/>";
    let (_site, device) = logging_agent(parameters, POWER_ACTIONS, "", &[("ipaddr", "10.0.0.9"), ("passwrod", "x")]);
    let message = run(&with_metadata(device).await, FenceTask::Check, "b", LONG_TIMEOUT).await.unwrap();
    assert_eq!(
        message,
        "monitor is confirmed; the agent has no parameter `passwrod`; the agent requires the parameter `login`"
    );
}

#[tokio::test]
async fn script_that_treats_unknown_actions_as_off_is_not_asked_for_metadata() {
    let script = "while read l; do case $l in action=monitor) exit 0;; esac; done; echo off >>$SITE/told";
    let (site, device) = script_device(FenceProtocol::Agent, script, &[], None);
    assert!(
        query_metadata(&device.program, LONG_TIMEOUT)
            .await
            .unwrap_err()
            .to_string()
            .contains("does not appear to support the metadata action")
    );
    assert_eq!(read_file(&site, "told"), "");
}

#[tokio::test]
async fn agent_that_hangs_after_powering_off_is_confirmed_on_retry() {
    let script = "case $action in off | reboot) touch $SITE/off; sleep 1000;; status) code=$([ -e $SITE/off ] && echo 2 || echo 0);; esac";
    for parameters in ["", "<parameter name='power_timeout'/>"] {
        let (_site, device) = logging_agent(parameters, POWER_ACTIONS, script, &[]);
        let device = with_metadata(device).await;
        let message = run(&device, FenceTask::Reboot, "b", SHORT_TIMEOUT).await.unwrap_err();
        assert!(message.contains("did not finish within 2 s"), "{message}");
        let message = run(&device, FenceTask::Reboot, "b", SHORT_TIMEOUT).await.unwrap();
        assert_eq!(message, "the device reports that the node is off, and the node was powered on again");
    }

    // Nothing is confirmed for a node that stays on.
    let (_site, device) = logging_agent("", POWER_ACTIONS, "[ $action = off ] && sleep 1000", &[]);
    let device = with_metadata(device).await;
    for _ in 0..2 {
        assert!(run(&device, FenceTask::Off, "b", SHORT_TIMEOUT).await.is_err());
    }
}

/// The configured port is wrong: it belongs to an unused outlet, which is off (R-PAIR-1).
#[tokio::test]
async fn already_off_from_a_wrong_port_is_not_a_confirmation() {
    let library = "case $action in status) code=2;; off) echo 'Success: Already OFF';; *) echo Success;; esac";
    let (site, device) = logging_agent("<parameter name='power_timeout'/>", POWER_ACTIONS, library, &[]);
    let device = with_metadata(device).await;
    assert!(
        run(&device, FenceTask::Check, "b", LONG_TIMEOUT).await.unwrap().contains("the device reports that b is off")
    );
    assert!(device.history.reported_off.load(Ordering::Relaxed));

    // The node has sent heartbeats since then.
    let device = FenceDeviceConfig {
        history: Arc::new(DeviceHistory { status_unreliable: true.into(), ..DeviceHistory::default() }),
        ..device
    };
    for task in [FenceTask::Off, FenceTask::Reboot] {
        let message = run(&device, task, "b", LONG_TIMEOUT).await.unwrap_err();
        assert!(message.contains("it controls another machine"), "{message}");
    }
    assert!(!read_file(&site, "told").contains("reboot"), "a reboot could hit another host");

    // A device whose status is always wrong is trusted if its action had an effect.
    let (_site, other) = logging_agent("", POWER_ACTIONS, "[ $action = status ] && code=2", &[]);
    let other = FenceDeviceConfig { history: device.history.clone(), ..with_metadata(other).await };
    assert!(run(&other, FenceTask::Off, "b", LONG_TIMEOUT).await.is_ok());
}

#[tokio::test]
async fn megabytes_of_output_do_not_break_fencing() {
    let flood = "yes 'DEBUG: sending one more byte to the device' | head -c 20000000";
    let script = format!("{flood}; {flood} >&2; [ $action = status ] && code=2; [ $action = on ] && code=1");
    let (_site, device) = logging_agent("", POWER_ACTIONS, &script, &[]);
    let device = with_metadata(device).await;
    assert_eq!(
        run(&device, FenceTask::Off, "b", LONG_TIMEOUT).await,
        Ok("the device reports that the node is off".into())
    );
    assert!(run(&device, FenceTask::On, "b", LONG_TIMEOUT).await.unwrap_err().len() < 400);
}

/// Harm: a device without a host list powers off another host, or none, and the running node counts as fenced.
#[tokio::test]
async fn a_device_without_a_host_list_fences_only_the_nodes_that_it_confirms() {
    let (plug, listing) = ("<parameter name='plug'/>", format!("{POWER_ACTIONS}<action name='list'/>"));
    let fixed = format!("{plug}<parameter name='port_as_ip'/>");
    let script =
        "case $action$machine in list*) echo 'b,uuid'; echo 'cc,';; statusplug=b) code=2;; status*) code=1;; esac";
    for (parameters, actions, node, refusal) in [
        (plug, &*listing, "b", None),
        (plug, &listing, "c", Some("list does not list c")),
        (plug, POWER_ACTIONS, "b", None),
        (plug, POWER_ACTIONS, "c", Some("status of c exited with 1")),
        (&fixed, POWER_ACTIONS, "b", Some("always controls the same machine")),
        ("<parameter name='ip'/>", &listing, "b", Some("always controls the same machine")),
    ] {
        let (site, device) = logging_agent(parameters, actions, script, &[]);
        let device = FenceDeviceConfig { is_unlisted: true, ..with_metadata(device).await };
        let result = run(&device, FenceTask::Off, node, LONG_TIMEOUT).await;
        assert_eq!(read_file(&site, "told").contains("off"), refusal.is_none(), "{parameters} {node}: {result:?}");
        assert!(
            refusal.map_or(result.is_ok(), |expected| result.as_ref().is_err_and(|error| error.contains(expected))),
            "{result:?}"
        );
    }
    let (_site, without_metadata) = script_device(FenceProtocol::Agent, "exit 0", &[], None);
    assert!(
        run(&FenceDeviceConfig { is_unlisted: true, ..without_metadata }, FenceTask::Off, "b", LONG_TIMEOUT)
            .await
            .is_err()
    );
}

/// Harm: after a migration from Pacemaker no sbd daemon reads the disk, and every fence succeeds without effect.
#[tokio::test]
async fn sbd_without_its_daemon_does_not_confirm_fencing() {
    let (site, plugin) = script_device(FenceProtocol::Plugin, "", &[], None);
    let program = site.path().join("external/sbd");
    std::fs::create_dir(site.path().join("external")).unwrap();
    crate::support::write_program(&program, "#!/bin/sh\necho b\n");
    let result =
        run(&FenceDeviceConfig { program, is_unlisted: true, ..plugin }, FenceTask::Reboot, "b", LONG_TIMEOUT).await;
    assert!(result.as_ref().is_err_and(|error| error.contains("sbd daemon is not running")), "{result:?}");
}

#[tokio::test]
async fn cluster_glue_library_is_run_by_its_loader() {
    let (site, plugin) = script_device(FenceProtocol::Plugin, "", &[("password", "secret")], None);
    std::fs::create_dir(site.path().join("sbin")).unwrap();
    let loader = format!("#!/bin/sh\necho \"$* $password\" >>{}/told; echo a b\n", site.path().display());
    crate::support::write_program(&site.path().join("sbin/stonith"), &loader);
    let plugin =
        FenceDeviceConfig { program: site.path().join("lib/stonith2/baytech.so"), is_unlisted: true, ..plugin };
    assert_eq!(run(&plugin, FenceTask::Reboot, "b", LONG_TIMEOUT).await, Ok("reset is confirmed".into()));
    assert!(run(&plugin, FenceTask::Reboot, "c", LONG_TIMEOUT).await.is_err());
    let list = "-t baytech -E -l secret\n";
    assert_eq!(read_file(&site, "told"), format!("{list}-t baytech -E -T reset b secret\n{list}"));
}

/// The parameters that the library of fence-agents declares for its inner timeouts.
const TIMEOUT_PARAMETERS: &str = "<parameter name='disable_timeout'/><parameter name='power_timeout'><content default='1'/></parameter>\
    <parameter name='login_timeout'><content default='5'/></parameter>\
    <parameter name='shell_timeout'><content default='3'/></parameter>";

#[tokio::test]
async fn metadata_in_utf16_with_a_byte_order_mark_are_read() {
    let (site, device) = script_device(FenceProtocol::Agent, "cat $SITE/metadata", &[], None);
    let xml = "\u{feff}<resource-agent><actions><action name='off'/></actions></resource-agent>";
    let bytes = Vec::from_iter(xml.encode_utf16().flat_map(u16::to_le_bytes));
    std::fs::write(site.path().join("metadata"), bytes).unwrap();
    assert!(query_metadata(&device.program, LONG_TIMEOUT).await.unwrap().supports_action("off"));
}

/// Harm: a device needs 7 s for a login, its agent gives up after 5 s whatever timeout is configured, and nothing fails over.
#[tokio::test]
async fn an_agent_may_use_the_whole_timeout_unless_the_operator_limits_it() {
    let cases = [
        (TIMEOUT_PARAMETERS, &[][..], "disable_timeout=1"),
        (TIMEOUT_PARAMETERS, &[("disable-timeout", "false")], "disable_timeout=false"),
        (TIMEOUT_PARAMETERS, &[("power_timeout", "9")], "power_timeout=9 login_timeout=20 shell_timeout=20"),
        (TIMEOUT_PARAMETERS, &[("login_timeout", "2")], "login_timeout=2 shell_timeout=20"),
        ("<parameter name='power_timeout'/>", &[], ""),
    ];
    for (parameters, params, expected) in cases {
        let (site, mut device) = script_device(FenceProtocol::Agent, "grep timeout | xargs >$SITE/told", params, None);
        let metadata = format!("<resource-agent><parameters>{parameters}</parameters></resource-agent>");
        device.metadata = Some(Arc::new(hearth_agents::metadata::AgentMetadata::parse(&metadata).unwrap()));
        run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await.unwrap();
        assert_eq!(read_file(&site, "told").trim_end(), expected);
    }
}

/// Harm: a node with a burnt power supply is off, but the failover waits for its agent to see it come on again.
#[tokio::test]
async fn a_reboot_without_inner_timeouts_is_confirmed_when_the_node_stays_off() {
    let (_site, device) = logging_agent(
        TIMEOUT_PARAMETERS,
        POWER_ACTIONS,
        "case $action in reboot) sleep 100;; status) code=2;; esac",
        &[],
    );
    let message = run(&with_metadata(device).await, FenceTask::Reboot, "b", LONG_TIMEOUT).await.unwrap();
    assert!(message.contains("the node is off"), "{message}");
}

/// Harm: the dead node is reset again and again without a failover, because the agent has logged an error for an unrelated host,
/// or could not switch the node on again.
#[tokio::test]
async fn errors_that_a_library_agent_logs_do_not_undo_its_success() {
    let script = "echo 'ERROR:root:Failed: Unable to get status of another host' >&2";
    let (site, device) = logging_agent("<parameter name='power_timeout'/>", POWER_ACTIONS, script, &[]);
    let device = with_metadata(device).await;
    assert_eq!(run(&device, FenceTask::Reboot, "b", LONG_TIMEOUT).await, Ok("reboot is confirmed".into()));
    assert_eq!(read_file(&site, "told").lines().count(), 1);
    assert!(run(&device, FenceTask::Check, "b", LONG_TIMEOUT).await.is_ok());
}

//! Programs of fence devices: what they are told, and what of what they say is believed.

use hearth_agents::fence::{Device, Shown, Way, let_in, manual, run};
use hearth_types::FenceTask;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const LONG: Duration = Duration::from_secs(20);
/// Enough to be asked, and for one more question where the answer is still "on".
const SHORT: Duration = Duration::from_secs(2);

/// A device whose program is this script; `$SITE` is its folder.
fn device(way: Way, script: &str, params: &[(&str, &str)], port: Option<&str>) -> (TempDir, Device) {
    let site = tempfile::tempdir().unwrap();
    let program = site.path().join("fence_test");
    let text = format!("#!/bin/sh\nSITE={}\n{script}\n", site.path().display());
    crate::support::program(&program, &text);
    let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let device = Device {
        program,
        way,
        params,
        port: port.map(str::to_owned),
        is_unlisted: false,
        argument: None,
        words: BTreeMap::new(),
        tries: BTreeMap::new(),
        manual: None,
        shown: Arc::default(),
    };
    (site, device)
}

/// What the program says of itself is known, as before every order.
async fn asked(mut device: Device) -> Device {
    device.manual = Some(Arc::new(manual(&device.program, LONG).await.unwrap()));
    device
}

/// An agent with these parameters and actions that notes each order. `$code` is what it exits with, 0 if the script behind it
/// leaves it so.
fn agent(parameters: &str, actions: &str, script: &str, params: &[(&str, &str)]) -> (TempDir, Device) {
    let manual = format!(
        "<?xml version='1.0'?><resource-agent name='fence_test'><parameters>{parameters}</parameters><actions>{actions}\
         </actions></resource-agent>"
    );
    let text = format!(
        "while read line; do case $line in action=*) action=${{line#*=}};; port=*|plug=*|uuid=*) machine=$line;; method=*) method=$line;; esac; done
         [ $action = metadata ] && {{ cat <<'END'
{manual}
END
         exit 0; }}
         echo $action $machine $method >>$SITE/told; code=0; {script}
         exit $code"
    );
    device(Way::Agent, &text, params, None)
}

const POWER: &str = "<action name='on' automatic='0'/><action name='off'/><action name='reboot'/><action name='status'/>\
                     <action name='monitor'/>";

fn content(site: &TempDir, name: &str) -> String {
    std::fs::read_to_string(site.path().join(name)).unwrap_or_default()
}

#[tokio::test]
async fn an_agent_reads_its_options_on_standard_input_and_none_as_arguments() {
    let params = [("ip", "10.0.0.9"), ("password", "a b#c")];
    let (site, agent) = device(Way::Agent, "cat >$SITE/told; echo $# >$SITE/words", &params, Some("7"));
    assert_eq!(run(&agent, FenceTask::Reboot, "b", LONG).await, Ok("reboot is confirmed".into()));
    assert_eq!(content(&site, "told"), "ip=10.0.0.9\npassword=a b#c\nport=7\naction=reboot\n");
    assert_eq!(content(&site, "words"), "0\n", "passwords would show in the list of processes");
}

/// R-PAIR-1: what was switched off is switched on again by the word `on`, and its port is the one that was off.
#[tokio::test]
async fn an_agent_is_told_to_switch_on_again() {
    let (site, agent) = device(Way::Agent, "cat >>$SITE/told; exit $(cat $SITE/code)", &[], Some("7"));
    std::fs::write(site.path().join("code"), "0").unwrap();
    assert_eq!(run(&agent, FenceTask::On, "b", LONG).await, Ok("on is confirmed".into()));
    assert_eq!(content(&site, "told"), "port=7\naction=on\n");
    std::fs::write(site.path().join("code"), "3").unwrap();
    assert_eq!(run(&agent, FenceTask::On, "b", LONG).await, Err("on exited with 3".into()));
}

#[tokio::test]
async fn two_owners_because_an_agent_that_failed_was_believed() {
    // R-PAIR-1
    let (_site, failing) = device(Way::Agent, "echo 'Unable to connect' >&2; exit 1", &[], None);
    let said = run(&failing, FenceTask::Reboot, "b", LONG).await.unwrap_err();
    assert_eq!(said, "reboot exited with 1; it said: Unable to connect");
    let (_site, killed) = device(Way::Agent, "kill -9 $$", &[], None);
    assert!(run(&killed, FenceTask::Off, "b", LONG).await.is_err());
    let (_site, mut gone) = device(Way::Agent, "", &[], None);
    gone.program = "/nowhere/fence_test".into();
    assert!(run(&gone, FenceTask::Off, "b", LONG).await.unwrap_err().contains("cannot run"));
}

#[tokio::test]
async fn two_owners_because_an_agent_said_off_of_a_machine_that_it_calls_on() {
    let script = "while read l; do case $l in action=status) exit $(cat $SITE/status) ;; esac; done";
    let (site, agent) = device(Way::Agent, script, &[], None);
    for (status, believed) in [("2", true), ("0", false), ("1", true)] {
        std::fs::write(site.path().join("status"), status).unwrap();
        let time = if believed { LONG } else { SHORT };
        assert_eq!(run(&agent, FenceTask::Off, "b", time).await.is_ok(), believed, "its status exits with {status}");
    }
}

#[tokio::test]
async fn nobody_takes_over_because_a_machine_that_goes_off_slowly_is_called_on() {
    // The first look still sees it running.
    let script = "[ $action = status ] && code=$([ $(grep -c status $SITE/told) = 1 ] && echo 0 || echo 2)";
    let (site, device) = agent("", POWER, script, &[]);
    assert_eq!(
        run(&asked(device).await, FenceTask::Off, "b", LONG).await,
        Ok("the device reports that the node is off".into())
    );
    assert_eq!(content(&site, "told").split_whitespace().collect::<Vec<_>>(), ["off", "status", "status"]);
}

#[tokio::test]
async fn two_owners_because_an_agent_that_named_an_error_exited_with_0() {
    // R-PAIR-1
    let script = "[ $action = status ] && code=$(cat $SITE/status) || echo 'ERROR: Unable to connect' >&2";
    let (site, device) = agent("", POWER, script, &[]);
    let device = asked(device).await;
    std::fs::write(site.path().join("status"), "1").unwrap();
    for task in [FenceTask::Off, FenceTask::Reboot] {
        let said = run(&device, task, "b", LONG).await.unwrap_err();
        assert!(said.ends_with("exited with 0, but reported: ERROR: Unable to connect"), "{said}");
    }
    // What it says of the machine counts for more than what it says of itself.
    std::fs::write(site.path().join("status"), "2").unwrap();
    assert!(run(&device, FenceTask::Off, "b", LONG).await.is_ok());
}

#[tokio::test]
async fn a_device_that_hangs_is_given_up_and_its_processes_are_ended() {
    let (_site, agent) = device(Way::Agent, "sleep 1000", &[], None);
    let began = Instant::now();
    let said = run(&agent, FenceTask::Reboot, "b", Duration::from_millis(300)).await.unwrap_err();
    assert!(said.contains("did not finish within 300 ms"), "{said}");
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn a_plugin_is_told_by_its_environment_and_two_words() {
    let script = "echo \"$1 $2 $# $hostlist\" >>$SITE/told; [ $1 = gethosts ] && echo a b; exit 0";
    let (site, plugin) = device(Way::Plugin, script, &[("hostlist", "a,b")], None);
    assert!(run(&plugin, FenceTask::Reboot, "b", LONG).await.is_ok());
    assert!(run(&plugin, FenceTask::Off, "b", LONG).await.is_ok());
    assert!(run(&plugin, FenceTask::Check, "b", LONG).await.is_ok());
    assert_eq!(content(&site, "told"), "reset b 2 a,b\noff b 2 a,b\nstatus  1 a,b\ngethosts  1 a,b\n");
    assert!(run(&plugin, FenceTask::On, "b", LONG).await.is_ok());
    assert_eq!(content(&site, "told").lines().last(), Some("on b 2 a,b"));
    let said = run(&plugin, FenceTask::Check, "c", LONG).await.unwrap_err();
    assert!(said.contains("gethosts does not list c"), "{said}");
}

#[tokio::test]
async fn never_fenced_because_a_device_of_one_machine_was_not_told_which() {
    let plug = "<parameter name='plug' required='1' obsoletes='port'/><parameter name='power_timeout'/>\
                <parameter name='port' required='1' deprecated='1'/>";
    let script = "[ -n \"$machine\" ] || { echo 'which one?' >&2; code=1; }";
    let (site, device) = agent(plug, POWER, script, &[]);
    assert!(run(&device, FenceTask::Reboot, "b", LONG).await.is_err(), "where nothing is known it is told no name");
    let device = asked(device).await;
    assert_eq!(run(&device, FenceTask::Reboot, "b", LONG).await, Ok("reboot is confirmed".into()));
    assert_eq!(content(&site, "told").lines().last(), Some("reboot plug=b"));
    // What is written counts, under the name that it has there.
    let plug = "<parameter name='plug' obsoletes='port'/><parameter name='power_timeout'/>";
    let (site, device) = agent(plug, POWER, script, &[("port", "7")]);
    run(&asked(device).await, FenceTask::Reboot, "b", LONG).await.unwrap();
    assert_eq!(content(&site, "told"), "reboot plug=7\n");
}

#[tokio::test]
async fn never_fenced_because_an_agent_without_reboot_was_told_to() {
    let actions = "<action name='off'/><action name='status'/><action name='monitor'/>";
    let (site, device) = agent("", actions, "[ $action = status ] && code=2", &[]);
    let device = asked(device).await;
    let said = run(&device, FenceTask::Reboot, "b", LONG).await.unwrap();
    assert!(said.contains("b stays off"), "{said}");
    assert_eq!(content(&site, "told"), "off\nstatus\n");
    let said = run(&device, FenceTask::Check, "b", LONG).await.unwrap();
    assert!(said.contains("the agent does not support reboot, so b would stay off"), "{said}");
}

/// R-MEM-8. Harm: a machine that boots is given up, by a device that fails or that knows only of keys to disks.
#[tokio::test]
async fn only_a_device_that_switches_power_calls_a_machine_off_and_does_nothing_to_it() {
    let script = "[ $action = status ] && code=$(cat $SITE/status)";
    let keys = "<action name='on' on_target='1' automatic='1'/><action name='off'/><action name='status'/>";
    for (actions, status, is_off) in [(POWER, "2", true), (POWER, "0", false), (POWER, "1", false), (keys, "2", false)]
    {
        let (site, device) = agent("", actions, script, &[]);
        std::fs::write(site.path().join("status"), status).unwrap();
        assert_eq!(run(&asked(device).await, FenceTask::Status, "b", LONG).await.is_ok(), is_off, "{actions} {status}");
        assert!(content(&site, "told").lines().all(|line| line == "status"), "{}", content(&site, "told"));
    }
}

#[tokio::test]
async fn two_owners_because_a_short_cut_of_the_power_was_taken_for_off() {
    // R-PAIR-1: its machine goes on, and it says that all went well.
    let script = "[ $action = status ] && code=$(cat $SITE/status)";
    let (site, device) = agent("", POWER, script, &[("method", "cycle")]);
    let device = asked(device).await;
    std::fs::write(site.path().join("status"), "0").unwrap();
    let said = run(&device, FenceTask::Reboot, "b", SHORT).await.unwrap_err();
    assert!(said.contains("the device reports that b is on"), "{said}");
    std::fs::write(site.path().join("status"), "2").unwrap();
    let said = run(&device, FenceTask::Reboot, "b", LONG).await.unwrap();
    assert!(said.contains("powered on again"), "{said}");
    assert_eq!(content(&site, "told").lines().last(), Some("on method=cycle"));
}

#[tokio::test]
async fn two_owners_because_a_reboot_that_did_nothing_was_believed() {
    // R-PAIR-1
    let (site, device) = agent("", POWER, "", &[]);
    let said = run(&asked(device).await, FenceTask::Reboot, "b", SHORT).await.unwrap_err();
    assert!(said.contains("the device reports that b is on"), "{said}");
    assert!(!content(&site, "told").contains("reboot"));
    // The library of fence-agents looks by itself.
    let (site, device) = agent("<parameter name='power_timeout'/>", POWER, "", &[]);
    assert!(run(&asked(device).await, FenceTask::Reboot, "b", LONG).await.is_ok());
    assert_eq!(content(&site, "told").trim(), "reboot");
}

#[tokio::test]
async fn two_owners_because_a_key_that_was_never_registered_was_taken_away() {
    // R-PAIR-1: such an agent says that all is well, having done nothing.
    let actions = "<action name='on' on_target='1' automatic='1'/><action name='off'/><action name='status'/>\
                   <action name='monitor'/>";
    let script =
        "[ $action = status ] && code=$([ -e $SITE/key ] && echo 0 || echo 2); [ $action = off ] && rm -f $SITE/key";
    let (site, device) = agent("<parameter name='plug'/>", actions, script, &[]);
    let device = asked(device).await;
    let anew = || Device { shown: Arc::default(), ..device.clone() };
    let said = run(&anew(), FenceTask::Off, "b", LONG).await.unwrap_err();
    assert!(said.contains("b has no key registered"), "{said}");
    assert!(run(&anew(), FenceTask::Check, "b", LONG).await.is_err(), "it is said beforehand");
    std::fs::write(site.path().join("key"), "").unwrap();
    assert!(run(&anew(), FenceTask::Check, "b", LONG).await.is_ok());
    assert!(run(&device, FenceTask::Off, "b", LONG).await.is_ok());
    // An order that is repeated finds the key gone: it was there when the machine was last heard.
    assert!(run(&device, FenceTask::Reboot, "b", LONG).await.is_ok());
    assert!(run(&anew(), FenceTask::Off, "b", LONG).await.is_err());
}

#[tokio::test]
async fn only_a_device_that_wants_it_is_told_on_when_a_machine_joins() {
    let joins = |attributes: &str| format!("<action name='on' {attributes}/><action name='off'/>");
    for (attributes, usable, told) in [
        ("on_target='1' automatic='1'", false, "on plug=b\n"),
        ("automatic='1'", true, "on plug=b\n"),
        ("automatic='1'", false, ""),
        ("automatic='0'", true, ""),
    ] {
        let (site, device) = agent("<parameter name='plug'/>", &joins(attributes), "", &[]);
        assert_eq!(let_in(&asked(device).await, "b", usable, LONG).await, Ok(!told.is_empty()));
        assert_eq!(content(&site, "told").replace(" \n", "\n"), told, "{attributes}");
    }
}

#[tokio::test]
async fn a_program_is_spoken_to_as_the_files_say() {
    let known = "<parameter name='plug'/><parameter name='uuid'/>";
    for (argument, told) in [("uuid", "status uuid=b"), ("none", "status")] {
        let (site, device) = agent(known, POWER, "", &[]);
        let words = BTreeMap::from([("monitor".to_owned(), "status".to_owned())]);
        let device = Device { argument: Some(argument.to_owned()), words, ..asked(device).await };
        run(&device, FenceTask::Check, "b", LONG).await.unwrap();
        assert_eq!(content(&site, "told").lines().next().map(str::trim), Some(told));
    }
    // A device that is busy with somebody else is asked again within the time of the order.
    let script = "[ $(wc -l <$SITE/told) = 1 ] && code=1";
    for (tries, works) in [(1, false), (2, true)] {
        let (_site, device) = agent(known, POWER, script, &[]);
        let device = Device { tries: BTreeMap::from([("reboot".to_owned(), tries)]), ..asked(device).await };
        assert_eq!(run(&device, FenceTask::Reboot, "b", LONG).await.is_ok(), works, "{tries} tries");
    }
}

#[tokio::test]
async fn what_would_fail_at_night_is_said_when_a_device_is_checked() {
    let (_site, device) = agent("", "<action name='on'/><action name='monitor'/>", "", &[]);
    let said = run(&asked(device).await, FenceTask::Check, "b", LONG).await.unwrap_err();
    assert!(said.contains("neither off nor reboot"), "{said}");
    let script = "[ $action = status ] && { echo 'no machine of that name' >&2; code=1; }";
    let (_site, device) = agent("<parameter name='plug'/>", POWER, script, &[]);
    let said = run(&asked(device).await, FenceTask::Check, "b", LONG).await.unwrap_err();
    assert_eq!(said, "status of b exited with 1; it said: no machine of that name");
    let parameters = "<parameter name='ip' required='1' obsoletes='ipaddr'/><parameter name='login' required='1'/>";
    let (_site, device) = agent(parameters, POWER, "", &[("ipaddr", "10.0.0.9"), ("passwrod", "x")]);
    let said = run(&asked(device).await, FenceTask::Check, "b", LONG).await.unwrap();
    assert_eq!(
        said,
        "monitor is confirmed; the agent has no parameter `passwrod`; the agent requires the parameter `login`"
    );
}

#[tokio::test]
async fn a_machine_in_good_health_was_turned_off_because_its_switch_took_a_question_for_an_order() {
    let script = "while read l; do case $l in action=monitor) exit 0;; esac; done; echo off >>$SITE/told";
    let (site, device) = device(Way::Agent, script, &[], None);
    assert!(
        manual(&device.program, LONG).await.unwrap_err().contains("does not appear to support the metadata action")
    );
    assert_eq!(content(&site, "told"), "");
}

/// The library of fence-agents exits with 0 where a machine went off and does not come on: its power supply is dead.
#[tokio::test]
async fn nobody_takes_over_because_a_dead_machine_could_not_be_switched_on_again() {
    // R-PAIR-1
    let script = "case $action in reboot) echo '2026-03-01 02:11:09,481 ERROR: Timed out waiting to power ON' >&2;;
                  status) code=$(cat $SITE/status);; esac";
    let (site, device) = agent("<parameter name='power_timeout'/>", POWER, script, &[]);
    let device = asked(device).await;
    std::fs::write(site.path().join("status"), "2").unwrap();
    let said = run(&device, FenceTask::Reboot, "b", LONG).await.unwrap();
    assert!(said.starts_with("the device reports that the node is off"), "{said}");
    std::fs::write(site.path().join("status"), "0").unwrap();
    assert!(run(&device, FenceTask::Reboot, "b", SHORT).await.is_err());
}

#[tokio::test]
async fn nobody_takes_over_because_an_agent_hangs_when_all_is_done() {
    let script = "case $action in off | reboot) touch $SITE/off; sleep 1000;; status) code=$([ -e $SITE/off ] && echo 2 || echo 0);; esac";
    for parameters in ["", "<parameter name='power_timeout'/>"] {
        let (_site, device) = agent(parameters, POWER, script, &[]);
        let device = asked(device).await;
        let said = run(&device, FenceTask::Reboot, "b", SHORT).await.unwrap_err();
        assert!(said.contains("did not finish within 2 s"), "{said}");
        let said = run(&device, FenceTask::Reboot, "b", SHORT).await.unwrap();
        assert_eq!(said, "the device reports that the node is off, and the node was powered on again");
    }
    // Of one whose machine goes on nothing is believed.
    let (_site, device) = agent("", POWER, "[ $action = off ] && sleep 1000", &[]);
    let device = asked(device).await;
    for _ in 0..2 {
        assert!(run(&device, FenceTask::Off, "b", SHORT).await.is_err());
    }
}

/// R-PAIR-1: it controls an outlet that nobody uses, and that is off.
#[tokio::test]
async fn two_owners_because_a_port_of_nobody_was_off_already() {
    let library = "case $action in status) code=2;; off) echo 'Success: Already OFF';; *) echo Success;; esac";
    let (site, device) = agent("<parameter name='power_timeout'/>", POWER, library, &[]);
    let device = asked(device).await;
    assert!(run(&device, FenceTask::Check, "b", LONG).await.unwrap().contains("the device reports that b is off"));
    assert!(device.shown.called_off.load(Ordering::Relaxed));
    // It was heard since.
    let device = Device { shown: Arc::new(Shown { misled: true.into(), ..Shown::default() }), ..device };
    for task in [FenceTask::Off, FenceTask::Reboot] {
        let said = run(&device, task, "b", LONG).await.unwrap_err();
        assert!(said.contains("it controls another machine"), "{said}");
    }
    assert!(!content(&site, "told").contains("reboot"), "whose machine would that be?");
    // A device whose status is always wrong is believed when it did something.
    let (_site, other) = agent("", POWER, "[ $action = status ] && code=2", &[]);
    let other = Device { shown: device.shown.clone(), ..asked(other).await };
    assert!(run(&other, FenceTask::Off, "b", LONG).await.is_ok());
}

#[tokio::test]
async fn megabytes_of_words_cost_nothing_but_their_time() {
    let talks = "yes 'DEBUG: sending one more byte to the device' | head -c 20000000";
    let script = format!("{talks}; {talks} >&2; [ $action = status ] && code=2; [ $action = on ] && code=1");
    let (_site, device) = agent("", POWER, &script, &[]);
    let device = asked(device).await;
    assert_eq!(run(&device, FenceTask::Off, "b", LONG).await, Ok("the device reports that the node is off".into()));
    assert!(run(&device, FenceTask::On, "b", LONG).await.unwrap_err().len() < 400);
}

/// Harm: a device without a host list switches off another machine, or none, and the running node counts as fenced.
#[tokio::test]
async fn a_device_without_a_host_list_fences_only_the_nodes_that_it_confirms() {
    let (plug, listing) = ("<parameter name='plug'/>", format!("{POWER}<action name='list'/>"));
    let fixed = format!("{plug}<parameter name='port_as_ip'/>");
    let script =
        "case $action$machine in list*) echo 'b,uuid'; echo 'cc,';; statusplug=b) code=2;; status*) code=1;; esac";
    for (parameters, actions, node, refusal) in [
        (plug, &*listing, "b", None),
        (plug, &listing, "c", Some("list does not list c")),
        (plug, POWER, "b", None),
        (plug, POWER, "c", Some("status of c exited with 1")),
        (&fixed, POWER, "b", Some("always controls the same machine")),
        ("<parameter name='ip'/>", &listing, "b", Some("always controls the same machine")),
    ] {
        let (site, device) = agent(parameters, actions, script, &[]);
        let device = Device { is_unlisted: true, ..asked(device).await };
        let result = run(&device, FenceTask::Off, node, LONG).await;
        assert_eq!(content(&site, "told").contains("off"), refusal.is_none(), "{parameters} {node}: {result:?}");
        assert!(refusal.map_or(result.is_ok(), |it| result.as_ref().is_err_and(|why| why.contains(it))), "{result:?}");
    }
    let (_site, silent) = device(Way::Agent, "exit 0", &[], None);
    assert!(run(&Device { is_unlisted: true, ..silent }, FenceTask::Off, "b", LONG).await.is_err());
}

/// Harm: after a migration from Pacemaker no sbd daemon reads the disk, and every fence succeeds without effect.
#[tokio::test]
async fn sbd_without_its_daemon_fences_nobody() {
    let (site, plugin) = device(Way::Plugin, "", &[], None);
    let program = site.path().join("external/sbd");
    std::fs::create_dir(site.path().join("external")).unwrap();
    crate::support::program(&program, "#!/bin/sh\necho b\n");
    let result = run(&Device { program, is_unlisted: true, ..plugin }, FenceTask::Reboot, "b", LONG).await;
    assert!(result.as_ref().is_err_and(|why| why.contains("sbd daemon is not running")), "{result:?}");
}

#[tokio::test]
async fn a_library_of_cluster_glue_is_run_by_its_loader() {
    let (site, plugin) = device(Way::Plugin, "", &[("password", "secret")], None);
    std::fs::create_dir(site.path().join("sbin")).unwrap();
    let loader = format!("#!/bin/sh\necho \"$* $password\" >>{}/told; echo a b\n", site.path().display());
    crate::support::program(&site.path().join("sbin/stonith"), &loader);
    let plugin = Device { program: site.path().join("lib/stonith2/baytech.so"), is_unlisted: true, ..plugin };
    assert_eq!(run(&plugin, FenceTask::Reboot, "b", LONG).await, Ok("reset is confirmed".into()));
    assert!(run(&plugin, FenceTask::Reboot, "c", LONG).await.is_err());
    let list = "-t baytech -E -l secret\n";
    assert_eq!(content(&site, "told"), format!("{list}-t baytech -E -T reset b secret\n{list}"));
}

/// The parameters that the library of fence-agents declares for its inner timeouts.
const TIMEOUTS: &str = "<parameter name='disable_timeout'/><parameter name='power_timeout'><content default='1'/></parameter>\
    <parameter name='login_timeout'><content default='5'/></parameter>\
    <parameter name='shell_timeout'><content default='3'/></parameter>";

/// Harm: a device needs 7 s for a login, its agent gives up after 5 s whatever timeout is configured, and nothing fails over.
#[tokio::test]
async fn an_agent_may_use_the_whole_timeout_unless_the_operator_limits_it() {
    let cases = [
        (TIMEOUTS, &[][..], "disable_timeout=1"),
        (TIMEOUTS, &[("disable-timeout", "false")], "disable_timeout=false"),
        (TIMEOUTS, &[("power_timeout", "9")], "power_timeout=9 login_timeout=20 shell_timeout=20"),
        (TIMEOUTS, &[("login_timeout", "2")], "login_timeout=2 shell_timeout=20"),
        ("<parameter name='power_timeout'/>", &[], ""),
    ];
    for (parameters, params, expected) in cases {
        let (site, mut device) = device(Way::Agent, "grep timeout | xargs >$SITE/told", params, None);
        let metadata = format!("<resource-agent><parameters>{parameters}</parameters></resource-agent>");
        device.manual = Some(Arc::new(hearth_agents::manual::Manual::read(&metadata).unwrap()));
        run(&device, FenceTask::Reboot, "b", LONG).await.unwrap();
        assert_eq!(content(&site, "told").trim_end(), expected);
    }
}

/// Harm: a node with a burnt power supply is off, but the failover waits for its agent to see it come on again.
#[tokio::test]
async fn a_reboot_without_inner_timeouts_is_confirmed_when_the_node_stays_off() {
    let (_site, device) = agent(TIMEOUTS, POWER, "case $action in reboot) sleep 100;; status) code=2;; esac", &[]);
    let said = run(&asked(device).await, FenceTask::Reboot, "b", LONG).await.unwrap();
    assert!(said.contains("the node is off"), "{said}");
}

//! Checks the alerts that are sent when the owner is lost, and that the failover does not wait for them.

use crate::testbed::{DEADTIME, ECHO_PORT, TIMEOUT, Testbed, measure_fault, ms};
use hearth_lab::{ConfigFiles, wait_until};
use std::time::Duration;

/// An alert script that saves its environment, in one file for each alert.
const RECORDING_SCRIPT: &str = "#!/bin/sh\nmkdir -p /mnt/told\nnew=/mnt/told/.$CRM_alert_node_sequence\nenv | sort > $new\n\
    mv $new /mnt/told/$CRM_alert_node_sequence-$HEARTH_alert_name-$CRM_alert_node\n";
const HANGING_SCRIPT: &str = "#!/bin/sh\ntrap '' TERM\nwhile :; do sleep 1000; done\n";

const ALERT_CONFIG: &str = "alert /mnt/ha.d/resource.d/hangs\nalert /mnt/ha.d/resource.d/scribe night@example.org\n";

/// Returns the names of the alerts that a host has sent so far, in order.
fn recorded_alerts(testbed: &Testbed, host: &str) -> Vec<String> {
    let entries = std::fs::read_dir(testbed.cluster.lab.host_dir(host).join("told")).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> = names.filter(|name| !name.starts_with('.')).collect();
    names.sort();
    names
}

/// The node that decided the takeover sends one alert for the loss and one for the takeover. A second alert script that
/// hangs does not lengthen the client's outage.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_loss_is_alerted_once_and_a_hanging_script_does_not_delay_the_takeover() {
    measure_fault("50 power off, with an alert that hangs", DEADTIME + ms(100), || {
        let mut files =
            ConfigFiles { haresources: "a name::shop 10.77.0.50/24/eth0\n".into(), ..ConfigFiles::default() };
        files.ha_cf.push_str(ALERT_CONFIG);
        files.scripts = vec![("scribe".into(), RECORDING_SCRIPT.into()), ("hangs".into(), HANGING_SCRIPT.into())];
        let mut testbed = Testbed::new_pair(files, ECHO_PORT).start_all();

        let from = testbed.cluster.lab.power_off("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));

        let expected = ["1-node-lost-a", "2-takeover-b"];
        let delivered = wait_until(TIMEOUT, Duration::from_millis(10), || {
            (recorded_alerts(&testbed, "b").len() >= 2).then_some(())
        });
        if delivered.is_none()
            || recorded_alerts(&testbed, "b") != expected
            || !recorded_alerts(&testbed, "a").is_empty()
        {
            testbed.fail(&format!(
                "alerts: {:?} from b, {:?} from a",
                recorded_alerts(&testbed, "b"),
                recorded_alerts(&testbed, "a")
            ));
        }

        let read_alert =
            |name: &str| std::fs::read_to_string(testbed.cluster.lab.host_dir("b").join("told").join(name)).unwrap();
        let (lost, takeover) = (read_alert(expected[0]), read_alert(expected[1]));
        let lost_lines = ["CRM_alert_kind=node", "CRM_alert_desc=lost", "CRM_alert_recipient=night@example.org"];
        let takeover_lines = [
            "CRM_alert_kind=resource",
            "CRM_alert_rsc=10.77.0.50/24/eth0",
            "CRM_alert_task=start",
            "CRM_alert_rc=0",
            "CRM_alert_desc=ok",
            "CRM_alert_target_rc=0",
            "HEARTH_alert_again=no",
            "HEARTH_alert_group=shop",
        ];
        for (text, lines) in [(&lost, &lost_lines[..]), (&takeover, &takeover_lines[..])] {
            let missing = lines.iter().find(|line| !text.lines().any(|recorded| recorded == **line));
            if let Some(missing) = missing {
                testbed.fail(&format!("{missing} is missing from the alert:\n{text}"));
            }
        }

        let (_, timeline) = testbed.cluster.run_command("b", &["timeline", "--last", "40"]).unwrap();
        if !timeline.contains("Alert node-lost: a is down") {
            testbed.fail(&format!("the timeline does not mention the alert:\n{timeline}"));
        }

        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// Harm: an agent repeats its password in an error message, and the password is mailed, logged and sent to other nodes.
#[test]
#[ignore = "needs root: ./run test"]
fn the_output_of_an_agent_is_reported_as_one_line_without_passwords() {
    let agent = "#!/bin/sh\ncase $1 in\nstatus) echo stopped ;;\n\
                 start) printf 'login\\n\\033[31mrefused\\033[0m for %s\\n' \"$HA_DB_PASSWORD\"; exit 1 ;;\nesac\n";
    let mut files = ConfigFiles { haresources: "a db\n".into(), ..ConfigFiles::default() };
    files.ha_cf.push_str("alert /mnt/ha.d/resource.d/scribe\nenv DB_PASSWORD=hush-hush\n");
    files.scripts = vec![("scribe".into(), RECORDING_SCRIPT.into()), ("db".into(), agent.into())];
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    ["a", "b"].into_iter().for_each(|name| testbed.cluster.start(name).unwrap());

    let failure_alert = |node: &str| {
        let name = recorded_alerts(&testbed, node).into_iter().find(|name| name.contains("resource-failed"))?;
        std::fs::read_to_string(testbed.cluster.lab.host_dir(node).join("told").join(name)).ok()
    };
    let variables =
        wait_until(TIMEOUT, Duration::from_millis(10), || failure_alert("a").or_else(|| failure_alert("b")));
    let variables = variables.unwrap_or_else(|| testbed.fail("no alert was sent"));
    let text = variables.lines().find(|line| line.starts_with("HEARTH_alert_text=")).unwrap();
    assert!(text.contains("login refused for ***"), "{text}");

    let timeline = String::from_utf8(testbed.cluster.run_hearth("a", &["timeline"]).unwrap().stdout).unwrap();
    assert!(timeline.contains("for ***") && !timeline.contains("hush"), "{timeline}");
}

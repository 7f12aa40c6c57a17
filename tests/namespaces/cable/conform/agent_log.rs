//! The test agent, and the log that it shares with the fence device and the test.
//!
//! All nodes append to one file, so the order of its lines is the order of events. A line is `UPTIME NODE FACT...`.

use hearth_sim::crm::{ActionResult, AgentAction, Instance, JournalEntry, JournalFact, Role, ServiceParams};
use hearth_types::Timestamp;

pub const NODES: [&str; 3] = ["a", "b", "c"];

/// An OCF agent whose service is a file that contains the monitor's exit code and the parameters. When installed as
/// `Reloading`, it can reload the parameter `level`. Every instance of a promotable clone has the same promotion score.
pub const LOGGING_AGENT_SCRIPT: &str = r#"#!/bin/sh
name=$OCF_RESOURCE_INSTANCE state=/run/$OCF_RESOURCE_INSTANCE.state
log() { read -r now _ </proc/uptime; echo "$now $OCF_RESKEY_CRM_meta_on_node $*" >>/mnt/actions; }
score() { [ "$OCF_RESKEY_CRM_meta_promotable" != true ] || crm_master -l reboot "$@"; }
code=7 port=$OCF_RESKEY_port level=$OCF_RESKEY_level
[ ! -e "$state" ] || read -r code port level <"$state"
case $1 in
meta-data)
    case $0 in *Reloading) reloadable=1 ;; *) reloadable=0 ;; esac
    echo "<resource-agent name=\"logged\"><version>1.1</version><parameters><parameter name=\"port\"/>
    <parameter name=\"level\" reloadable=\"$reloadable\"/></parameters>
    <actions><action name=\"reload-agent\"/></actions></resource-agent>"
    exit 0 ;;
monitor) echo >>"/run/$name.monitors"; exit "$code" ;;
notify | validate-all) exit 0 ;;
start | stop | promote | demote | reload-agent) ;;
*) exit 3 ;;
esac
log begin "$1" "$name"
sleep 0.05
case $1:$code in
start:*) [ "$code" != 7 ] || code=0; score -v 10 ;;
stop:*) code=7; score -D ;;
demote:7) log end "$1" "$name" "$port" "$level"; exit 7 ;;
*:7) log fail "$1" "$name"; exit 7 ;;
promote:*) code=8 ;;
demote:*) code=0 ;;
reload-agent:*) level=$OCF_RESKEY_level ;;
esac
echo "$code $port $level" >"$state"
[ "$code" != 7 ] || rm "$state"
log end "$1" "$name" "$port" "$level"
"#;

/// A fence agent that succeeds once the test has cut the victim's power, which it signals with the file
/// `/mnt/off-NODE`.
pub const FENCE_AGENT: &str = r#"#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#*=} ;; victim=*) victim=${line#*=} ;; esac
done
case $action in monitor | status) exit 0 ;; esac
read -r now _ </proc/uptime
echo "$now $victim fenced" >>/mnt/actions
while [ ! -e "/mnt/off-$victim" ]; do sleep 0.02; done
"#;

/// Parses a line of the log. Returns `None` for a comment, which begins with `====`.
pub fn parse_log_line(line: &str) -> Option<JournalEntry> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (time, node, fact) = match fields[..] {
        ["====", ..] => return None,
        [time, node, ref fact @ ..] => (time, node, fact),
        _ => panic!("incomplete line in the agent's log: {line}"),
    };

    let node = NODES.iter().position(|name| *name == node).unwrap_or_else(|| panic!("unknown node in: {line}"));
    let instance = |name: &str, role| Instance { name: name.to_owned(), role, node };
    let fact = match *fact {
        ["crashed", name] => JournalFact::Crashed(instance(name, Role::Started)),
        ["power-lost"] => JournalFact::PowerLost(node),
        ["daemon-started"] => JournalFact::DaemonStarted(node),
        ["fenced"] => JournalFact::Fenced(node),
        [phase, action, name, ref params @ ..] => {
            let (instance, action) = match action {
                "start" => (instance(name, Role::Started), AgentAction::Start),
                "stop" => (instance(name, Role::Started), AgentAction::Stop),
                "promote" => (instance(name, Role::Promoted), AgentAction::Start),
                "demote" => (instance(name, Role::Promoted), AgentAction::Stop),
                _ => (instance(name, Role::Started), AgentAction::Reload),
            };
            match (phase, params) {
                ("begin", []) => JournalFact::Began(instance, action),
                ("end", [port, level]) => {
                    let params = ServiceParams { port: port.parse().unwrap(), level: level.parse().unwrap() };
                    JournalFact::Ended(instance, action, ActionResult::Succeeded(params))
                }
                ("fail", []) => JournalFact::Ended(instance, action, ActionResult::Failed),
                _ => panic!("unknown phase in the agent's log: {line}"),
            }
        }
        _ => panic!("unknown fact in the agent's log: {line}"),
    };

    Some(JournalEntry { at: parse_uptime(time), fact })
}

/// Converts the first field of /proc/uptime to a timestamp.
pub fn parse_uptime(seconds: &str) -> Timestamp {
    Timestamp((seconds.parse::<f64>().expect("a time in seconds") * 1e9) as u64)
}

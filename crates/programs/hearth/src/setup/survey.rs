//! Collects the facts about a host that is to become a node.

use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use crate::remote::SshHost;
use hearth_display::shell_quote;
use std::net::Ipv4Addr;

/// A shell script that prints one fact on each line. `ip` is installed on any host that can run hearthd.
const SURVEY_SCRIPT: &str = r#"
name=
[ ! -r /etc/ha.d/nodeinfo ] || read -r name </etc/ha.d/nodeinfo
echo "name ${name:-$(uname -n)}"
command -v hearthd >/dev/null && command -v hearth >/dev/null && echo "installed yes"
[ ! -e /etc/ha.d/ha.cf ] || echo "configured yes"
[ ! -d /run/systemd/system ] || echo "systemd yes"
! hearth status >/dev/null 2>&1 || echo "running yes"
ip -o -4 addr show scope global up | while read -r _ interface _ address _; do echo "address ${interface%%@*} $address"; done
ip -4 route show default | while read -r _ _ gateway _; do echo "gateway $gateway"; done
for name in NAMES; do
    getent ahostsv4 -- "$name" | while read -r address _; do echo "known $name $address"; done
done
"#;

/// A network interface with its IPv4 address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    pub(super) prefix: u8,
}

impl Interface {
    /// Returns the network address and the prefix length.
    pub(super) fn network(&self) -> (u32, u8) {
        (u32::from(self.address) & netmask(self.prefix), self.prefix)
    }

    /// Returns true if `ip` is in the interface's network.
    pub(super) fn contains(&self, ip: Ipv4Addr) -> bool {
        u32::from(ip) & netmask(self.prefix) == self.network().0
    }
}

/// Returns the netmask for a prefix length.
fn netmask(prefix: u8) -> u32 {
    u32::MAX.checked_shl(32 - u32::from(prefix)).unwrap_or(0)
}

/// The facts that the survey has found about one host.
#[derive(Clone, Debug)]
pub(crate) struct SurveyedNode {
    pub(super) host: SshHost,
    /// The node name, from the `nodeinfo` file or else from `uname -n`.
    pub(super) name: String,
    pub(super) interfaces: Vec<Interface>,
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) has_systemd: bool,
    /// The addresses to which this host resolves the names of the nodes.
    pub(super) resolved_names: Vec<(String, Ipv4Addr)>,
}

/// Surveys a host over ssh. `names` are the host names that it should try to resolve.
///
/// # Errors
/// Fails if the host is not reachable, does not have Hearth installed, or already belongs to a cluster.
pub(super) fn survey_node(host: &SshHost, names: &[String], replace: bool) -> Result<SurveyedNode, CliError> {
    let names: Vec<String> = names.iter().map(|name| shell_quote(name.as_ref()).display().to_string()).collect();
    let output = host.run_script(&SURVEY_SCRIPT.replace("NAMES", &names.join(" ")))?;
    let node = parse_survey(host, &output);
    let has_fact = |fact: &str| output.lines().any(|line| line == fact);
    let host = host.name();

    if node.name.is_empty() {
        return Err(CliError::new(Exit::Error, format!("{host} did not report its host name")));
    }
    if !has_fact("installed yes") {
        let error = CliError::new(Exit::Error, format!("Hearth is not installed on {host}"));
        return Err(error.help("install the package there first, then repeat this command"));
    }
    if has_fact("running yes") {
        let error = CliError::new(Exit::Error, format!("hearthd is already running on {host}"));
        let command = format!("hearth --node {}", quote_argument(host));
        return Err(error.help(match replace {
            true => format!("to stop its cluster and all services: {command} stop --all"),
            false => format!("to see its status: {command} status"),
        }));
    }
    if has_fact("configured yes") && !replace {
        let error = CliError::new(Exit::Error, format!("{host} has a configuration in /etc/ha.d already"));
        return Err(error.help("--replace writes new files and keeps the old ones in /etc/ha.d/old-TIME"));
    }
    Ok(node)
}

fn parse_survey(host: &SshHost, output: &str) -> SurveyedNode {
    let mut node = SurveyedNode {
        host: host.clone(),
        name: String::new(),
        interfaces: Vec::new(),
        gateway: None,
        has_systemd: false,
        resolved_names: Vec::new(),
    };

    for line in output.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["name", name] => name.clone_into(&mut node.name),
            ["systemd", _] => node.has_systemd = true,
            ["gateway", address] => node.gateway = node.gateway.or(address.parse().ok()),
            ["known", name, address] => {
                if let Ok(address) = address.parse() {
                    node.resolved_names.push((name.to_owned(), address));
                }
            }
            ["address", name, address] => {
                let parts = address.split_once('/').unwrap_or((address, "32"));
                if let (Ok(address), Ok(prefix)) = (parts.0.parse(), parts.1.parse()) {
                    node.interfaces.push(Interface { name: name.to_owned(), address, prefix });
                }
            }
            _ => {}
        }
    }
    node
}

#[cfg(test)]
/// Returns a node whose survey has printed `output`.
pub(super) fn test_node(name: &str, output: &str) -> SurveyedNode {
    parse_survey(&SshHost::new(name).expect("a valid host name"), &format!("name {name}\n{output}"))
}

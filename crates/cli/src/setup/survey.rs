//! What a bare machine says of itself.

use crate::remote::{Host, quoted};
use crate::trouble::{Exit, Trouble};
use std::net::Ipv4Addr;

/// Prints one fact a line. `ip` is there where hearthd can work.
const QUESTIONS: &str = r#"
PATH=$PATH:/usr/sbin:/sbin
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

/// An interface with its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    pub(super) prefix: u8,
}

impl Interface {
    /// The network that it is in.
    pub(super) fn network(&self) -> (u32, u8) {
        (u32::from(self.address) & mask(self.prefix), self.prefix)
    }
}

/// Ones for the part of an address that names its network.
pub(super) fn mask(prefix: u8) -> u32 {
    u32::MAX.checked_shl(32 - u32::from(prefix)).unwrap_or(0)
}

/// One machine.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(super) host: Host,
    /// As `uname -n` prints it, or nodeinfo says.
    pub(super) name: String,
    pub(super) interfaces: Vec<Interface>,
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) has_systemd: bool,
    /// What it takes other names for.
    pub(super) knows: Vec<(String, Ipv4Addr)>,
}

/// Asks a machine.
///
/// # Errors
/// It is not reached, has no Hearth, or is part of a cluster already.
pub(super) fn survey(host: &Host, names: &[String], replace: bool) -> Result<Machine, Trouble> {
    let names: Vec<String> = names.iter().map(|name| quoted(name.as_ref()).display().to_string()).collect();
    let said = host.run(&QUESTIONS.replace("NAMES", &names.join(" ")))?;
    let machine = read(host, &said);
    let has = |fact: &str| said.lines().any(|line| line == fact);
    let host = host.name();
    if machine.name.is_empty() {
        return Err(Trouble::new(Exit::Error, format!("{host} did not report its host name")));
    }
    if !has("installed yes") {
        let trouble = Trouble::new(Exit::Error, format!("Hearth is not installed on {host}"));
        return Err(trouble.help("install the package there first, then repeat this command"));
    }
    if has("running yes") {
        let trouble = Trouble::new(Exit::Error, format!("hearthd is already running on {host}"));
        return Err(
            trouble.help(format!("to see its status: hearth --node {} status", quoted(host.as_ref()).display()))
        );
    }
    if has("configured yes") && !replace {
        let trouble = Trouble::new(Exit::Error, format!("{host} has a configuration in /etc/ha.d already"));
        return Err(trouble.help("--replace writes new files and keeps the old ones in /etc/ha.d/old-TIME"));
    }
    Ok(machine)
}

fn read(host: &Host, said: &str) -> Machine {
    let mut machine = Machine {
        host: host.clone(),
        name: String::new(),
        interfaces: Vec::new(),
        gateway: None,
        has_systemd: false,
        knows: Vec::new(),
    };
    for line in said.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["name", name] => name.clone_into(&mut machine.name),
            ["systemd", _] => machine.has_systemd = true,
            ["gateway", address] => machine.gateway = machine.gateway.or(address.parse().ok()),
            ["known", name, address] => {
                if let Ok(address) = address.parse() {
                    machine.knows.push((name.to_owned(), address));
                }
            }
            ["address", name, address] => {
                let parts = address.split_once('/').unwrap_or((address, "32"));
                if let (Ok(address), Ok(prefix)) = (parts.0.parse(), parts.1.parse()) {
                    machine.interfaces.push(Interface { name: name.to_owned(), address, prefix });
                }
            }
            _ => {}
        }
    }
    machine
}

#[cfg(test)]
pub(super) fn told(name: &str, said: &str) -> Machine {
    read(&Host::new(name).expect("a name"), &format!("name {name}\n{said}"))
}

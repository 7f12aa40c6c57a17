//! Recognises resources written in the syntax of other cluster managers or systemd, and suggests the haresources
//! equivalent.

use alloc::format;
use alloc::string::String;

/// Returns the title and help of a diagnostic for an `agent` that does not exist on this node. Returns `None` unless
/// the name uses the syntax of Pacemaker or systemd. `exists` returns true if there is a script with the given name.
pub(crate) fn explain_other_agent_syntax(agent: &str, exists: impl Fn(&str) -> bool) -> Option<(String, String)> {
    let (class, name) = match agent.split_once(':') {
        Some((class, name)) => (class, name.rsplit(':').next().unwrap_or(name)),
        None => ("systemd", agent.strip_suffix(".service")?),
    };
    let native = match name {
        // An `ocf:heartbeat:` name reaches this point only if one of its parameters needs the external agent, so the
        // built-in agent is no substitute.
        _ if agent.starts_with("ocf:heartbeat:") => None,
        "IPaddr" | "IPaddr2" => Some("write the address: 192.0.2.50/24/eth0"),
        "IPv6addr" => Some("write: IPv6addr::2001:db8::50/64/eth0"),
        "Filesystem" => Some("write: Filesystem::/dev/sdb1::/srv::ext4"),
        _ => None,
    };

    let (title, help) = match (class.to_ascii_lowercase().as_str(), native) {
        ("ocf" | "lsb" | "heartbeat", Some(native)) => (format!("Hearth has `{name}` built in"), native.into()),
        ("ocf", None) => {
            let package = match agent.split(':').nth(1) {
                Some("linbit") => "drbd-utils",
                Some("pacemaker") => "pacemaker-resource-agents",
                _ => "resource-agents",
            };
            (
                format!("there is no OCF agent `{agent}` on this node"),
                match agent.split(':').count() {
                    3 => format!("install the package that provides it (Debian: {package})"),
                    _ => "write: ocf:PROVIDER:TYPE::NAME=VALUE".into(),
                },
            )
        }
        ("systemd", _) if name.ends_with('@') => (
            format!("`{name}` is a systemd template, not a unit"),
            format!("name an instance, such as systemd:{name}main"),
        ),
        ("systemd" | "upstart" | "service", _) => (
            format!("systemd has no unit `{name}` on this node"),
            "install the service, or look up its name with `systemctl list-unit-files` and write systemd:NAME".into(),
        ),
        ("lsb" | "heartbeat", None) => {
            let help = if exists(name) { format!("write: {name}") } else { format!("write `{name}`, and install it") };
            (format!("`{agent}` must be written without its class here"), help)
        }
        ("stonith", _) => (
            format!("`{agent}` is a fence device, not a resource"),
            "write it into ha.cf as a `stonith_host` line".into(),
        ),
        _ => return None,
    };
    Some((title, help))
}

#[cfg(test)]
mod tests {
    use super::explain_other_agent_syntax;

    /// Harm: an operator uses another cluster manager's syntax, and gets the advice to make `resource.d/systemd:nginx`
    /// executable.
    #[test]
    fn agent_names_in_other_syntaxes_get_a_working_suggestion() {
        for (agent, expected) in [
            ("heartbeat:Filesystem", "write: Filesystem::/dev/sdb1"),
            ("ocf:IPaddr2", "write the address"),
            ("ocf:heartbeat:IPaddr2", "Debian: resource-agents"),
            ("ocf:heartbeat:apache", "Debian: resource-agents"),
            ("ocf:linbit:drbd", "Debian: drbd-utils"),
            ("lsb:apache", "write: apache"),
            ("systemd:nginx", "install the service"),
            ("nginx.service", "install the service"),
            ("systemd:openvpn@", "systemd:openvpn@main"),
            ("stonith:fence_ipmilan", "stonith_host"),
        ] {
            let (_, help) = explain_other_agent_syntax(agent, |name| name == "apache").unwrap_or_default();
            assert!(help.contains(expected), "{agent}: {help}");
        }
        assert_eq!(explain_other_agent_syntax("apache", |_| true), None);
        assert_eq!(explain_other_agent_syntax("web:1", |_| true), None);
    }
}

//! The types of fence devices: which program implements each, and what its name tells about it.

use crate::lex::Word;
use crate::report::{Report, error, warning};
use crate::secret::is_identifier;
use crate::{Environment, FenceKind};
use alloc::format;
use alloc::string::String;

/// Agents of fence-agents, without `fence_`, that control a single machine through its service processor or a cable.
const SINGLE_HOST_AGENTS: [&str; 22] = [
    "alom",
    "amt",
    "amt_ws",
    "drac",
    "idrac",
    "ilo",
    "ilo2",
    "ilo3",
    "ilo3_ssh",
    "ilo4",
    "ilo4_ssh",
    "ilo5",
    "ilo5_ssh",
    "ilo_mp",
    "ilo_ssh",
    "imm",
    "ipmilan",
    "ipmilanplus",
    "rcd_serial",
    "redfish",
    "rsa",
    "rsb",
];

fn base_name(kind: &str) -> &str {
    kind.rsplit('/').next().unwrap_or_default()
}

/// Returns true if the agent ignores the name of the node to fence.
pub(super) fn controls_single_host(kind: &str) -> bool {
    base_name(kind).strip_prefix("fence_").is_some_and(|name| SINGLE_HOST_AGENTS.contains(&name))
}

/// Returns the program of a fence device of this type and its calling convention, or `None` after reporting an error.
pub(crate) fn fence_program(
    environment: &dyn Environment,
    kind: &Word<'_>,
    report: &mut Report,
) -> Option<(String, FenceKind)> {
    let base = base_name(kind.text);
    let is_external = kind.text.starts_with("external/") || kind.text.contains("/external/");
    let convention = match is_external {
        true if !base.is_empty() => FenceKind::Plugin,
        false if base.starts_with("fence_") => FenceKind::Agent,
        false if is_identifier(kind.text) && !kind.text.eq_ignore_ascii_case("disk") => FenceKind::Plugin,
        _ => {
            let title = format!("`{}` is not a supported type of fence device", kind.text);
            let help = "types are fence_NAME (package fence-agents), external/NAME and those of `stonith -L` (package \
                        cluster-glue), and disk";
            report.push(error("bad-stonith-type", kind.span.clone(), title).help(help));
            return None;
        }
    };

    let Some(program) = environment.fence_program(kind.text) else {
        let package = if convention == FenceKind::Agent { "fence-agents" } else { "cluster-glue" };
        let title = format!("there is no program for the fence device `{}`", kind.text);
        report.push(error("no-stonith-program", kind.span.clone(), title).help(match kind.text.starts_with('/') {
            true => "a custom program must be installed and executable on each node that uses it".into(),
            false => format!("install it (package {package}), or write its full path"),
        }));
        return None;
    };

    let caveat = match kind.text {
        "null" => Some((
            "`null` reports success without switching anything off, so two nodes may run the same resource",
            "use it only for tests",
        )),
        "external/sbd" | "fence_sbd" => Some((
            "this device only works while the sbd daemon is running on every node, and Hearth does not start it",
            "`stonith disk` needs no other daemon: see hearth-fencing(7)",
        )),
        _ => None,
    };
    if let Some((title, help)) = caveat {
        report.push(warning("weak-stonith", kind.span.clone(), title).help(help));
    }
    Some((program, convention))
}

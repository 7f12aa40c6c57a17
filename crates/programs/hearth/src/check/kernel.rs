//! Reports what this node's kernel lacks for the address gate.

use hearth_config::{Config, Diagnostic, FileKind, Level};
use hearth_runtime::{GateError, GateMode};

/// Probes the kernel if the configuration uses the address gate, and returns a diagnostic if the kernel limits the
/// gate. Returns `None` if the process lacks the privileges to probe.
///
/// If the kernel does not support the gate, the gate is turned off in `config`, so that the predicted interruptions are
/// those of this node.
pub(super) fn probe_gate(config: &mut Config) -> Option<Diagnostic> {
    let mut resources = config.resources.groups.iter().flat_map(|group| &group.resources);
    if !config.is_gated() || !resources.any(|resource| resource.address().is_some()) {
        return None;
    }

    let (level, code, title, help) = match GateMode::probe() {
        Ok(mode @ GateMode::Fallback) => (Level::Note, "fallback-gate", mode.limitation()?.to_owned(), None),
        Err(error @ GateError::Unsupported { .. }) => {
            config.cluster.gate = false;
            let help = "install the kernel modules nf_tables and nft_fib_inet, or add `gate no` to ha.cf on all nodes";
            (Level::Warning, "no-gate", error.to_string(), Some(help.to_owned()))
        }
        Ok(_) | Err(_) => return None,
    };

    Some(Diagnostic { level, code, file: FileKind::HaCf, span: None, title, label: String::new(), help, fix: None })
}

//! Resets this node through its own kernel (`self_fence`, R-LEASE-6).
//!
//! A write to the trigger immediately resets the machine that the kernel runs on, which for a container is the host.
//! The trigger is therefore opened only outside containers and network namespaces, and only by a daemon with
//! `self_fence` in its ha.cf. Tests use an ordinary file instead.

use anyhow::{anyhow, bail};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

/// The kernel resets the machine when `b` is written to this file. Opening it has no effect.
#[cfg(not(test))]
const SYSRQ_TRIGGER_PATH: &str = "/proc/sysrq-trigger";
/// A path that does not exist, so that no test can reset the machine.
#[cfg(test)]
const SYSRQ_TRIGGER_PATH: &str = "/nonexistent/sysrq-trigger";

/// The initial PID namespace, which has this inode number on every Linux system.
const INITIAL_PID_NAMESPACE: &str = "pid:[4026531836]";

/// Returns the reason why this process must not or cannot reset its machine, or `None` if it can. Does not open the
/// trigger.
pub fn refusal_reason() -> Option<String> {
    let link = |path: &str| std::fs::read_link(path).map(|to| to.display().to_string());
    let read_namespaces = || -> io::Result<[String; 3]> {
        Ok([link("/proc/self/ns/pid")?, link("/proc/self/ns/net")?, link("/proc/1/ns/net")?])
    };
    match read_namespaces() {
        Ok([pid_namespace, net_namespace, init_net_namespace]) => check_environment(
            &pid_namespace,
            &net_namespace,
            &init_net_namespace,
            Path::new(SYSRQ_TRIGGER_PATH).exists(),
        ),
        Err(error) => Some(format!("cannot determine whether this is a container ({error})")),
    }
}

fn check_environment(
    pid_namespace: &str,
    net_namespace: &str,
    init_net_namespace: &str,
    has_trigger: bool,
) -> Option<String> {
    if pid_namespace != INITIAL_PID_NAMESPACE {
        return Some("this is a container, so the reset would hit its host".into());
    }
    if net_namespace != init_net_namespace {
        return Some("this is a network namespace, so the reset would hit the whole machine".into());
    }
    (!has_trigger).then(|| format!("this kernel has no {SYSRQ_TRIGGER_PATH} (CONFIG_MAGIC_SYSRQ)"))
}

/// The open trigger file. It is opened in advance, so that a reset does not depend on a path lookup or a free
/// descriptor.
#[derive(Debug)]
pub(crate) struct ResetTrigger(File);

impl ResetTrigger {
    /// Opens the kernel's trigger file.
    ///
    /// # Errors
    /// The trigger must not be used here (see [`refusal_reason`]), or cannot be opened.
    pub(crate) fn open() -> anyhow::Result<ResetTrigger> {
        if let Some(reason) = refusal_reason() {
            bail!(reason);
        }
        ResetTrigger::open_at(Path::new(SYSRQ_TRIGGER_PATH))
    }

    fn open_at(path: &Path) -> anyhow::Result<ResetTrigger> {
        let opened = OpenOptions::new().write(true).open(path);
        opened.map(ResetTrigger).map_err(|error| anyhow!("{} cannot be opened ({error})", path.display()))
    }

    /// Resets the machine. Returns an error message if the reset did not happen.
    pub(crate) fn reset(&mut self) -> String {
        match self.0.write_all(b"b") {
            Ok(()) => "the kernel accepted the reset command but did not reset this machine".into(),
            Err(error) => format!("the kernel refuses to reset this machine ({error})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_or_lab_node_never_resets_its_host() {
        // Only the host's own namespaces may use the reset trigger (R-LEASE-6).
        let net = "net:[4026531833]";
        assert_eq!(check_environment(INITIAL_PID_NAMESPACE, net, net, true), None);
        for (pid_namespace, net_namespace, has_trigger, expected) in [
            ("pid:[4026532201]", net, true, "container"),
            ("pid:[4026532201]", "net:[4026532300]", true, "container"),
            (INITIAL_PID_NAMESPACE, "net:[4026532300]", true, "network namespace"),
            (INITIAL_PID_NAMESPACE, net, false, "CONFIG_MAGIC_SYSRQ"),
        ] {
            let reason = check_environment(pid_namespace, net_namespace, net, has_trigger);
            assert!(
                reason.as_ref().is_some_and(|reason| reason.contains(expected)),
                "{pid_namespace} {net_namespace}: {reason:?}"
            );
        }
    }

    #[test]
    fn reset_does_not_interrupt_the_last_stage_of_a_stop() {
        assert!(hearth_agents::script::MAX_STOP_OVERRUN <= hearth_config::STOP_OVERRUN);
    }

    #[test]
    fn tests_never_open_the_real_trigger_and_a_reset_writes_one_byte() {
        assert!(ResetTrigger::open().is_err(), "{SYSRQ_TRIGGER_PATH}");
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut trigger = ResetTrigger::open_at(file.path()).unwrap();
        assert_eq!(std::fs::read(file.path()).unwrap(), b"", "opening writes nothing");
        assert!(trigger.reset().contains("did not"));
        assert_eq!(std::fs::read(file.path()).unwrap(), b"b");
    }
}

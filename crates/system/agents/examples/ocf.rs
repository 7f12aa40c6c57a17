//! Runs one action of an OCF agent as `hearthd` would, with the parameters from the environment, and exits with the
//! agent's exit code. This lets `ocf-tester` and `ocft` test the runner (tests/README.md).
//!
//!     ocf PROVIDER TYPE ACTION

use hearth_agents::cancel::Cancel;
use hearth_agents::runner::{AddressFuture, AddressOps, Agents};
use hearth_agents::script::Scripts;
use hearth_types::{
    AddressSpec, AgentClass, NodeName, OnStopFail, OpAction, OpId, OpOutcome, OpRequest, OpTimeouts, ResourceKind,
    ResourceSpec,
};
use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;

/// A placeholder for the address agent, which this program never calls.
struct NoAddresses;

impl AddressOps for NoAddresses {
    fn run<'a>(&'a self, _: &'a OpRequest, _: &'a AddressSpec) -> AddressFuture<'a> {
        Box::pin(std::future::pending())
    }
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [provider, kind, action] = &args[..] else {
        eprintln!("usage: ocf PROVIDER TYPE ACTION");
        return ExitCode::from(2);
    };

    let mut scripts =
        Scripts::with_default_dirs(Path::new("/etc/ha.d"), Path::new("/usr/lib/hearth/resource.d"), NodeName::new("n"));
    if let Some(root) = std::env::var_os("HEARTH_OCF_ROOT") {
        scripts.ocf_root = root.into();
    }
    for name in ["PATH", "HA_RSCTMP", "HA_SBIN_DIR"] {
        scripts.env.extend(std::env::var(name).ok().map(|value| (name.to_owned(), value)));
    }

    let op_action = match action.as_str() {
        "start" => OpAction::Start,
        "stop" => OpAction::Stop,
        // An interval of 0 marks a probe, for which the software need not be installed.
        "monitor" | "status" if std::env::var("OCF_RESKEY_CRM_meta_interval").is_ok_and(|interval| interval != "0") => {
            OpAction::Monitor
        }
        "monitor" | "status" => OpAction::Probe,
        // Only operators and test tools call the other actions, so run the agent directly.
        _ => {
            let agent = scripts.ocf_root.join("resource.d").join(provider).join(kind);
            let error = Command::new(&agent).arg(action).exec();
            eprintln!("{}: {error}", agent.display());
            return ExitCode::from(5);
        }
    };

    let is_param = |name: &str| !name.starts_with("CRM_meta") && !name.starts_with("crm_feature");
    let params = std::env::vars_os().filter_map(|(name, value)| {
        let (name, value) = (name.into_string().ok()?, value.into_string().ok()?);
        let name = name.strip_prefix("OCF_RESKEY_").filter(|name| is_param(name))?;
        Some(format!("{name}={value}"))
    });
    let resource = ResourceSpec {
        id: std::env::var("OCF_RESOURCE_INSTANCE").unwrap_or_else(|_| "default".to_owned()).into(),
        class: AgentClass::Heartbeat,
        agent: format!("ocf:{provider}:{kind}"),
        args: params.collect(),
        kind: ResourceKind::Script,
        exclusive_objects: BTreeSet::new(),
        timeouts: OpTimeouts::default(),
        monitor: Some(Duration::from_secs(10)),
        on_stop_fail: OnStopFail::Block,
        probe_before_add: false,
        is_declared_data: false,
    };

    let timeout = Duration::from_secs(60);
    let request = OpRequest {
        id: OpId(1),
        action: op_action,
        resource: Arc::new(resource),
        timeout,
        lifetime: None,
        not_after: None,
        options: Default::default(),
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let result = runtime.block_on(Agents::new(scripts, Arc::new(NoAddresses)).run(request, Cancel::never()));
    match result.outcome {
        OpOutcome::Ok => ExitCode::SUCCESS,
        OpOutcome::NotRunning => ExitCode::from(7),
        OpOutcome::Failed { code, message } => {
            eprintln!("{message}");
            ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
        }
        OpOutcome::TimedOut { message } => {
            eprintln!("{message}");
            ExitCode::from(1)
        }
        OpOutcome::Cancelled => ExitCode::from(1),
    }
}

//! Tests whether a script, an OCF agent or a systemd unit would start.

use super::service::SystemdService;
use super::trial::call_action;
use super::{Agent, CallingConvention, NOT_INSTALLED, ScriptFile, ScriptSource, find_agent, ocf};
use crate::cancel::Cancel;
use crate::check::run_command;
use crate::process::Termination;
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{Readiness, ReadinessError, ResourceSpec};
use std::io::{self, Read};

/// The properties of a unit that its test needs.
const UNIT_PROPERTIES: &str = "--property=ExecStartPre,ExecStart,EnvironmentFiles,User,Group,DynamicUser,RootDirectory,RootImage,\
    BindPaths,BindReadOnlyPaths,Requires";
/// The number of bytes that are read from a script.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;
/// The exit code of getent(1) for an unknown name.
const GETENT_NOT_FOUND: i32 = 2;

/// Tests the agent of a resource, and returns what was verified.
pub(crate) async fn test_agent(context: &ReadinessContext<'_>, spec: &ResourceSpec) -> Readiness<&'static str> {
    let (scripts, cancel) = (context.scripts, Cancel::never());
    let service = match find_agent(scripts, spec, TEST_TIMEOUT, &cancel).await.map_err(not_tested)? {
        Agent::Unit(service) => service,
        Agent::NoUnit(error) | Agent::NoScript(error) => {
            let mut directories = scripts.resource_dirs.iter().chain(&scripts.init_dirs);
            directories.try_for_each(|directory| context.require_visible(&directory.join(&spec.agent)))?;
            return Err(context.missing_unless_created(format!("{error:#}")));
        }
        Agent::Script(script) => {
            let verified = test_script(context, spec, &script).await?;
            let is_wrapper = || ScriptSource::read(&script.path, script.convention, 0).redirects_to_systemd;
            match SystemdService::for_init_script(scripts, &script, TEST_TIMEOUT, &cancel) {
                Some(service)
                    if is_wrapper() && service.query_unit().await.is_ok_and(|unit| unit.load_state != "not-found") =>
                {
                    service
                }
                _ => return Ok(verified),
            }
        }
    };

    let snapshot = service.snapshot().await.map_err(not_tested)?;
    require_loaded(context, &service.name, &snapshot.unit.load_state)?;
    for unit in snapshot.all() {
        test_unit(context, &service, &unit.name).await?;
    }
    Ok("the programs, users and required units of its unit exist")
}

fn not_tested(error: io::Error) -> ReadinessError {
    ReadinessError::NotTested(error.to_string())
}

async fn test_script(
    context: &ReadinessContext<'_>,
    spec: &ResourceSpec,
    script: &ScriptFile,
) -> Readiness<&'static str> {
    context.test_program(&script.path)?;
    let mut bytes = Vec::new();
    std::fs::File::open(&script.path)
        .and_then(|file| file.take(MAX_SCRIPT_BYTES).read_to_end(&mut bytes))
        .map_err(not_tested)?;
    let text = String::from_utf8_lossy(&bytes);
    if text.is_empty() {
        return Err(ReadinessError::Failed(format!("{} is empty", script.path.display())));
    }

    match script.convention {
        CallingConvention::Ocf if context.may_call_agents && text.contains("validate-all") => {
            return validate(context, spec, script).await.map(|()| "its agent's validate-all has passed");
        }
        // An init script outlasts the removal of its package, and then reports success without starting anything.
        CallingConvention::Lsb if text.matches("DAEMON=").count() == 1 => {
            let daemon = text.lines().find_map(|line| line.strip_prefix("DAEMON=")).map(|path| path.trim_matches('"'));
            let is_literal = |path: &&str| path.starts_with("/usr/") && !path.contains(['$', '`', ' ', '\t', ';']);
            daemon.filter(is_literal).map_or(Ok(()), |daemon| context.test_path(daemon.as_ref()))?;
        }
        _ => {}
    }
    Ok("its script and interpreter are installed")
}

/// Calls `validate-all`. Agents return errors other than "not installed" on healthy backup nodes too.
async fn validate(context: &ReadinessContext<'_>, spec: &ResourceSpec, script: &ScriptFile) -> Readiness {
    let mut values = spec.args.iter().filter_map(|argument| Some(argument.split_once('=')?.1));
    values.try_for_each(|value| context.require_visible(value.as_ref()))?;

    let Some(finished) = call_action(context.scripts, spec, script, "validate-all", TEST_TIMEOUT).await else {
        return Err(ReadinessError::NotTested("validate-all did not finish".into()));
    };

    let describe = |code| ocf::failure_message(&spec.agent, "validate-all", code, "failed", &finished.output);
    Err(match finished.termination {
        Termination::Exited(0) => return Ok(()),
        Termination::Exited(NOT_INSTALLED) => {
            context.excuse(&finished).unwrap_or_else(|| context.missing_unless_created(describe(Some(NOT_INSTALLED))))
        }
        _ => ReadinessError::NotTested(describe(None)),
    })
}

fn require_loaded(context: &ReadinessContext<'_>, unit: &str, load_state: &str) -> Readiness {
    context.require_visible(&std::path::Path::new("/etc/systemd/system").join(unit))?;
    match load_state {
        "loaded" => Ok(()),
        _ => Err(ReadinessError::Failed(format!("systemd cannot load {unit} ({load_state})"))),
    }
}

async fn test_unit(context: &ReadinessContext<'_>, service: &SystemdService, unit: &str) -> Readiness {
    let output =
        service.control.systemctl(&["show", UNIT_PROPERTIES, "--", unit], TEST_TIMEOUT).await.map_err(not_tested)?;
    let values = |name: &'static str| {
        output
            .lines()
            .filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
            .filter(|value| !value.is_empty())
    };

    let required = values("Requires").flat_map(str::split_whitespace);
    let required: Vec<&str> = required.filter(|name| name.ends_with(".service")).collect();
    for other in service.control.query_units(&required).await.map_err(not_tested)? {
        require_loaded(context, &other.name, &other.load_state)?;
    }
    if ["RootDirectory", "RootImage"].into_iter().flat_map(values).next().is_some() {
        return Err(ReadinessError::NotTested(format!("{unit} has its own view of the files")));
    }

    for (property, database) in [("User", "passwd"), ("Group", "group")] {
        let is_static = |name: &&str| name.parse::<u32>().is_err() && values("DynamicUser").all(|value| value == "no");
        let Some(name) = values(property).find(is_static) else { continue };
        let lookup = run_command(context.scripts, "getent", &[database.into(), name.into()], TEST_TIMEOUT).await;
        if lookup.is_ok_and(|(finished, _)| finished.termination == Termination::Exited(GETENT_NOT_FOUND)) {
            return Err(ReadinessError::Failed(format!("{unit} has {property}={name}, which does not exist")));
        }
    }

    let commands =
        values("ExecStartPre").chain(values("ExecStart")).filter(|command| command.contains("; ignore_errors=no ;"));
    let programs = commands.filter_map(|command| Some(command.strip_prefix("{ path=")?.split_once(" ; ")?.0));
    let is_bound = |program: &str| {
        let binds = values("BindPaths").chain(values("BindReadOnlyPaths")).flat_map(str::split_whitespace);
        binds.filter_map(|bind| bind.split(':').nth(1)).any(|target| std::path::Path::new(program).starts_with(target))
    };
    programs.filter(|program| !is_bound(program)).try_for_each(|program| context.test_program(program))?;
    let mut files = values("EnvironmentFiles").filter_map(|file| file.strip_suffix(" (ignore_errors=no)"));
    files.try_for_each(|file| if file.contains(['*', '?', '[']) { Ok(()) } else { context.test_path(file.as_ref()) })
}

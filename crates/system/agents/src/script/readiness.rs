//! Tests whether a script, an OCF agent or a systemd unit would start.

use super::prerequisites::test_service;
use super::service::SystemdService;
use super::validation::validate;
use super::{Agent, CallingConvention, ScriptFile, ScriptSource, containers, find_agent};
use crate::cancel::Cancel;
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{Readiness, ReadinessError, ResourceSpec};
use std::fmt::Display;
use std::io::Read;

/// The number of bytes that are read from a script.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;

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

    test_service(context, &service).await.map(|()| "the prerequisites of its unit are met")
}

/// Returns the result of a test that an error has prevented.
pub(super) fn not_tested(error: impl Display) -> ReadinessError {
    ReadinessError::NotTested(format!("{error:#}"))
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

    if let Some(command) = containers::readiness_command(spec, script, &text) {
        return context.test_command(&command[0], &command[1..]).await.map(|()| "its images are present");
    }
    match script.convention {
        CallingConvention::Ocf if context.may_call_agents && text.contains("validate-all") => {
            return validate(context, spec, script, &text).await.map(|()| "its agent's validate-all has passed");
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

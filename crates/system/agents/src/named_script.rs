//! Runs the `script` lines of ha.cf as keepalived does: without a shell, as the configured user, and only if the program
//! exists and may be trusted. A line that cannot run fails a check, and is skipped in a hook.

use crate::cancel::Cancel;
use crate::process::procfs::find_process;
use crate::process::reason::command_result;
use crate::process::{self, Invocation};
use crate::script::Scripts;
use crate::script::time_limit::NO_LIMIT;
use anyhow::{Context, Result, anyhow, bail, ensure};
use hearth_types::named_script::{NamedScript, STAND_IN_PROCESS, ScriptArgument};
use nix::unistd::{Group, Uid, User};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const DEFAULT_USER: &str = "keepalived_script";
const SET_ID_BITS: u32 = 0o6000;
const STICKY_BIT: u32 = 0o1000;

/// The named scripts of this node.
#[derive(Debug, Default)]
pub struct NamedScripts {
    lines: Vec<NamedScript>,
    /// True if a group needs the stand-in for keepalived. While that is stopped, no script runs as a check.
    has_stand_in: bool,
    /// The warnings that have been logged, so that a hook does not repeat one at every call.
    warnings: Mutex<BTreeSet<String>>,
}

impl NamedScripts {
    /// Creates the set from the lines that apply to this node.
    pub fn new(lines: Vec<NamedScript>, has_stand_in: bool) -> Arc<NamedScripts> {
        Arc::new(NamedScripts { lines, has_stand_in, warnings: Mutex::default() })
    }

    /// Returns the lines of the script `name`.
    pub fn lines<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a NamedScript> {
        self.lines.iter().filter(move |line| line.name == name)
    }

    async fn is_stand_in_stopped(&self) -> bool {
        self.has_stand_in && find_process(STAND_IN_PROCESS).await.is_err()
    }

    fn warn_once(&self, name: &str, reason: &anyhow::Error) {
        let text = format!("the script {name} is skipped: {reason:#}");
        if self.warnings.lock().unwrap_or_else(PoisonError::into_inner).insert(text.clone()) {
            tracing::warn!("{text}");
        }
    }
}

/// Runs the lines of a script as a check, which passes if all of them succeed. Each line may take `timeout`.
pub(crate) async fn run_check(scripts: &Scripts, name: &str, timeout: Duration) -> Result<()> {
    ensure!(!scripts.named.is_stand_in_stopped().await, "keepalived.service is stopped");
    for line in scripts.named.lines(name) {
        let invocation = prepare(scripts, line, ("", 0), timeout).await?;
        command_result(&line.program, &process::run(&invocation, Cancel::never()).await?, timeout)?;
    }
    Ok(())
}

/// Runs the lines of a script that apply to a hook's `state`, and ignores their exit codes.
///
/// Waits at most `wait` for each line. A line that takes longer keeps running for as long as the runtime exists.
pub async fn run_hook(scripts: &Scripts, name: &str, (state, priority): (&str, usize), wait: Duration) {
    let state = if state == "FAULT" && scripts.named.is_stand_in_stopped().await { "STOP" } else { state };
    for line in scripts.named.lines(name).filter(|line| line.state.as_ref().is_none_or(|only| only == state)) {
        match prepare(scripts, line, (state, priority), NO_LIMIT).await {
            Ok(invocation) => {
                let call = tokio::spawn(async move { process::run(&invocation, Cancel::never()).await });
                match tokio::time::timeout(wait, call).await {
                    Ok(Ok(Err(error))) => scripts.named.warn_once(name, &error.into()),
                    Ok(_) => {}
                    Err(_) => {
                        tracing::warn!("the script {name} is still running for {state}; later hooks will not wait")
                    }
                }
            }
            Err(reason) => scripts.named.warn_once(name, &reason),
        }
    }
}

/// Returns the invocation of a line, or the reason why it cannot run.
async fn prepare(scripts: &Scripts, line: &NamedScript, hook: (&str, usize), timeout: Duration) -> Result<Invocation> {
    let text_of = |argument: &ScriptArgument| match argument {
        ScriptArgument::Text(text) => OsString::from(text),
        ScriptArgument::State => hook.0.into(),
        ScriptArgument::Priority => hook.1.to_string().into(),
    };
    let (args, env, line) = (line.arguments.iter().map(text_of).collect(), scripts.base_environment(), line.clone());
    // Looking up an account may block.
    tokio::task::spawn_blocking(move || build_invocation(&line, args, env, timeout)).await?
}

fn build_invocation(
    line: &NamedScript,
    mut args: Vec<OsString>,
    mut env: BTreeMap<String, OsString>,
    timeout: Duration,
) -> Result<Invocation> {
    let (user, gid) = find_account(line)?;
    let (uid, path) = (user.uid.as_raw(), env.get("PATH").cloned().unwrap_or_default());
    let (mut program, metadata) = find_program(&line.program, &path, (uid, gid))?;
    if line.is_secure && (uid == 0 || gid == 0 || metadata.mode() & SET_ID_BITS != 0) {
        program = resolve_securely(&program)?;
    }

    if (uid, gid) != (0, 0) {
        // Changing the user between fork and exec would copy the page tables of the memory-locked daemon.
        let options = [format!("--reuid={uid}"), format!("--regid={gid}"), format!("--groups={gid}")];
        args.splice(0..0, options.map(OsString::from).into_iter().chain([program.into()]));
        program = find_program("setpriv", &path, (0, 0)).map_or_else(|_| "setpriv".into(), |(path, _)| path);
    }

    env.insert("HOME".to_owned(), user.dir.into());
    env.remove("LC_ALL");
    let env = env.into_iter().map(|(name, value)| (name.into(), value)).collect();
    Ok(Invocation { program, args, env, stdin: None, timeout, grace: Duration::ZERO })
}

/// Returns the user and the group id of a line.
fn find_account(line: &NamedScript) -> Result<(User, u32)> {
    let by_name = |name: &str| User::from_name(name).ok().flatten();
    let user = match &line.user {
        Some(name) => by_name(name).with_context(|| format!("there is no user {name}"))?,
        None => by_name(DEFAULT_USER).or(User::from_uid(Uid::from_raw(0))?).context("there is no user root")?,
    };
    let gid = match &line.group {
        Some(name) => Group::from_name(name).ok().flatten().with_context(|| format!("there is no group {name}"))?.gid,
        None => user.gid,
    };
    Ok((user, gid.as_raw()))
}

/// Finds a program that the account may execute. A name without a slash is searched for in `search_path`.
fn find_program(name: &str, search_path: &OsStr, (uid, gid): (u32, u32)) -> Result<(PathBuf, Metadata)> {
    let directories = if name.contains('/') { vec!["/".into()] } else { std::env::split_paths(search_path).collect() };
    let executable = |path: PathBuf| {
        let metadata = path.metadata().ok().filter(Metadata::is_file)?;
        let bits = match () {
            () if uid == 0 => 0o111,
            () if uid == metadata.uid() => 0o100,
            () if gid == metadata.gid() => 0o010,
            () => 0o001,
        };
        (metadata.mode() & bits != 0).then_some((path, metadata))
    };
    let found = directories.iter().map(|directory| directory.join(name)).find_map(executable);
    found.ok_or_else(|| anyhow!("{name} is missing, or not executable for its user"))
}

/// Returns a path of the program that only root can redirect. Fails if another user can change the program.
fn resolve_securely(program: &Path) -> Result<PathBuf> {
    let target = program.canonicalize()?;
    for path in target.ancestors() {
        let metadata = path.metadata()?;
        let is_writable = metadata.mode() & 0o002 != 0 || (metadata.mode() & 0o020 != 0 && metadata.gid() != 0);
        let is_sticky_directory = metadata.is_dir() && metadata.mode() & STICKY_BIT != 0;
        if metadata.uid() != 0 || (is_writable && !is_sticky_directory) {
            bail!("users other than root can change {}", target.display());
        }
    }

    // Keep the name if possible, because programs such as pidof behave according to it.
    let named = target.with_file_name(program.file_name().unwrap_or_default());
    Ok(if named.canonicalize().is_ok_and(|resolved| resolved == target) { named } else { target })
}

//! Check resources, which test whether the service of a group responds. A check leaves nothing running.
//!
//! A check has started once an attempt passes, and has failed when two consecutive attempts fail. A marker file, which
//! lasts until the next boot, records that the check has started. A probe reads this file, because a node that does not
//! own an address can reach the service too, and must not conclude that the service is running locally.

use crate::cancel::Cancel;
use crate::http::{self, BodyExcerpt, Request};
use crate::operation::format_duration;
use crate::process::procfs::find_process;
use crate::process::reason::command_result;
use crate::process::{self, Invocation, ProcessResult};
use crate::script::Scripts;
use anyhow::{Context, Result, anyhow, bail};
use hearth_net::Link;
use hearth_types::resource::check::{HealthCheck, Server};
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceId};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// The time for a single attempt, unless the check has its own `timeout monitor`.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay of a monitor's second attempt. A server that is reloading, or whose files are being replaced, may fail for half a second.
const RETRY_DELAY: Duration = Duration::from_millis(650);
/// The shortest time for which a server may leave both attempts unanswered before it counts as hung.
const EARLY_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between the first two attempts of a start. Each later delay is twice as long.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The time for which a starting check may fail before its response is reported. Most services answer sooner.
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Bytes of a page that are held in memory while searching for the expected text.
const SEARCH_WINDOW: usize = 256 << 10;

/// A callback that learns why the start of a check is waiting, and `None` when that start has ended.
pub type WaitCallback = Box<dyn Fn(&ResourceId, Option<String>) + Send + Sync>;

/// Runs one operation on a check resource.
pub(crate) async fn run(
    scripts: &Scripts,
    request: &OpRequest,
    cancel: &mut Cancel,
    on_wait: &WaitCallback,
) -> OpOutcome {
    let marker = marker_path(scripts, &request.resource.id);
    let check = match HealthCheck::parse(&request.resource.args) {
        Ok(check) => check,
        Err((reason, remedy)) => return OpOutcome::Failed { code: None, message: format!("{reason}; {remedy}") },
    };

    let mut last_report: Option<Instant> = None;
    let began_at = Instant::now();
    let on_failure = |reason: &anyhow::Error| {
        if last_report.map_or(began_at.elapsed() >= FIRST_REPORT_DELAY, |at| at.elapsed() >= REPORT_INTERVAL) {
            last_report = Some(Instant::now());
            on_wait(&request.resource.id, Some(format!("{reason:#}")));
        }
    };
    let operation = async {
        match request.action {
            OpAction::Probe => match marker.try_exists() {
                Ok(true) => OpOutcome::Ok,
                Ok(false) => OpOutcome::NotRunning,
                Err(error) => failure_outcome(format!("{}: {error}", marker.display())),
            },
            OpAction::Monitor => monitor(scripts, &check, request).await,
            OpAction::Start => start(scripts, &check, request, &marker, on_failure).await,
            OpAction::Stop => match fs::remove_file(&marker) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    failure_outcome(format!("{}: {error}", marker.display()))
                }
                _ => OpOutcome::Ok,
            },
            _ => OpOutcome::Ok,
        }
    };

    let outcome = tokio::select! {
        outcome = operation => outcome,
        () = cancel.cancelled() => OpOutcome::Cancelled,
    };
    if last_report.is_some() {
        on_wait(&request.resource.id, None);
    }
    outcome
}

/// Returns the path of the file that records that the check has started.
fn marker_path(scripts: &Scripts, id: &ResourceId) -> PathBuf {
    let dir = scripts.base_environment().remove("HA_RSCTMP").unwrap_or_default();
    Path::new(&dir).join(format!("hearth-check-{}", scripts.process_tracker(id).file_key()))
}

fn failure_outcome(message: String) -> OpOutcome {
    OpOutcome::Failed { code: None, message }
}

/// Returns how long each network check has recently needed at most to pass.
fn response_times() -> MutexGuard<'static, BTreeMap<(PathBuf, ResourceId), Duration>> {
    static RESPONSE_TIMES: Mutex<BTreeMap<(PathBuf, ResourceId), Duration>> = Mutex::new(BTreeMap::new());
    RESPONSE_TIMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records the duration of a check that has passed. A slow response is forgotten after some hundred faster ones.
fn record_response_time(scripts: &Scripts, id: &ResourceId, duration: Duration) {
    let mut times = response_times();
    let slowest = times.entry((scripts.ha_dir.clone(), id.clone())).or_default();
    *slowest = duration.max(*slowest - *slowest / 256);
}

async fn monitor(scripts: &Scripts, check: &HealthCheck<'_>, request: &OpRequest) -> OpOutcome {
    let id = &request.resource.id;
    let is_configured = scripts.configured_timeouts.contains(&(id.clone(), OpAction::Monitor));
    let limit = if is_configured { request.timeout } else { request.timeout.min(ATTEMPT_TIMEOUT * 2 + RETRY_DELAY) };
    let attempt = |delay, timeout| async move {
        tokio::time::sleep(delay).await;
        attempt_check(scripts, check, timeout).await
    };
    let to_outcome =
        |result: Result<()>| result.map_or_else(|error| failure_outcome(format!("{error:#}")), |()| OpOutcome::Ok);
    if check.server().is_none() {
        let timeout = limit.saturating_sub(RETRY_DELAY).max(limit / 2) / 2;
        return match attempt_check(scripts, check, timeout).await {
            Ok(()) => OpOutcome::Ok,
            Err(_) => to_outcome(attempt(RETRY_DELAY, timeout).await),
        };
    }

    // The attempts overlap, so that a slow server has the whole time to respond to the first.
    let (began_at, delay) = (Instant::now(), RETRY_DELAY.min(limit / 2));
    let attempts = async {
        let (mut first, mut second) = (pin!(attempt_check(scripts, check, limit)), pin!(attempt(delay, limit - delay)));
        tokio::select! {
            result = &mut first => if result.is_ok() { result } else { second.await },
            result = &mut second => if result.is_ok() { result } else { first.await },
        }
    };
    let may_end_early =
        request.options.times_out_early && !is_configured && request.timeout == scripts.default_timeouts.monitor;
    let slowest = response_times().get(&(scripts.ha_dir.clone(), id.clone())).copied().filter(|_| may_end_early);
    let early_limit = slowest.map_or(Duration::MAX, |slowest| EARLY_TIMEOUT.max(slowest * 2));
    let Ok(result) = tokio::time::timeout(early_limit, attempts).await else {
        let message = format!("{} did not respond within {}", describe_target(check), format_duration(early_limit));
        return OpOutcome::TimedOut { message };
    };
    to_outcome(result.inspect(|()| record_response_time(scripts, id, began_at.elapsed())))
}

async fn start(
    scripts: &Scripts,
    check: &HealthCheck<'_>,
    request: &OpRequest,
    marker: &Path,
    mut on_failure: impl FnMut(&anyhow::Error),
) -> OpOutcome {
    let timeout = scripts.time_limit(request, Duration::ZERO);
    let deadline = Instant::now() + timeout;
    let (id, mut backoff) = (&request.resource.id, INITIAL_BACKOFF);
    let is_configured = scripts.configured_timeouts.contains(&(id.clone(), OpAction::Monitor));
    let attempt_timeout =
        if is_configured { ATTEMPT_TIMEOUT.max(request.resource.timeouts.monitor) } else { ATTEMPT_TIMEOUT };
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let attempted_at = Instant::now();
        let Err(reason) = attempt_check(scripts, check, remaining.min(attempt_timeout)).await else {
            break record_response_time(scripts, id, attempted_at.elapsed());
        };
        if Instant::now() + backoff >= deadline {
            return failure_outcome(format!(
                "the check did not pass within {}{}: {reason:#}",
                format_duration(timeout),
                crate::script::time_limit::timeout_advice(request)
            ));
        }
        on_failure(&reason);
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }

    let written = marker.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(marker, ""));
    if let Err(error) = written {
        // Without the marker, the next hearthd merely starts the check again.
        tracing::warn!("{}: {error}", marker.display());
    }
    OpOutcome::Ok
}

/// Runs the check once.
///
/// # Errors
/// The check has failed, as the message tells the operator.
pub async fn attempt_check(scripts: &Scripts, check: &HealthCheck<'_>, timeout: Duration) -> Result<()> {
    let operation = async {
        match check {
            HealthCheck::Connect(server) => connect(server).await.map(drop),
            HealthCheck::Http { tls, server, path, text } => {
                let stream = connect(server).await?;
                fetch_page(stream, *tls, server, path, *text)
                    .await
                    .map_err(|reason| anyhow!("{} {reason:#}", describe_target(check)))
            }
            HealthCheck::Process(name) => find_process(name).await.map(drop),
            HealthCheck::Carrier(interface) => check_carrier(interface),
            HealthCheck::Script(name) => crate::named_script::run_check(scripts, name, timeout).await,
            HealthCheck::Command { program, args } => run_command(scripts, program, args, timeout).await?.1,
        }
    };

    // A command has its own timeout, which also kills the processes that it started.
    let limit = if matches!(check, HealthCheck::Command { .. } | HealthCheck::Script(_)) {
        timeout * 2 + ATTEMPT_TIMEOUT
    } else {
        timeout
    };
    let timed_out = |_| bail!("{} did not respond within {}", describe_target(check), format_duration(timeout));
    tokio::time::timeout(limit, operation).await.unwrap_or_else(timed_out)
}

fn describe_target(check: &HealthCheck<'_>) -> String {
    match check {
        HealthCheck::Connect(server) => server.to_string(),
        HealthCheck::Http { tls, server, path, .. } => {
            format!("{}://{server}{path}", if *tls { "https" } else { "http" })
        }
        HealthCheck::Command { program: name, .. }
        | HealthCheck::Process(name)
        | HealthCheck::Carrier(name)
        | HealthCheck::Script(name) => (*name).to_owned(),
    }
}

async fn connect(server: &Server<'_>) -> Result<TcpStream> {
    TcpStream::connect((server.host, server.port)).await.with_context(|| format!("{server} cannot be reached"))
}

/// Requests a page. The error completes a sentence that starts with the URL.
async fn fetch_page(stream: TcpStream, tls: bool, server: &Server<'_>, path: &str, text: Option<&str>) -> Result<()> {
    let authority = server.to_string();
    let host = authority.strip_suffix(if tls { ":443" } else { ":80" }).unwrap_or(&authority);
    let request = Request { tls, is_head: false, host, target: path };
    let response = http::send(stream, request).await.map_err(|error| anyhow!("did not respond: {error}"))?;
    if !response.status.is_success() && !response.status.is_redirection() {
        bail!("responded with HTTP status {}", response.status.as_u16());
    }

    let Some(text) = text else { return Ok(()) };
    let expected = text.to_owned();
    let contains = move |excerpt: &BodyExcerpt| String::from_utf8_lossy(&excerpt.bytes).contains(&expected);
    match response.search_body(SEARCH_WINDOW, contains).await {
        true => Ok(()),
        false => bail!("responded without the expected text `{text}`"),
    }
}

/// Runs a program, and returns its output together with its success or failure.
pub(crate) async fn run_command(
    scripts: &Scripts,
    program: &str,
    args: &[String],
    timeout: Duration,
) -> Result<(ProcessResult, Result<()>)> {
    let env = scripts.base_environment();
    let path = env.get("PATH").and_then(|path| path.to_str()).unwrap_or_default();
    let found = match program.starts_with('/') {
        true => Some(PathBuf::from(program)),
        false => path.split(':').map(|dir| Path::new(dir).join(program)).find(|path| path.is_file()),
    };

    let invocation = Invocation {
        program: found.with_context(|| format!("there is no program {program} in {path}"))?,
        args: args.iter().map(Into::into).collect(),
        env: env.iter().map(|(name, value)| (name.into(), value.clone())).collect(),
        stdin: None,
        timeout,
        grace: Duration::ZERO,
    };
    let finished = process::run(&invocation, Cancel::never()).await?;
    let result = command_result(program, &finished, timeout);
    Ok((finished, result))
}

/// Succeeds if the interface is up and has a link.
fn check_carrier(interface: &str) -> Result<()> {
    let link = Link::query_by_name(interface)
        .with_context(|| format!("the interface {interface} cannot be queried"))?
        .with_context(|| format!("there is no interface {interface}"))?;
    let has_link = link.is_up() && link.flags & libc::IFF_RUNNING as u32 != 0;
    if has_link { Ok(()) } else { bail!("no link on {interface}") }
}

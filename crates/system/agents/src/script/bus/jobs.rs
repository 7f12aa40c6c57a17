//! systemd jobs. A method call only queues the start or stop of a unit; a signal reports the result later.

use super::{MANAGER_INTERFACE, MANAGER_PATH, PROPERTIES_INTERFACE, SYSTEMD_BUS_NAME, connect, with_timeout};
use futures_util::StreamExt;
use std::collections::BTreeSet;
use std::io;
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use zbus::{Connection, MessageStream, ObjectPath, OwnedObjectPath, fdo};

/// Limits the connections for jobs: the bus allows 256 for each user, and other programs need some.
static CONNECTION_PERMITS: Semaphore = Semaphore::const_new(32);
/// Time without a signal after which the jobs are polled: systemd may drop subscribers when it re-executes itself.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The number of signals, for any client's jobs, that may arrive while a method call is pending. A full queue would
/// block its response.
const MAX_QUEUED_SIGNALS: usize = 1024;
const JOB_REMOVED_MATCH_RULE: &str = "type='signal',sender='org.freedesktop.systemd1',\
    interface='org.freedesktop.systemd1.Manager',member='JobRemoved'";

/// The kind of systemd job that starts or stops units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::script) enum UnitJob {
    Start,
    /// A start that neither waits for other jobs nor starts other units.
    StartNow,
    Stop,
    /// A stop that neither waits for other jobs nor stops other units.
    StopNow,
}

impl UnitJob {
    /// Returns the D-Bus method and the job mode.
    fn method(self) -> (&'static str, &'static str) {
        match self {
            UnitJob::Start => ("StartUnit", "replace"),
            UnitJob::StartNow => ("StartUnit", "ignore-dependencies"),
            UnitJob::Stop => ("StopUnit", "replace"),
            UnitJob::StopNow => ("StopUnit", "ignore-dependencies"),
        }
    }

    /// Returns the arguments of `systemctl`.
    pub(in crate::script) fn arguments(self) -> &'static [&'static str] {
        match self {
            UnitJob::Start => &["start"],
            UnitJob::StartNow => &["start", "--job-mode=ignore-dependencies"],
            UnitJob::Stop => &["stop"],
            UnitJob::StopNow => &["stop", "--job-mode=ignore-dependencies"],
        }
    }
}

/// Queues a job for each unit and waits for all of them. Returns the message of the first job that is known to have failed.
///
/// A job can end without a known result, so the caller must query the units afterwards. Dropping the future cancels no job.
///
/// # Errors
/// There is no bus, it stopped responding, or systemd refused the job. Repeating the job with `systemctl` is safe: systemd
/// merges it with the queued one.
pub(in crate::script) async fn run(socket: &Path, job: UnitJob, units: &[&str]) -> io::Result<Option<String>> {
    run_polling(socket, job, units, POLL_INTERVAL).await
}

async fn run_polling(socket: &Path, job: UnitJob, units: &[&str], interval: Duration) -> io::Result<Option<String>> {
    let _permit = CONNECTION_PERMITS.try_acquire().map_err(io::Error::other)?;
    // Use a separate connection, because closing it ends the subscription.
    let bus = connect(socket).await?;
    let (mut signals, mut pending) =
        with_timeout(socket, queue_jobs(&bus, job, units)).await?.map_err(io::Error::other)?;

    let mut failure = None;
    while !pending.is_empty() {
        let Ok(signal) = timeout(interval, signals.next()).await else {
            for path in pending.clone() {
                if with_timeout(socket, is_job_gone(&bus, &path)).await? {
                    pending.remove(&path);
                }
            }
            continue;
        };

        let body = signal.ok_or(io::ErrorKind::UnexpectedEof)?.map_err(io::Error::other)?.body();
        let (_, path, unit, result): (u32, ObjectPath<'_>, &str, &str) =
            body.deserialize().map_err(io::Error::other)?;
        if pending.remove(path.as_str()) && !matches!(result, "done" | "skipped") {
            failure.get_or_insert_with(|| describe_failure(unit, result));
        }
    }
    Ok(failure)
}

/// Returns the stream of `JobRemoved` signals and the object paths of the new jobs.
async fn queue_jobs(bus: &Connection, job: UnitJob, units: &[&str]) -> zbus::Result<(MessageStream, BTreeSet<String>)> {
    // Subscribe first, or the end of a short job is missed.
    let signals =
        MessageStream::for_match_rule(JOB_REMOVED_MATCH_RULE, bus, NonZeroUsize::new(MAX_QUEUED_SIGNALS)).await?;
    bus.call_method(Some(SYSTEMD_BUS_NAME), MANAGER_PATH, Some(MANAGER_INTERFACE), "Subscribe", &()).await?;

    let (method, mode) = job.method();
    let mut paths = BTreeSet::new();
    for unit in units {
        let response = bus
            .call_method(Some(SYSTEMD_BUS_NAME), MANAGER_PATH, Some(MANAGER_INTERFACE), method, &(*unit, mode))
            .await?;
        paths.insert(response.body().deserialize::<OwnedObjectPath>()?.to_string());
    }
    Ok((signals, paths))
}

/// Returns true if systemd confirms that the job no longer exists.
async fn is_job_gone(bus: &Connection, path: &str) -> bool {
    let property = ("org.freedesktop.systemd1.Job", "State");
    let response = bus.call_method(Some(SYSTEMD_BUS_NAME), path, Some(PROPERTIES_INTERFACE), "Get", &property).await;
    matches!(response, Err(zbus::Error::FDO(error)) if matches!(*error, fdo::Error::UnknownObject(_)))
}

fn describe_failure(unit: &str, result: &str) -> String {
    match result {
        "canceled" => format!("Job for {unit} canceled."),
        "timeout" => format!("Job for {unit} timed out."),
        "dependency" => format!("A dependency job for {unit} failed. See 'journalctl -xe' for details."),
        "failed" => format!("Job for {unit} failed."),
        other => format!("Job for {unit} failed ({other})."),
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock::{self, MockAction};
    use super::*;
    use zbus::Message;

    const UNKNOWN_OBJECT: &str = "org.freedesktop.DBus.Error.UnknownObject";

    fn job_path(id: u32) -> OwnedObjectPath {
        OwnedObjectPath::try_from(format!("{MANAGER_PATH}/job/{id}")).unwrap()
    }

    fn job_queued_response(call: &Message) -> MockAction {
        MockAction::Send(Message::method_return(&call.header()).build(&job_path(7)).unwrap())
    }

    fn job_removed_signal(id: u32, result: &str) -> MockAction {
        let signal = Message::signal(MANAGER_PATH, MANAGER_INTERFACE, "JobRemoved");
        MockAction::Send(signal.build(&(id, job_path(id), "web.service", result)).unwrap())
    }

    fn method(call: &Message) -> String {
        call.header().member().unwrap().to_string()
    }

    #[tokio::test]
    async fn start_result_comes_from_its_own_job() {
        for (result, expected) in [("done", None), ("canceled", Some("Job for web.service canceled.".to_owned()))] {
            let directory = tempfile::tempdir().unwrap();
            let socket = mock::spawn_bus(directory.path(), move |call| match method(call).as_str() {
                "StartUnit" => {
                    assert_eq!(call.body().deserialize::<(&str, &str)>().unwrap(), ("web.service", "replace"));
                    vec![job_removed_signal(6, "failed"), job_queued_response(call), job_removed_signal(7, result)]
                }
                _ => vec![mock::empty_response(call)],
            });
            assert_eq!(run(&socket, UnitJob::Start, &["web.service"]).await.unwrap(), expected);
        }
    }

    /// Harm: a job has ended, its signal is lost, and the operation times out.
    #[tokio::test]
    async fn finished_job_is_detected_without_its_signal() {
        let directory = tempfile::tempdir().unwrap();
        let (polled, mut polls) = tokio::sync::mpsc::unbounded_channel();
        // The three polls find the job running, systemd unresponsive, and the job gone.
        let mut errors = [None, Some("org.freedesktop.DBus.Error.NoReply"), Some(UNKNOWN_OBJECT)].into_iter();
        let socket = mock::spawn_bus(directory.path(), move |call| match method(call).as_str() {
            "StopUnit" => vec![job_queued_response(call)],
            "Get" => {
                polled.send(()).unwrap();
                vec![
                    errors
                        .next()
                        .unwrap()
                        .map_or_else(|| mock::empty_response(call), |name| mock::error_response(call, name)),
                ]
            }
            _ => vec![mock::empty_response(call)],
        });
        let result = run_polling(&socket, UnitJob::StopNow, &["web.service"], Duration::from_millis(10)).await;
        assert_eq!(result.unwrap(), None);
        assert_eq!(std::iter::from_fn(|| polls.try_recv().ok()).count(), 3);
    }

    #[tokio::test]
    async fn a_refused_job_and_a_lost_bus_are_errors() {
        let responders: [fn(&Message) -> Vec<MockAction>; 2] = [
            |call| vec![mock::error_response(call, "org.freedesktop.systemd1.UnitMasked")],
            |call| vec![job_queued_response(call), MockAction::Disconnect],
        ];
        for respond in responders {
            let directory = tempfile::tempdir().unwrap();
            let socket = mock::spawn_bus(directory.path(), move |call| match method(call).as_str() {
                "StartUnit" => respond(call),
                _ => vec![mock::empty_response(call)],
            });
            assert!(run(&socket, UnitJob::Start, &["web.service"]).await.is_err());
            assert!(run(&directory.path().join("none"), UnitJob::Start, &["web.service"]).await.is_err());
        }
    }
}

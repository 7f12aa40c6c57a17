//! The control socket, which exchanges JSON lines with clients.
//!
//! Root and the group haclient may send commands; the group hearth-view has read-only access. Request sizes, queues,
//! waiting times and the number of clients are all bounded.

pub(crate) mod clients;
mod earlier_events;

use super::main_request::MainRequest;
use super::reload::Requester;
use crate::admin::transaction::is_transaction;
use crate::messages::LoopSender;
use crate::os::{clock, sys};
use crate::secrets;
use clients::ControlClients;
use hearth_api::{ChangeSource, FileOperation, Reply, Request, TimelineEvent};
use hearth_controller::Input;
use hearth_types::Timestamp;
use jiff::tz::TimeZone;
use nix::unistd::{Gid, Group, Uid, User};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, UCred};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// The maximum size of a request, which must hold the whole of resources.crm as JSON.
const MAX_REQUEST_BYTES: usize = 1 << 20;
/// How long a client may take to send a request, or to read a reply.
pub(super) const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of connected clients.
pub(super) const MAX_CLIENTS: usize = 64;
/// The maximum number of clients that stream changes. The remaining connections are reserved for one-off requests.
pub(super) const MAX_WATCHERS: usize = 48;
/// The maximum number of concurrent group lookups for users other than root.
pub(super) const MAX_PENDING_AUTH: usize = 8;
/// How long the daemon waits at exit for clients to read their last replies.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of queued replies for a slow client. If there are more, the client is disconnected.
pub(super) const MAX_QUEUED_REPLIES: usize = 256;
/// The group whose members may send commands.
const ADMIN_GROUP: &str = "haclient";
/// The group whose members have read-only access. It is meant for web pages and exporters that are reachable over the
/// network.
const VIEWER_GROUP: &str = "hearth-view";

/// The authenticated user behind a connection, and that user's permissions.
struct ClientUser {
    name: String,
    may_modify: bool,
    /// True for root and the daemon's own user, who can read the configuration files anyway.
    may_read_secrets: bool,
}

/// Binds the control socket. An existing socket is replaced, because the storage lock proves that no other daemon is
/// running.
///
/// # Errors
/// The directory is not writable.
pub(crate) fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    let listener = UnixListener::bind(path)?;
    // Let every user connect, so that a rejection can state its reason. A failed `connect` would explain nothing.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))?;
    give_to_admins(path)?;
    Ok(listener)
}

/// Gives a socket to the group haclient, unless that group does not exist or is not mapped into this user namespace.
pub(crate) fn give_to_admins(path: &Path) -> io::Result<()> {
    let Ok(Some(group)) = Group::from_name(ADMIN_GROUP) else { return Ok(()) };
    match chown(path, None, Some(group.gid.as_raw())) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        result => result,
    }
}

/// Accepts connections forever, and spawns a task for each.
pub(crate) async fn serve(
    listener: UnixListener,
    clients: ControlClients,
    to_loop: LoopSender,
    to_main: mpsc::Sender<MainRequest>,
) {
    if let Some(path) = listener.local_addr().ok().and_then(|address| address.as_pathname().map(Path::to_owned)) {
        let inode = std::fs::metadata(&path).map_or(0, |socket| socket.ino());
        let _ = clients.socket.set((path, inode));
    }

    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process is out of file descriptors. Idle clients will release theirs when they time out.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let client = ClientConnection { clients: clients.clone(), to_loop: to_loop.clone(), to_main: to_main.clone() };
        tokio::spawn(client.authorize_and_serve(stream));
    }
}

struct ClientConnection {
    clients: ControlClients,
    to_loop: LoopSender,
    to_main: mpsc::Sender<MainRequest>,
}

impl ClientConnection {
    /// Authorizes the user and then serves the connection. Unauthorized users get no client permit, so they cannot lock
    /// others out.
    async fn authorize_and_serve(self, stream: UnixStream) {
        let Ok(credentials) = stream.peer_cred() else { return };
        let user = if is_privileged_user(&credentials) {
            let name = if credentials.uid() == 0 { "root".to_owned() } else { format!("uid {}", credentials.uid()) };
            ClientUser { name, may_modify: true, may_read_secrets: true }
        } else {
            let Ok(_auth_permit) = self.clients.auth_permits.try_acquire() else {
                return reject_connection(stream, "too many users are connected", "try again").await;
            };
            let groups = sys::peer_groups(stream.as_fd()).unwrap_or_default();
            // The user database may be on the network, so the lookup must not block other clients.
            match tokio::task::spawn_blocking(move || look_up_permissions(&credentials, &groups)).await {
                Ok(Some(user)) => user,
                _ => {
                    let help = format!(
                        "to see the status, join the group {VIEWER_GROUP}; to make changes, run the command as root"
                    );
                    return reject_connection(stream, "this user is not allowed to query the daemon", &help).await;
                }
            }
        };

        let Ok(permit) = self.clients.client_permits.clone().try_acquire_owned() else {
            let text = format!("{MAX_CLIENTS} clients are connected already");
            return reject_connection(stream, &text, "close some of them, or try again").await;
        };
        self.serve(stream, user, permit).await;
    }

    async fn serve(self, stream: UnixStream, user: ClientUser, _permit: OwnedSemaphorePermit) {
        let pid = stream.peer_cred().ok().and_then(|credentials| credentials.pid()).filter(|_| user.may_read_secrets);
        let requester =
            || Requester { user: user.name.clone(), operator: pid.and_then(sudo_user).unwrap_or(user.name.clone()) };
        let (reader, mut writer) = stream.into_split();
        let mut reader = BufReader::new(reader);
        loop {
            let line = match tokio::time::timeout(self.clients.request_timeout, read_line(&mut reader)).await {
                Ok(Ok(Some(line))) => {
                    str::from_utf8(&line).map(|json| secrets::restore_names(json).into()).unwrap_or(line)
                }
                Ok(Ok(None)) | Err(_) => return,
                Ok(Err(error)) => {
                    let reply = refusal_reply(&error.to_string(), None);
                    return drop(write_reply(&mut writer, &reply).await);
                }
            };

            let result = match serde_json::from_slice::<Request>(&line) {
                Ok(Request::State) if !user.may_read_secrets => {
                    write_reply(
                        &mut writer,
                        &refusal_reply("only root may read the cluster state, which holds passwords", None),
                    )
                    .await
                }
                Ok(request) if !user.may_modify && !is_read_only(&request) => {
                    let help = Some("run the command as root".to_owned());
                    write_reply(&mut writer, &refusal_reply("this user has read-only access", help)).await
                }
                Ok(request) if !user.may_read_secrets && changes_files(&request) => {
                    write_reply(
                        &mut writer,
                        &refusal_reply("only root may change, compare or test the files of the nodes", None),
                    )
                    .await
                }
                Ok(Request::Reload { force }) => {
                    let reply = self.send_to_main(|reply_tx| MainRequest::Reload { by: requester(), force, reply_tx });
                    write_reply(&mut writer, &reply.await).await
                }
                Ok(request) if is_transaction(&request) => {
                    let reply =
                        self.send_to_main(|reply_tx| MainRequest::Change { by: requester(), request, reply_tx });
                    let mut reply = reply.await;
                    if let (Reply::Change { review }, false) = (&mut reply, user.may_read_secrets) {
                        review.withhold_files();
                    }
                    write_reply(&mut writer, &reply).await
                }
                Ok(Request::Files { node, operation }) => {
                    write_reply(
                        &mut writer,
                        &self.send_to_main(|reply_tx| MainRequest::Files { node, operation, reply_tx }).await,
                    )
                    .await
                }
                Ok(request) => self.send_to_controller(request, &user.name, &mut reader, &mut writer).await,
                Err(error) => {
                    let help = Some("hearth and hearthd may be of different versions".to_owned());
                    write_reply(&mut writer, &refusal_reply(&format!("the request is not understood: {error}"), help))
                        .await
                }
            };

            if result.is_err() {
                return;
            }
        }
    }

    async fn send_to_main(&self, request: impl FnOnce(oneshot::Sender<Reply>) -> MainRequest) -> Reply {
        let (reply_tx, reply_rx) = oneshot::channel();
        let stopping = || refusal_reply("the daemon is stopping", None);
        if self.to_main.send(request(reply_tx)).await.is_err() {
            return stopping();
        }
        reply_rx.await.unwrap_or_else(|_| stopping())
    }

    /// Forwards a request to the controller and relays its replies. An error means that the connection must be closed.
    async fn send_to_controller(
        &self,
        request: Request,
        by: &str,
        reader: &mut BufReader<OwnedReadHalf>,
        writer: &mut OwnedWriteHalf,
    ) -> io::Result<()> {
        let _watcher_permit =
            match is_streaming(&request).then(|| self.clients.watcher_permits.try_acquire()).transpose() {
                Ok(permit) => permit,
                Err(_) => {
                    let help =
                        "close some instances of `hearth status --watch` or `hearth timeline --follow`".to_owned();
                    return write_reply(
                        writer,
                        &refusal_reply(&format!("{MAX_WATCHERS} clients are already watching"), Some(help)),
                    )
                    .await;
                }
            };

        let (host, is_watching) = (self.clients.host.as_ref(), matches!(request, Request::Watch));
        if let Some(host) = host.filter(|_| is_watching || matches!(request, Request::Status)) {
            host.refresh().await;
        }
        let is_planned_move =
            matches!(request, Request::Move { .. } | Request::NodeStandby { on: true, force: false, .. });
        if let Some(deploy) = self.clients.deploy.get().filter(|_| is_planned_move) {
            Box::pin(deploy.refresh_all_comparisons()).await;
        }
        let mut refreshes = tokio::time::interval(super::host_facts::SHORT_INTERVAL);

        let earlier_events = earlier_events::EarlierEvents::for_request(&request);
        let _request_permit = self.clients.request_permits.acquire().await;
        let (token, mut replies) = self.clients.register_request();
        self.to_loop.send_input(Input::Request { token, request, by: by.to_owned() });

        let result = loop {
            tokio::select! {
                queued = replies.recv() => match queued {
                    Some((mut reply, has_more)) => {
                        earlier_events.add_to(&mut reply);
                        if let Err(error) = write_reply(writer, &reply).await {
                            break Err(error);
                        }
                        if !has_more {
                            break Ok(());
                        }
                    }
                    None => break Err(io::ErrorKind::BrokenPipe.into()),
                },
                _ = refreshes.tick(), if is_watching => if let Some(host) = host.cloned() {
                    tokio::spawn(async move { host.refresh().await });
                },
                unread = reader.fill_buf() => {
                    if unread.is_ok_and(|unread| !unread.is_empty()) {
                        let help = Some("wait for the response, or use another connection".to_owned());
                        // The previous request ends here, whether or not this reply can be written.
                        let _ = write_reply(writer, &refusal_reply("the previous request is still in progress", help)).await;
                    }
                    break Err(io::ErrorKind::BrokenPipe.into());
                }
            }
        };

        self.clients.unregister_request(token);
        if result.is_err() {
            // The client will not read further replies, so the controller can drop the request.
            self.to_loop.send_input(Input::ClientDisconnected { token });
        }
        result
    }
}

/// Returns true if replies to the request continue until the client disconnects.
fn is_streaming(request: &Request) -> bool {
    matches!(request, Request::Watch | Request::Timeline { follow: true, .. })
}

/// Returns true if the request never changes anything.
fn is_read_only(request: &Request) -> bool {
    matches!(request, Request::Status | Request::Watch | Request::Timeline { .. } | Request::Why { .. })
        || matches!(request, Request::History { .. })
}

/// Returns true for the requests of `hearth apply`, `hearth sync` and `hearth drill --dry-run`. They change files or run programs
/// on other nodes, which is equivalent to root access on every node. The probe of a drill only connects to a virtual IP,
/// and a reload does less than a restart.
fn changes_files(request: &Request) -> bool {
    match request {
        Request::AsDrill { order } => changes_files(order),
        Request::Change { change } => !matches!(change.source, ChangeSource::Resources { .. }),
        Request::Files { operation, .. } => {
            !matches!(**operation, FileOperation::ProbeGroup(..) | FileOperation::ReloadService(_))
        }
        _ => matches!(request, Request::CommitVersion { .. }),
    }
}

/// Reads one request. Returns `None` if the client closes the connection before the end of the line.
async fn read_line(reader: &mut BufReader<OwnedReadHalf>) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let count = reader.take(MAX_REQUEST_BYTES as u64 + 1).read_until(b'\n', &mut line).await?;
    if count > MAX_REQUEST_BYTES {
        return Err(io::Error::other(format!("the request is longer than {MAX_REQUEST_BYTES} bytes")));
    }
    Ok((line.last() == Some(&b'\n')).then_some(line))
}

async fn write_reply(writer: &mut OwnedWriteHalf, reply: &Reply) -> io::Result<()> {
    let mut text = serde_json::to_string(reply)?;
    // The cluster state and files are not masked, because a dry run would mistake a masked password for a changed one.
    let has_files = matches!(reply, Reply::Change { review } if review.has_files());
    if !has_files && !matches!(reply, Reply::State { .. } | Reply::Files { .. }) {
        text = secrets::mask_json(&text);
    }
    text.push('\n');
    tokio::time::timeout(CLIENT_TIMEOUT, writer.write_all(text.as_bytes())).await?
}

async fn reject_connection(stream: UnixStream, reason: &str, help: &str) {
    let (_reader, mut writer) = stream.into_split();
    // A failed write needs no handling: the connection is closed either way.
    let _ = write_reply(&mut writer, &refusal_reply(reason, Some(help.to_owned()))).await;
}

fn refusal_reply(reason: &str, help: Option<String>) -> Reply {
    Reply::Refused { reason: reason.to_owned(), help, quorum: false }
}

/// Returns the name of the user who has started a process through sudo.
fn sudo_user(pid: i32) -> Option<String> {
    let environment = std::fs::read(format!("/proc/{pid}/environ")).ok()?;
    let name = environment.split(|byte| *byte == 0).find_map(|variable| variable.strip_prefix(b"SUDO_USER="))?;
    let name = hearth_types::output::to_single_line(&String::from_utf8_lossy(name));
    (!name.is_empty()).then(|| name.chars().take(32).collect())
}

fn is_privileged_user(credentials: &UCred) -> bool {
    credentials.uid() == 0 || credentials.uid() == Uid::effective().as_raw()
}

/// Looks up the permissions of an unprivileged user. Returns `None` if the user is in neither group. May block.
fn look_up_permissions(credentials: &UCred, process_groups: &[Gid]) -> Option<ClientUser> {
    let user = User::from_uid(Uid::from_raw(credentials.uid())).ok().flatten();
    let is_in_group = |name: &str| {
        let Ok(Some(group)) = Group::from_name(name) else { return false };
        let is_listed = user.as_ref().is_some_and(|user| user.gid == group.gid || group.mem.contains(&user.name));
        Gid::from_raw(credentials.gid()) == group.gid || process_groups.contains(&group.gid) || is_listed
    };

    let may_modify = is_in_group(ADMIN_GROUP);
    let name = || user.as_ref().map_or_else(|| format!("uid {}", credentials.uid()), |user| user.name.clone());
    (may_modify || is_in_group(VIEWER_GROUP)).then(|| ClientUser { name: name(), may_modify, may_read_secrets: false })
}

/// Fills in the wall times of a reply, which the controller does not know. The status itself gets the current time.
pub(super) fn fill_in_wall_times(reply: &mut Reply) {
    let stamp_all = |list: &mut Vec<TimelineEvent>| list.iter_mut().for_each(crate::persistence::history::stamp_event);
    match reply {
        Reply::Status { status } => {
            status.wall_ms = clock::wall_ms(clock::now());
            let now_ms = status.wall_ms;
            status.fill_in_failover_time(|at_ms| format_local_time(at_ms, now_ms, &TimeZone::system()));
            for failure in &mut status.failures {
                failure.wall_ms = failure.reported_ms.unwrap_or_else(|| boot_to_wall_ms(failure.wall_ms));
            }
            // Zero means that the change happened at an unknown time before this daemon started.
            if let Some(change) = status.last_change.as_mut().filter(|change| change.wall_ms > 0) {
                change.wall_ms = boot_to_wall_ms(change.wall_ms);
            }
        }
        Reply::Timeline { events: list, .. } => stamp_all(list),
        Reply::Why { why } => {
            why.history.iter_mut().chain(why.latest.as_deref_mut()).for_each(crate::persistence::history::stamp_event)
        }
        Reply::History { .. }
        | Reply::Files { .. }
        | Reply::Change { .. }
        | Reply::ChangeFailed { .. }
        | Reply::NodesPrepared { .. } => {}
        Reply::State { .. } | Reply::Done { .. } | Reply::Refused { .. } | Reply::Conflict | Reply::Failed { .. } => {}
    }
}

/// Returns `at 17:43 CET`, with the date if that is not today. The zone is named because the reader may be in another one.
fn format_local_time(at_ms: u64, now_ms: u64, zone: &TimeZone) -> Option<String> {
    let zoned = |ms: u64| {
        Some(jiff::Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok()?.to_zoned_datetime(zone.clone()))
    };
    let (at, now) = (zoned(at_ms)?, zoned(now_ms)?);
    Some(at.strftime(if at.date() == now.date() { "at %H:%M %Z" } else { "on %b %-d at %H:%M %Z" }).to_string())
}

/// Converts milliseconds on CLOCK_BOOTTIME, which the controller stores in wall-time fields, to milliseconds since the
/// Unix epoch.
fn boot_to_wall_ms(ms: u64) -> u64 {
    clock::wall_ms(Timestamp(ms.saturating_mul(1_000_000)))
}

#[cfg(test)]
mod tests;

//! The control socket: JSON lines, root and group haclient, bounded in every direction. Group hearth-view only looks.

mod availability;
mod conditions;
mod outage_histograms;
mod state_disk;

use crate::clock;
use crate::messages::Post;
use crate::reload::{Job, Outcome};
use crate::secrets;
use availability::Availability;
use hearth_control::{FileOperation, Reply, Request, TimelineEvent};
use hearth_controller::Input;
use hearth_types::Timestamp;
use nix::unistd::{Gid, Group, Uid, User};
use outage_histograms::OutageHistograms;
use state_disk::StateDisk;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, UCred};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// Longest request: the whole of resources.crm, in JSON.
const LONGEST: usize = 1 << 20;
/// How long a client may take to say what it wants, and to take an answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// Clients at once.
const CLIENTS: usize = 64;
/// Clients at once that are told every change: the other seats are for those who ask once and go.
const WATCHERS: usize = 48;
/// Users other than root whose right to ask is looked up at once.
const AT_THE_DOOR: usize = 8;
/// How long the end of the daemon waits until its last answers are taken.
const FAREWELL: Duration = Duration::from_secs(1);
/// Answers that wait for a slow client; beyond them it is dropped.
const ANSWERS: usize = 256;
/// The group whose members may ask for anything.
const GROUP: &str = "haclient";
/// The group whose members may look and order nothing: pages and exporters that others can reach.
const VIEWERS: &str = "hearth-view";

type Answer = (Box<Reply>, bool);

/// Who waits for an answer.
#[derive(Clone)]
pub(crate) struct Askers {
    waiting: Arc<Mutex<BTreeMap<u64, mpsc::Sender<Answer>>>>,
    next: Arc<AtomicU64>,
    patience: Duration,
    /// One permit for each client.
    seats: Arc<Semaphore>,
    /// One permit for each client that waits for an answer.
    asking: Arc<Semaphore>,
    /// One permit for each client that is told every change.
    watching: Arc<Semaphore>,
    /// One permit for each user that is looked up.
    door: Arc<Semaphore>,
    /// How much of the time each group was served.
    served: Arc<Mutex<Availability>>,
    /// The durations of their outages since this daemon started.
    outages: Arc<Mutex<OutageHistograms>>,
    /// Something happened that may change that.
    happened: Arc<Notify>,
    state_disk: Arc<StateDisk>,
    /// The socket, and its number in the file system, to be taken away at an orderly end: one that is left says that this
    /// daemon died.
    socket: Arc<OnceLock<(PathBuf, u64)>>,
    /// The commit that this daemon was built from, if known.
    commit: Option<&'static str>,
}

impl Default for Askers {
    fn default() -> Askers {
        let permits = |count| Arc::new(Semaphore::new(count));
        Askers {
            waiting: Arc::default(),
            next: Arc::default(),
            patience: PATIENCE,
            seats: permits(CLIENTS),
            asking: permits(CLIENTS),
            watching: permits(WATCHERS),
            door: permits(AT_THE_DOOR),
            served: Arc::default(),
            outages: Arc::default(),
            happened: Arc::default(),
            state_disk: Arc::default(),
            socket: Arc::default(),
            commit: None,
        }
    }
}

/// Who asks, and what for.
struct Asker {
    name: String,
    orders: bool,
    /// True for root and the daemon's own user, who can read the configuration files anyway.
    sees_secrets: bool,
}

/// A request to the main thread about configuration files.
pub(crate) enum MainRequest {
    /// `hearth reload`.
    Reload { by: String, force: bool, answer: oneshot::Sender<Reply> },
    /// [`Request::Files`].
    Files { node: String, operation: Box<FileOperation>, answer: oneshot::Sender<Reply> },
    /// A reload for [`crate::deploy`].
    Load { job: Job, answer: oneshot::Sender<Result<Outcome, String>> },
}

impl Askers {
    /// Creates an empty set of clients. Every status that they receive names `commit`.
    pub(crate) fn new(commit: Option<&'static str>) -> Askers {
        Askers { commit, ..Askers::default() }
    }

    /// Hands an answer to whoever asked; wall times are filled in.
    pub(crate) fn answer(&self, token: u64, mut reply: Box<Reply>, more: bool) {
        fill_in(&mut reply);
        if let Reply::Status { status } = &mut *reply {
            status.commit = self.commit.map(str::to_owned);
            self.add_history(status);
            self.state_disk.add_warning(status);
        }
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = waiting.get(&token).is_some_and(|client| client.try_send((reply, more)).is_ok());
        if !sent || !more {
            waiting.remove(&token);
        }
    }

    /// No further answers: waits a moment until the last ones are taken.
    pub(crate) async fn finish(&self) {
        if let Some((path, number)) = self.socket.get() {
            // The next daemon may be here already, with a socket of its own. Whoever cannot take his away leaves it to it.
            let is_ours = std::fs::metadata(path).is_ok_and(|now| now.ino() == *number);
            let _ = if is_ours { std::fs::remove_file(path) } else { Ok(()) };
        }
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).clear();
        // Whoever takes longer is not waited for.
        let _ = tokio::time::timeout(FAREWELL, self.asking.acquire_many(CLIENTS as u32)).await;
    }

    fn register(&self) -> (u64, mpsc::Receiver<Answer>) {
        let token = self.next.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, receiver) = mpsc::channel(ANSWERS);
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).insert(token, sender);
        (token, receiver)
    }

    fn forget(&self, token: u64) {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&token);
    }
}

/// Makes the socket. A dead daemon's one is replaced; the storage lock has shown that no other one lives.
///
/// # Errors
/// The folder cannot be written.
pub(crate) fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    // Everybody may connect and is told why not: a refused connect says nothing.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))?;
    if let Ok(Some(group)) = Group::from_name(GROUP) {
        chown(path, None, Some(group.gid.as_raw()))?;
    }
    Ok(listener)
}

/// Serves for ever.
pub(crate) async fn serve(listener: UnixListener, askers: Askers, post: Post, main: mpsc::Sender<MainRequest>) {
    if let Some(path) = listener.local_addr().ok().and_then(|address| address.as_pathname().map(Path::to_owned)) {
        let number = std::fs::metadata(&path).map_or(0, |socket| socket.ino());
        let _ = askers.socket.set((path, number));
    }
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Out of descriptors: those that are here end within their patience.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let client = Client { askers: askers.clone(), post: post.clone(), main: main.clone() };
        tokio::spawn(client.admit(stream));
    }
}

struct Client {
    askers: Askers,
    post: Post,
    main: mpsc::Sender<MainRequest>,
}

impl Client {
    /// Strangers take no seat, so that they cannot keep anybody out.
    async fn admit(self, stream: UnixStream) {
        let Ok(credentials) = stream.peer_cred() else { return };
        let by = if is_trusted(&credentials) {
            let name = if credentials.uid() == 0 { "root".to_owned() } else { format!("uid {}", credentials.uid()) };
            Asker { name, orders: true, sees_secrets: true }
        } else {
            let Ok(_turn) = self.askers.door.try_acquire() else {
                return say_no(stream, "too many users are connected", "try again").await;
            };
            // Names may come over a network; the daemon answers others meanwhile.
            match tokio::task::spawn_blocking(move || permitted(&credentials)).await {
                Ok(Some(asker)) => asker,
                _ => {
                    let help = format!("run the command as root or as a member of group {GROUP}");
                    return say_no(stream, "this user is not allowed to query the daemon", &help).await;
                }
            }
        };
        let Ok(seat) = self.askers.seats.clone().try_acquire_owned() else {
            let text = format!("{CLIENTS} clients are connected already");
            return say_no(stream, &text, "close some of them, or try again").await;
        };
        self.serve(stream, by, seat).await;
    }

    async fn serve(self, stream: UnixStream, by: Asker, _seat: OwnedSemaphorePermit) {
        let (reader, mut writer) = stream.into_split();
        let mut reader = BufReader::new(reader);
        loop {
            let line = match tokio::time::timeout(self.askers.patience, line(&mut reader)).await {
                Ok(Ok(Some(line))) => str::from_utf8(&line).map(|it| secrets::restore_names(it).into()).unwrap_or(line),
                Ok(Ok(None)) | Err(_) => return,
                Ok(Err(error)) => {
                    let reply = refused(&error.to_string(), None);
                    return drop(write(&mut writer, &reply).await);
                }
            };
            let done = match serde_json::from_slice::<Request>(&line) {
                Ok(Request::State) if !by.sees_secrets => {
                    write(&mut writer, &refused("only root may read the cluster state, which holds passwords", None))
                        .await
                }
                Ok(request) if !by.orders && !only_looks(&request) => {
                    let help = Some(format!("run the command as root or as a member of group {GROUP}"));
                    write(&mut writer, &refused("this user has read-only access", help)).await
                }
                Ok(request) if !by.sees_secrets && changes_files(&request) => {
                    write(&mut writer, &refused("only root may change the files of other nodes", None)).await
                }
                Ok(Request::Reload { force }) => {
                    let reply = self.ask_main(|answer| MainRequest::Reload { by: by.name.clone(), force, answer });
                    write(&mut writer, &reply.await).await
                }
                Ok(Request::Files { node, operation }) => {
                    write(&mut writer, &self.ask_main(|answer| MainRequest::Files { node, operation, answer }).await)
                        .await
                }
                Ok(request) => self.ask(request, &by.name, &mut reader, &mut writer).await,
                Err(error) => {
                    let help = Some("hearth and hearthd may be of different versions".to_owned());
                    write(&mut writer, &refused(&format!("the request is not understood: {error}"), help)).await
                }
            };
            if done.is_err() {
                return;
            }
        }
    }

    async fn ask_main(&self, request: impl FnOnce(oneshot::Sender<Reply>) -> MainRequest) -> Reply {
        let (answer, answered) = oneshot::channel();
        let stopping = || refused("the daemon is stopping", None);
        if self.main.send(request(answer)).await.is_err() {
            return stopping();
        }
        answered.await.unwrap_or_else(|_| stopping())
    }

    async fn ask(
        &self,
        request: Request,
        by: &str,
        reader: &mut BufReader<OwnedReadHalf>,
        writer: &mut OwnedWriteHalf,
    ) -> io::Result<()> {
        let _watching = match is_for_long(&request).then(|| self.askers.watching.try_acquire()).transpose() {
            Ok(permit) => permit,
            Err(_) => {
                let help = "close some instances of `hearth status --watch` or `hearth timeline --follow`".to_owned();
                return write(writer, &refused(&format!("{WATCHERS} clients are already watching"), Some(help))).await;
            }
        };
        if matches!(request, Request::Status | Request::Watch) {
            self.askers.state_disk.measure().await;
        }
        let _asking = self.askers.asking.acquire().await;
        let (token, mut answers) = self.askers.register();
        self.post.input(Input::Request { token, request, by: by.to_owned() });
        let result = loop {
            tokio::select! {
                answer = answers.recv() => match answer {
                    Some((reply, more)) => {
                        if let Err(error) = write(writer, &reply).await {
                            break Err(error);
                        }
                        if !more {
                            break Ok(());
                        }
                    }
                    None => break Err(io::ErrorKind::BrokenPipe.into()),
                },
                said = reader.fill_buf() => {
                    if said.is_ok_and(|said| !said.is_empty()) {
                        let help = Some("wait for the response, or use another connection".to_owned());
                        // Whether it is taken or not: the request before ends here.
                        let _ = write(writer, &refused("the previous request is still in progress", help)).await;
                    }
                    break Err(io::ErrorKind::BrokenPipe.into());
                }
            }
        };
        self.askers.forget(token);
        if result.is_err() {
            // Nobody hears the rest: the controller forgets it.
            self.post.input(Input::RequestEnded { token });
        }
        result
    }
}

/// Whether the answer ends only when the client goes.
fn is_for_long(request: &Request) -> bool {
    matches!(request, Request::Watch | Request::Timeline { follow: true, .. })
}

/// Whether a request changes nothing, whatever comes of it.
fn only_looks(request: &Request) -> bool {
    matches!(request, Request::Status | Request::Watch | Request::Timeline { .. } | Request::Why { .. })
        || matches!(request, Request::History { .. })
}

/// Returns true for the requests of `hearth apply`, which amount to root's rights on every node.
fn changes_files(request: &Request) -> bool {
    match request {
        Request::AsDrill { order } => changes_files(order),
        _ => matches!(request, Request::Files { .. } | Request::CommitVersion { .. }),
    }
}

async fn line(reader: &mut BufReader<OwnedReadHalf>) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let count = reader.take(LONGEST as u64 + 1).read_until(b'\n', &mut line).await?;
    if count > LONGEST {
        return Err(io::Error::other(format!("the request is longer than {LONGEST} bytes")));
    }
    Ok((line.last() == Some(&b'\n')).then_some(line))
}

async fn write(writer: &mut OwnedWriteHalf, reply: &Reply) -> io::Result<()> {
    let mut text = serde_json::to_string(reply)?;
    // A dry run would take a masked password for a changed one.
    if !matches!(reply, Reply::State { .. } | Reply::Files { .. }) {
        text = secrets::mask(&text);
    }
    text.push('\n');
    tokio::time::timeout(PATIENCE, writer.write_all(text.as_bytes())).await?
}

async fn say_no(stream: UnixStream, reason: &str, help: &str) {
    let (_reader, mut writer) = stream.into_split();
    // Whoever does not take it is none the wiser, and gone.
    let _ = write(&mut writer, &refused(reason, Some(help.to_owned()))).await;
}

fn refused(reason: &str, help: Option<String>) -> Reply {
    Reply::Refused { reason: reason.to_owned(), help, quorum: false }
}

fn is_trusted(credentials: &UCred) -> bool {
    credentials.uid() == 0 || credentials.uid() == Uid::effective().as_raw()
}

/// A user that may ask; none for others.
fn permitted(credentials: &UCred) -> Option<Asker> {
    let user = User::from_uid(Uid::from_raw(credentials.uid())).ok().flatten();
    let is_in = |name: &str| {
        let Ok(Some(group)) = Group::from_name(name) else { return false };
        let named = user.as_ref().is_some_and(|user| user.gid == group.gid || group.mem.contains(&user.name));
        Gid::from_raw(credentials.gid()) == group.gid || named
    };
    let orders = is_in(GROUP);
    let name = || user.as_ref().map_or_else(|| format!("uid {}", credentials.uid()), |user| user.name.clone());
    (orders || is_in(VIEWERS)).then(|| Asker { name: name(), orders, sees_secrets: false })
}

/// Wall times are the runtime's: the controller knows none. What carries no moment of its own is now.
fn fill_in(reply: &mut Reply) {
    let events = |events: &mut Vec<TimelineEvent>| events.iter_mut().for_each(crate::history::stamp);
    match reply {
        Reply::Status { status } => {
            status.wall_ms = clock::wall_ms(clock::now());
            for failure in &mut status.failures {
                failure.wall_ms = failure.reported_ms.unwrap_or_else(|| of_boot(failure.wall_ms));
            }
            // Zero: it was before this run, and nobody knows when.
            if let Some(change) = status.last_change.as_mut().filter(|change| change.wall_ms > 0) {
                change.wall_ms = of_boot(change.wall_ms);
            }
        }
        Reply::Timeline { events: list, .. } => events(list),
        Reply::Why { why } => why.history.iter_mut().chain(why.latest.as_deref_mut()).for_each(crate::history::stamp),
        Reply::History { .. } | Reply::Files { .. } => {}
        Reply::State { .. } | Reply::Done { .. } | Reply::Refused { .. } | Reply::Overtaken | Reply::Failed { .. } => {}
    }
}

/// The controller writes milliseconds of its own clock where only a wall time has a field.
fn of_boot(ms: u64) -> u64 {
    clock::wall_ms(Timestamp(ms.saturating_mul(1_000_000)))
}

#[cfg(test)]
mod tests;

//! Tests the control socket with clients that are numerous, slow, disconnected or send oversized requests. The test
//! acts as the core loop.

use super::*;
use crate::messages::{LoopMessage, Mailbox, create_mailbox};
use std::future::Future;
use tokio::io::Lines;

/// The maximum time to wait for an expected event.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

struct TestDaemon {
    directory: tempfile::TempDir,
    clients: ControlClients,
    to_loop: LoopSender,
    mailbox: Mailbox,
}

impl TestDaemon {
    fn start(request_timeout: Duration) -> TestDaemon {
        let directory = tempfile::tempdir().unwrap();
        let listener = listen(&directory.path().join("control")).unwrap();
        let clients = ControlClients { request_timeout, ..ControlClients::default() };
        let (to_loop, mailbox) = create_mailbox().unwrap();
        let (reload, reloads) = mpsc::channel(1);
        drop(reloads);
        tokio::spawn(serve(listener, clients.clone(), to_loop.clone(), reload));
        TestDaemon { directory, clients, to_loop, mailbox }
    }

    async fn connect(&self) -> TestClient {
        let stream = UnixStream::connect(self.directory.path().join("control")).await.unwrap();
        let (reader, writer) = stream.into_split();
        TestClient { lines: BufReader::new(reader).lines(), writer }
    }

    /// Waits for the next input to the core loop, and lets the client tasks run in the meantime.
    async fn next_input(&mut self) -> Input {
        let wait = async {
            loop {
                match self.mailbox.try_recv() {
                    Some(LoopMessage::Input(input)) => return *input,
                    Some(_) => panic!("clients cause inputs only"),
                    None => tokio::task::yield_now().await,
                }
            }
        };
        with_timeout("an input", wait).await
    }

    async fn next_token(&mut self) -> u64 {
        match self.next_input().await {
            Input::Request { token, .. } => token,
            other => panic!("not a request: {other:?}"),
        }
    }
}

struct TestClient {
    lines: Lines<BufReader<OwnedReadHalf>>,
    writer: OwnedWriteHalf,
}

impl TestClient {
    async fn send(&mut self, request: &Request) {
        let mut line = serde_json::to_vec(request).unwrap();
        line.push(b'\n');
        with_timeout("the request to be written", self.writer.write_all(&line)).await.unwrap();
    }

    /// Returns the next reply, or `None` if the daemon has closed the connection.
    async fn next_reply(&mut self) -> Option<Reply> {
        let line = with_timeout("a reply", self.lines.next_line()).await;
        line.ok().flatten().map(|line| serde_json::from_str(&line).unwrap())
    }

    async fn next_refusal(&mut self) -> String {
        match self.next_reply().await {
            Some(Reply::Refused { reason, .. }) => reason,
            other => panic!("not refused: {other:?}"),
        }
    }
}

async fn with_timeout<T>(description: &str, wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_TIMEOUT, wait)
        .await
        .unwrap_or_else(|_| panic!("waited {WAIT_TIMEOUT:?} for: {description}"))
}

fn block_on(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

fn done_reply(text: &str) -> Box<Reply> {
    Box::new(Reply::Done { text: text.into(), took_ms: 0, notes: Vec::new() })
}

fn is_done(reply: Option<Reply>, expected: &str) -> bool {
    matches!(reply, Some(Reply::Done { text, .. }) if text == expected)
}

#[test]
fn disconnect_while_waiting_ends_the_request() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let waiting = [
            Request::Watch,
            Request::Timeline { last: None, subject: None, follow: true },
            Request::Failback { wait: true },
        ];
        for request in waiting {
            let mut client = daemon.connect().await;
            client.send(&request).await;
            let token = daemon.next_token().await;
            daemon.clients.send_reply(token, done_reply("first"), true);
            assert!(is_done(client.next_reply().await, "first"));
            drop(client);
            assert!(matches!(daemon.next_input().await, Input::ClientDisconnected { token: ended } if ended == token));
        }
    });
}

/// Harm: a watcher that sends a second request and then disconnects is sent every change forever, and such requests
/// accumulate.
#[test]
fn disconnect_after_a_second_request_ends_the_first() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut client = daemon.connect().await;
        client.send(&Request::Watch).await;
        let token = daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("first"), true);
        assert!(is_done(client.next_reply().await, "first"));
        client.send(&Request::Status).await;
        drop(client);
        assert!(matches!(daemon.next_input().await, Input::ClientDisconnected { token: ended } if ended == token));
    });
}

/// Harm: an attacker who compromises a status page can also stop the cluster's services.
#[test]
fn read_only_user_cannot_send_commands() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let (to_main, _requests) = mpsc::channel(1);
        let client = ClientConnection { clients: daemon.clients.clone(), to_loop: daemon.to_loop.clone(), to_main };
        let (viewer_end, daemon_end) = UnixStream::pair().unwrap();
        let permit = daemon.clients.client_permits.clone().try_acquire_owned().unwrap();
        tokio::spawn(client.serve(
            daemon_end,
            ClientUser { name: "page".into(), may_modify: false, may_read_secrets: false },
            permit,
        ));
        let (reader, writer) = viewer_end.into_split();
        let mut viewer = TestClient { lines: BufReader::new(reader).lines(), writer };
        for command in
            [Request::Stop, Request::Reload { force: false }, Request::Clear { resource: None }, Request::AlertTest]
        {
            viewer.send(&command).await;
            assert!(viewer.next_refusal().await.contains("read-only access"), "{command:?}");
        }
        viewer.send(&Request::State).await;
        assert!(viewer.next_refusal().await.contains("only root"));
        viewer.send(&Request::Status).await;
        let token = daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("looked"), false);
        assert!(is_done(viewer.next_reply().await, "looked"));
    });
}

/// Harm: a member of haclient installs a program on every node, or reads the passwords in their files.
#[test]
fn haclient_may_change_only_resources_and_receives_no_files() {
    block_on(async {
        let daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let (to_main, mut requests) = mpsc::channel(1);
        let client = ClientConnection { clients: daemon.clients.clone(), to_loop: daemon.to_loop.clone(), to_main };
        let (operator_end, daemon_end) = UnixStream::pair().unwrap();
        let permit = daemon.clients.client_permits.clone().try_acquire_owned().unwrap();
        let user = ClientUser { name: "operator".into(), may_modify: true, may_read_secrets: false };
        tokio::spawn(client.serve(daemon_end, user, permit));
        let (reader, writer) = operator_end.into_split();
        let mut operator = TestClient { lines: BufReader::new(reader).lines(), writer };

        let request = |source| {
            let change =
                hearth_api::ChangeRequest { source, comment: None, options: Default::default(), confirmed: None };
            Request::Change { change: Box::new(change) }
        };
        for source in [ChangeSource::Files(Default::default()), ChangeSource::Version(None)] {
            operator.send(&request(source)).await;
            assert!(operator.next_refusal().await.contains("only root"));
        }

        operator.send(&request(ChangeSource::Resources { before: 0, text: String::new() })).await;
        let Some(MainRequest::Change { reply_tx, .. }) = with_timeout("the change", requests.recv()).await else {
            panic!("the change was not passed on");
        };
        let files = serde_json::json!({ "ha_cf": "private", "modes": {} });
        let script = hearth_api::ReferencedFile { hex: "private".into(), ..Default::default() };
        let check = hearth_api::FileCheck {
            equivalent_files: serde_json::from_value(files.clone()).unwrap(),
            copies: [("script".to_owned(), Some(script))].into(),
            ..Default::default()
        };
        let review = serde_json::json!({
            "history": { "versions": [], "local": "a", "online": [], "offline": [], "is_current": true, "is_settled": true },
            "files": files, "previous": files, "running": [["a", files]], "checks": [["a", check]],
            "copies": [], "has_changes": true, "is_irreversible": false, "fingerprint": "to-confirm",
        });
        reply_tx.send(Reply::Change { review: serde_json::from_value(review).unwrap() }).unwrap();
        let reply = serde_json::to_string(&operator.next_reply().await).unwrap();
        assert!(reply.contains("to-confirm") && !reply.contains("private"), "{reply}");
    });
}

/// Harm: every user who may read the status learns the password of the database.
#[test]
fn password_in_a_name_is_masked_in_replies_and_restored_in_requests() {
    block_on(async {
        let name = "db::--password=hidden-from-clients";
        let masked = format!("db::--password={}", "*".repeat("hidden-from-clients".len()));
        secrets::collect_names([name]);
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut client = daemon.connect().await;
        client.send(&Request::Why { resource: masked.clone() }).await;
        let Input::Request { token, request: Request::Why { resource }, .. } = daemon.next_input().await else {
            panic!()
        };
        assert_eq!(resource, name);
        daemon.clients.send_reply(token, done_reply(&format!("{name} runs")), false);
        assert!(is_done(client.next_reply().await, &format!("{masked} runs")));
    });
}

#[test]
fn disconnect_after_the_last_reply_causes_no_input() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut client = daemon.connect().await;
        client.send(&Request::Status).await;
        let token = daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("all"), false);
        assert!(is_done(client.next_reply().await, "all"));
        // The same connection can send another request.
        client.send(&Request::Stop).await;
        let token = daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("stopped"), false);
        assert!(is_done(client.next_reply().await, "stopped"));
        drop(client);
        let mut other = daemon.connect().await;
        other.send(&Request::Status).await;
        daemon.next_token().await;
    });
}

#[test]
fn timeout_disconnects_idle_clients_but_not_waiting_ones() {
    block_on(async {
        let mut daemon = TestDaemon::start(Duration::from_millis(20));
        let mut waiting = daemon.connect().await;
        waiting.send(&Request::Watch).await;
        let token = daemon.next_token().await;
        // Five idle clients in turn are disconnected, so five timeouts have passed.
        for _ in 0..5 {
            assert_eq!(daemon.connect().await.next_reply().await, None);
        }
        daemon.clients.send_reply(token, done_reply("late"), true);
        assert!(is_done(waiting.next_reply().await, "late"));
        daemon.clients.send_reply(token, done_reply("later"), false);
        assert!(is_done(waiting.next_reply().await, "later"));
    });
}

#[test]
fn request_is_limited_to_1_mib() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let of_length = |length: usize| {
            let frame = serde_json::to_vec(&Request::Why { resource: String::new() }).unwrap().len();
            Request::Why { resource: "x".repeat(length - frame - 1) }
        };
        let mut client = daemon.connect().await;
        client.send(&of_length(MAX_REQUEST_BYTES)).await;
        daemon.next_token().await;
        let mut client = daemon.connect().await;
        // The daemon may close the connection before it has read everything.
        let mut line = serde_json::to_vec(&of_length(MAX_REQUEST_BYTES + 1)).unwrap();
        line.push(b'\n');
        let _ = client.writer.write_all(&line).await;
        assert_eq!(client.next_refusal().await, "the request is longer than 1048576 bytes");
        assert_eq!(client.next_reply().await, None);
    });
}

#[test]
fn malformed_request_is_refused_and_the_connection_stays_open() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut client = daemon.connect().await;
        client.writer.write_all(b"{\"request\":\"dance\"}\n\xff\xfe\n").await.unwrap();
        for _ in 0..2 {
            assert!(client.next_refusal().await.starts_with("the request is not understood"));
        }
        client.send(&Request::Status).await;
        let token = daemon.next_token().await;
        // A second request before the first reply is refused, and ends the first request.
        client.send(&Request::Status).await;
        assert_eq!(client.next_refusal().await, "the previous request is still in progress");
        assert!(matches!(daemon.next_input().await, Input::ClientDisconnected { token: ended } if ended == token));
    });
}

#[test]
fn client_over_the_limit_is_refused_until_another_disconnects() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut clients = Vec::new();
        for _ in 0..MAX_CLIENTS {
            let mut client = daemon.connect().await;
            client.send(&Request::Failback { wait: true }).await;
            let token = daemon.next_token().await;
            clients.push((client, token));
        }
        let mut late = daemon.connect().await;
        assert_eq!(late.next_refusal().await, "64 clients are connected already");
        drop(clients.pop());
        assert!(matches!(daemon.next_input().await, Input::ClientDisconnected { .. }));
        // The client permit is released only after that input has been sent.
        let is_served = async {
            loop {
                let mut client = daemon.connect().await;
                client.send(&Request::Status).await;
                if let Some(LoopMessage::Input(_)) = until_message_or_hangup(&mut daemon, &mut client).await {
                    return;
                }
            }
        };
        with_timeout("a free client permit", is_served).await;
        let (client, token) = &mut clients[0];
        daemon.clients.send_reply(*token, done_reply("still here"), true);
        assert!(is_done(client.next_reply().await, "still here"));
    });
}

/// Harm: forgotten terminals with a watch use up all connections, and operators cannot send commands.
#[test]
fn watchers_leave_connections_for_commands() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut watchers = Vec::new();
        for number in 0..MAX_WATCHERS {
            let mut client = daemon.connect().await;
            let follow = Request::Timeline { last: None, subject: None, follow: true };
            client.send(if number % 2 == 0 { &Request::Watch } else { &follow }).await;
            daemon.next_token().await;
            watchers.push(client);
        }
        let mut client = daemon.connect().await;
        client.send(&Request::Watch).await;
        assert_eq!(client.next_refusal().await, "48 clients are already watching");
        client.send(&Request::Standby { which: hearth_api::GroupSelector::All, wait: true }).await;
        let token = daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("moved"), false);
        assert!(is_done(client.next_reply().await, "moved"));
        drop(watchers.pop());
        assert!(matches!(daemon.next_input().await, Input::ClientDisconnected { .. }));
    });
}

async fn until_message_or_hangup(daemon: &mut TestDaemon, client: &mut TestClient) -> Option<LoopMessage> {
    tokio::select! {
        _ = client.next_reply() => None,
        message = async {
            loop {
                match daemon.mailbox.try_recv() {
                    Some(message) => break message,
                    None => tokio::task::yield_now().await,
                }
            }
        } => Some(message),
    }
}

#[test]
fn client_that_does_not_read_is_dropped_and_others_are_served() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut stalled = daemon.connect().await;
        stalled.send(&Request::Watch).await;
        let flooded = daemon.next_token().await;
        for _ in 0..=MAX_QUEUED_REPLIES {
            daemon.clients.send_reply(flooded, done_reply(&"x".repeat(64 << 10)), true);
        }
        let mut client = daemon.connect().await;
        client.send(&Request::Status).await;
        let token = daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("at once"), false);
        assert!(is_done(client.next_reply().await, "at once"));
        assert!(!daemon.clients.pending_requests.lock().unwrap().contains_key(&flooded));
    });
}

#[test]
fn last_reply_is_delivered_before_the_daemon_exits() {
    block_on(async {
        let mut daemon = TestDaemon::start(CLIENT_TIMEOUT);
        let mut client = daemon.connect().await;
        client.send(&Request::Stop).await;
        let token = daemon.next_token().await;
        let mut watching = daemon.connect().await;
        watching.send(&Request::Watch).await;
        daemon.next_token().await;
        daemon.clients.send_reply(token, done_reply("stopped"), false);
        with_timeout("the shutdown", daemon.clients.shut_down()).await;
        assert_eq!(daemon.clients.request_permits.available_permits(), MAX_CLIENTS);
        assert!(is_done(client.next_reply().await, "stopped"));
        assert_eq!(watching.next_reply().await, None);
    });
}

//! Connections to the local server and to the primary.

use crate::files::{STAMP_FILE, StampFile};
use crate::instance::Instance;
use crate::{REPLICATION_ROLE, SYSTEM_USER};
use anyhow::{Context, anyhow, ensure};
use hearth_types::NodeName;
use hearth_types::replication::PASSWORD_FILE;
use std::str::FromStr;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage, SimpleQueryRow};

/// The time for one connection attempt or one short query.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The time without any response after which the local server counts as hung. An error is a response.
const HANG_TIMEOUT: Duration = Duration::from_secs(10);
/// The age at which the local session is replaced. Only a new connection shows that the postmaster works.
const MAX_SESSION_AGE: Duration = Duration::from_secs(5);
/// Keeps the driver's own commits from waiting for a replica, and the operator's defaults from ending its queries.
const SESSION_OPTIONS: &str =
    "-c synchronous_commit=local -c statement_timeout=0 -c search_path=pg_catalog -c default_transaction_read_only=off";

/// One connection.
pub(crate) struct Session {
    client: Client,
    connection: JoinHandle<Result<(), tokio_postgres::Error>>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

/// One row of a result, in text form.
pub(crate) struct Row(SimpleQueryRow);

impl Row {
    pub(crate) fn text(&self, column: usize) -> &str {
        self.0.get(column).unwrap_or_default()
    }

    /// Returns `None` for NULL.
    pub(crate) fn number<T: FromStr>(&self, column: usize) -> Option<T> {
        self.text(column).parse().ok()
    }

    pub(crate) fn is_true(&self, column: usize) -> bool {
        self.text(column) == "t"
    }
}

fn describe(error: tokio_postgres::Error) -> anyhow::Error {
    error.as_db_error().map(|error| anyhow!("{}", error.message())).unwrap_or_else(|| error.into())
}

impl Session {
    async fn open(config: &mut Config) -> anyhow::Result<Session> {
        let config = config.dbname("postgres").application_name("hearth").options(SESSION_OPTIONS);
        let (client, connection) = config.connect(NoTls).await.map_err(describe)?;
        Ok(Session { client, connection: tokio::spawn(connection) })
    }

    /// Connects to the local server as its superuser.
    pub(crate) async fn local(instance: &Instance) -> anyhow::Result<Session> {
        let socket = instance.postmaster().and_then(|postmaster| postmaster.socket);
        let (port, directory) = socket.context("PostgreSQL has no local socket")?;
        Session::open(Config::new().host(directory).port(port).user(SYSTEM_USER)).await
    }

    pub(crate) async fn query(&self, sql: &str) -> anyhow::Result<Vec<Row>> {
        let messages = self.client.simple_query(sql).await.map_err(describe)?;
        Ok(messages
            .into_iter()
            .filter_map(|it| if let SimpleQueryMessage::Row(row) = it { Some(Row(row)) } else { None })
            .collect())
    }

    pub(crate) async fn query_one(&self, sql: &str) -> anyhow::Result<Row> {
        self.query(sql).await?.pop().context("the query has returned no row")
    }
}

/// The lasting connection to the local server.
#[derive(Default)]
pub(crate) struct LocalSession {
    session: Option<(Session, Instant)>,
    silent_since: Option<Instant>,
}

impl LocalSession {
    /// Runs a short query, and connects first if that is necessary.
    pub(crate) async fn query(&mut self, instance: &Instance, sql: &str) -> anyhow::Result<Vec<Row>> {
        let began_at = Instant::now();
        let existing = self.session.take().filter(|(_, opened_at)| opened_at.elapsed() < MAX_SESSION_AGE);
        let attempt = async {
            let (session, opened_at) = match existing {
                Some(existing) => existing,
                None => (Session::local(instance).await?, began_at),
            };
            let rows = session.query(sql).await?;
            self.session = Some((session, opened_at));
            Ok(rows)
        };
        let result = timeout(QUERY_TIMEOUT, attempt).await;
        self.silent_since = result.is_err().then(|| self.silent_since.unwrap_or(began_at));
        result.map_err(|_| anyhow!("PostgreSQL does not respond"))?
    }

    /// Returns true if the last query has timed out.
    pub(crate) fn is_silent(&self) -> bool {
        self.silent_since.is_some()
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.silent_since.is_some_and(|since| since.elapsed() >= HANG_TIMEOUT)
    }
}

/// A verified connection to the primary, from which data can be copied.
pub(crate) struct Source {
    pub session: Session,
    /// The arguments with which PostgreSQL's programs connect to the same server. They need the password as well.
    pub conninfo: String,
    pub stamp: StampFile,
    pub timeline: u32,
}

impl Source {
    /// Connects to `primary` at the first of its addresses that works.
    ///
    /// Before version 16, `pg_rewind` finds the timeline in the last checkpoint. Without a checkpoint after the promotion, it
    /// would report that a diverged server needs no rewind.
    pub(crate) async fn connect(
        instance: &Instance,
        (primary, hosts): (&NodeName, &[String]),
        password: &str,
    ) -> anyhow::Result<Source> {
        let port = instance.port().await?;
        let attempt = async |host: &String| {
            let session =
                Session::open(Config::new().host(host).port(port).user(REPLICATION_ROLE).password(password)).await?;
            let sql = format!(
                "SELECT convert_from(pg_read_binary_file('{STAMP_FILE}'), 'UTF8'), timeline_id, \
                 substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) FROM pg_control_checkpoint()"
            );
            let row = session.query_one(&sql).await?;
            let (stamp, timeline): (StampFile, u32) =
                (serde_json::from_str(row.text(0))?, u32::from_str_radix(row.text(2), 16)?);
            ensure!(stamp.node == *primary, "{host} is not the primary");
            ensure!(row.number(1) == Some(timeline), "it has not finished its first checkpoint");
            let conninfo = format!(
                "host={host} port={port} user={REPLICATION_ROLE} dbname=postgres connect_timeout=5 keepalives_idle=5 \
                 keepalives_interval=2 keepalives_count=5 options='-c jit=off -c statement_timeout=0'"
            );
            Ok(Source { session, conninfo, stamp, timeline })
        };

        let mut error = anyhow!("its address is unknown");
        for host in hosts {
            match timeout(QUERY_TIMEOUT, attempt(host)).await {
                Ok(Ok(source)) => return Ok(source),
                Ok(Err(refusal)) if refusal.to_string().contains("password") => {
                    error = anyhow!("{refusal}; {PASSWORD_FILE} must be equal on all nodes")
                }
                Ok(Err(refusal)) if format!("{refusal:#}").contains("refused") => {
                    error = anyhow!("{host} refuses connections on port {port}; check listen_addresses there")
                }
                Ok(Err(refusal)) => error = refusal,
                Err(_) => error = anyhow!("{host} does not respond on port {port}"),
            }
        }
        Err(error.context(format!("cannot use the primary {primary}")))
    }
}

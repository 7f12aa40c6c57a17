//! Access to systemd over the D-Bus system bus. A query on the bus takes a fraction of a millisecond, whereas
//! `systemctl` needs a new process.

mod inhibitor;
mod jobs;
#[cfg(test)]
mod mock;

pub use inhibitor::Inhibitor;
pub(super) use jobs::{UnitJob, run};

use super::state::{self, UnitState};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::{Duration, Instant};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, Semaphore};
use zbus::{Connection, Message, Variant, connection};

const SYSTEMD_BUS_NAME: &str = "org.freedesktop.systemd1";
const MANAGER_PATH: &str = "/org/freedesktop/systemd1";
const MANAGER_INTERFACE: &str = "org.freedesktop.systemd1.Manager";
const PROPERTIES_INTERFACE: &str = "org.freedesktop.DBus.Properties";

/// Time that the bus has for each response.
const BUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which the bus is not used after a timeout. A stop needs many queries, and would otherwise wait for each
/// of them to time out.
const BUS_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Limits the queries in flight: the bus refuses a connection that waits for 128 responses.
static QUERY_PERMITS: Semaphore = Semaphore::const_new(32);
/// The connection that all queries share, by socket.
static CONNECTIONS: Mutex<BTreeMap<PathBuf, Connection>> = Mutex::const_new(BTreeMap::new());
/// The time of the last timeout, by socket.
static LAST_TIMEOUTS: std::sync::Mutex<BTreeMap<PathBuf, Instant>> = std::sync::Mutex::new(BTreeMap::new());

/// Returns the state of a unit. systemd also responds for a unit that does not exist.
///
/// # Errors
/// There is no bus, or it gives no usable response.
pub(super) async fn query_unit(socket: &Path, unit: &str) -> io::Result<UnitState> {
    UnitState::from_properties(query_values(socket, unit, &state::UNIT_PROPERTIES).await?.into_iter())
}

/// Returns the flattened values of those properties in `names` that a unit has. Fails if there is no bus or no usable response.
pub(super) async fn query_values<'a>(
    socket: &Path,
    unit: &str,
    names: &[&'a str],
) -> io::Result<Vec<(&'a str, Vec<String>)>> {
    let body = query_properties(socket, &object_path(unit), "").await?.body();
    let properties: HashMap<&str, Variant<'_>> = body.deserialize().map_err(io::Error::other)?;
    Ok(names.iter().filter_map(|name| Some((*name, flatten_value(properties.get(name)?)))).collect())
}

/// Returns the system state, as `systemctl is-system-running` prints it. Fails if there is no bus or no usable
/// response.
pub(super) async fn system_state(socket: &Path) -> io::Result<String> {
    let body = query_properties(socket, MANAGER_PATH, MANAGER_INTERFACE).await?.body();
    let properties: HashMap<&str, Variant<'_>> = body.deserialize().map_err(io::Error::other)?;
    let state = properties.get("SystemState").ok_or_else(|| io::Error::other("systemd reports no SystemState"))?;
    Ok(flatten_value(state).concat())
}

/// Requests the properties of an object; an empty `interface` means all of them.
async fn query_properties(socket: &Path, object: &str, interface: &str) -> io::Result<Message> {
    let _permit = QUERY_PERMITS.acquire().await;
    let connection = {
        let mut connections = CONNECTIONS.lock().await;
        match connections.get(socket).filter(|connection| !connection.is_closed()) {
            Some(connection) => connection.clone(),
            None => {
                connections.remove(socket);
                let connection = connect(socket).await?;
                connections.insert(socket.to_owned(), connection.clone());
                connection
            }
        }
    };
    let call = connection.call_method(Some(SYSTEMD_BUS_NAME), object, Some(PROPERTIES_INTERFACE), "GetAll", &interface);
    with_timeout(socket, call).await?.map_err(io::Error::other)
}

async fn connect(socket: &Path) -> io::Result<Connection> {
    with_timeout(socket, open_connection(socket)).await?
}

/// Opens a new connection, without a timeout.
async fn open_connection(socket: &Path) -> io::Result<Connection> {
    let stream = UnixStream::connect(socket).await?.into_std()?;
    connection::Builder::unix_stream(stream).build().await.map_err(io::Error::other)
}

/// Waits for one exchange with the bus, at most for [`BUS_TIMEOUT`]. After a timeout, all exchanges fail immediately
/// for [`BUS_RETRY_DELAY`].
async fn with_timeout<T>(socket: &Path, exchange: impl Future<Output = T>) -> io::Result<T> {
    let timed_out = || LAST_TIMEOUTS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_suspended = timed_out().get(socket).is_some_and(|at| at.elapsed() < BUS_RETRY_DELAY);
    if !is_suspended {
        if let Ok(response) = tokio::time::timeout(BUS_TIMEOUT, exchange).await {
            return Ok(response);
        }
        let previous = timed_out().insert(socket.to_owned(), Instant::now());
        if previous.is_none_or(|at| at.elapsed() >= BUS_RETRY_DELAY) {
            tracing::warn!(
                "systemd did not respond on the system bus within {} s; using systemctl",
                BUS_TIMEOUT.as_secs()
            );
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "the system bus is not responding"))
}

/// Returns the object path of a unit. Every byte but letters and digits is written in hexadecimal, as is a leading digit.
fn object_path(unit: &str) -> String {
    let escaped = unit.bytes().enumerate().map(|(index, byte)| match byte {
        b'0'..=b'9' if index > 0 => char::from(byte).to_string(),
        b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
        _ => format!("_{byte:02x}"),
    });
    format!("{MANAGER_PATH}/unit/{}", escaped.collect::<String>())
}

/// Flattens a value into its strings, booleans and numbers.
fn flatten_value(value: &Variant<'_>) -> Vec<String> {
    match value {
        Variant::Str(text) => vec![text.to_string()],
        Variant::Bool(flag) => vec![flag.to_string()],
        Variant::I32(number) => vec![number.to_string()],
        Variant::U32(number) => vec![number.to_string()],
        Variant::U64(number) => vec![number.to_string()],
        Variant::Array(items) => items.inner().iter().flat_map(flatten_value).collect(),
        Variant::Structure(fields) => fields.fields().iter().flat_map(flatten_value).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::mock::{self, MockAction};
    use super::*;
    use zbus::ObjectPath;

    fn properties(call: &Message) -> Vec<MockAction> {
        let job = (4711_u32, ObjectPath::try_from("/job").unwrap());
        let all = HashMap::from([
            ("Id", Variant::from("db.service")),
            ("ActiveState", Variant::from("active")),
            ("ConsistsOf", Variant::from(vec!["db@a.service", "db@b.service"])),
            ("Wants", Variant::from(vec!["db@b.service"])),
            ("Job", Variant::from(job)),
            ("CanStart", Variant::from(true)),
        ]);
        vec![MockAction::Send(Message::method_return(&call.header()).build(&all).unwrap())]
    }

    #[tokio::test]
    async fn queries_share_a_connection_and_reconnect_after_the_bus_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let mut calls = 0;
        let socket = mock::spawn_bus(directory.path(), move |call| {
            calls += 1;
            assert_eq!(call.header().path().unwrap().as_str(), "/org/freedesktop/systemd1/unit/db_401_2dx_2eservice");
            if calls < 3 { properties(call) } else { vec![MockAction::Disconnect] }
        });
        // The mock accepts one connection.
        for _ in 0..2 {
            let unit = query_unit(&socket, "db@1-x.service").await.unwrap();
            assert!(unit.is_active() && unit.has_job);
            assert_eq!((unit.name.as_str(), unit.parts()), ("db.service", vec!["db@b.service"]));
        }
        assert!(query_unit(&socket, "db@1-x.service").await.is_err());
        std::fs::remove_file(&socket).unwrap();
        mock::spawn_bus(directory.path(), properties);
        assert!(query_unit(&socket, "db.service").await.is_ok());
    }

    /// Harm: a unit whose state systemd did not report counts as stopped, and starts on a second node.
    #[tokio::test]
    async fn refused_empty_and_missing_responses_are_errors() {
        let empty = |call: &Message| {
            let none: HashMap<&str, Variant<'_>> = HashMap::new();
            vec![MockAction::Send(Message::method_return(&call.header()).build(&none).unwrap())]
        };
        let refusal = |call: &Message| vec![mock::error_response(call, "org.freedesktop.DBus.Error.NoReply")];
        let responders: [fn(&Message) -> Vec<MockAction>; 3] = [empty, refusal, |_| Vec::new()];
        for respond in responders {
            let directory = tempfile::tempdir().unwrap();
            assert!(query_unit(&mock::spawn_bus(directory.path(), respond), "db.service").await.is_err());
        }
    }
}

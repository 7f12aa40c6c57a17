//! Polls the `hearth web` servers of other clusters for their health.

use hearth_api::{Health, Status};
use hearth_runtime::http::{self, Request};
use hyper::{StatusCode, Uri};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;

/// The interval between two queries, and also the timeout of each query.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum size of a status response in bytes.
const MAX_STATUS_BYTES: usize = 16 << 20;

/// The last known health of another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteCluster {
    /// The name that the operator gave in `--cluster`.
    pub(crate) name: String,
    /// The URL of the cluster's web page.
    pub(crate) url: String,
    /// `ok`, `degraded` or `failed`; `unknown` while the cluster does not respond.
    pub(crate) health: Health,
    /// True if only operators' commands have changed the usual state.
    pub(crate) is_planned: bool,
    /// A one-sentence summary of the cluster's status.
    pub(crate) summary: String,
}

/// The advice for an address that leads to something other than a Hearth page.
const ADDRESS_REMEDY: &str = "Set `--cluster` to the address of that cluster's `hearth web`, such as http://HOST:6694.";
/// The advice for a server that cannot be reached.
const CONNECTION_REMEDY: &str =
    "Check that `hearth web` is running there, and that its `--listen` and the firewall admit this node.";

/// The reason why the status of another cluster is unknown, as the page shows it.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("No response: {}. {CONNECTION_REMEDY}", message_without_errno(.0))]
    Connect(io::Error),
    #[error("No response within {} s. {CONNECTION_REMEDY}", POLL_INTERVAL.as_secs())]
    Timeout,
    #[error("The server has closed the connection, or does not speak plain HTTP. {ADDRESS_REMEDY}")]
    NotHttp,
    #[error("This address is not a Hearth page, or its version of Hearth is incompatible. {ADDRESS_REMEDY}")]
    NotHearth,
    #[error("{} (HTTP {}). {}", explain_code(*.0).0, .0.as_u16(), explain_code(*.0).1)]
    Refused(StatusCode),
}

/// The other clusters that are shown on the page.
#[derive(Clone, Debug)]
pub(crate) struct RemoteClusters {
    members: watch::Receiver<Vec<RemoteCluster>>,
}

impl RemoteClusters {
    /// Starts one polling task for each cluster.
    ///
    /// # Errors
    /// An address does not have the form `http://HOST:PORT`.
    pub(crate) fn start_polling(clusters: Vec<(String, String)>) -> io::Result<RemoteClusters> {
        let unknown = |(name, url): &(String, String)| RemoteCluster {
            name: name.clone(),
            url: url.clone(),
            health: "unknown".into(),
            is_planned: false,
            summary: "not queried yet".into(),
        };
        let (sender, members) = watch::channel(clusters.iter().map(unknown).collect());

        for (index, (name, url)) in clusters.into_iter().enumerate() {
            let uri: Option<Uri> = format!("{}/status.json", url.trim_end_matches('/')).parse().ok();
            let uri = uri.filter(|uri| uri.scheme_str() == Some("http") && uri.host().is_some());
            let invalid_url = || io::Error::other(format!("{name}={url}: write NAME=http://HOST:PORT"));
            tokio::spawn(poll_cluster(uri.ok_or_else(invalid_url)?, index, sender.clone()));
        }
        Ok(RemoteClusters { members })
    }

    /// Returns the clusters, least healthy first.
    pub(crate) fn members(&self) -> Vec<RemoteCluster> {
        let mut members = self.members.borrow().clone();
        members.sort_by_key(|member| match member.health {
            Health::Ok => 2,
            Health::Degraded => 1,
            _ => 0,
        });
        members
    }

    /// Waits until the health or summary of a cluster changes.
    pub(crate) async fn changed(&mut self) {
        if self.members.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Polls one cluster forever, and stores each result at `index` in `members`.
async fn poll_cluster(uri: Uri, index: usize, members: watch::Sender<Vec<RemoteCluster>>) {
    loop {
        let response = tokio::time::timeout(POLL_INTERVAL, fetch_status(&uri)).await;
        let is_planned = matches!(&response, Ok(Ok(status)) if status.is_planned_work());
        let (health, summary) = match response {
            Ok(Ok(status)) => (status.health, status.summary),
            Ok(Err(error)) => ("unknown".into(), error.to_string()),
            Err(_) => ("unknown".into(), FetchError::Timeout.to_string()),
        };

        members.send_if_modified(|members| {
            let member = &mut members[index];
            let has_changed = member.health != health || member.summary != summary || member.is_planned != is_planned;
            (member.health, member.summary, member.is_planned) = (health, summary, is_planned);
            has_changed
        });
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the error message without the suffix `(os error N)`.
fn message_without_errno(error: &io::Error) -> String {
    let text = error.to_string();
    text.split_once(" (os error").map_or(text.as_str(), |(message, _)| message).to_owned()
}

/// Returns what an HTTP error means, and the remedy.
fn explain_code(code: StatusCode) -> (&'static str, &'static str) {
    match code.as_u16() {
        300..=399 => ("The server redirects to another address", ADDRESS_REMEDY),
        401 | 403 => ("The server demands a login or refuses this node", "Let this node read `/status.json` there."),
        421 => ("The server does not accept this host name", "Start its `hearth web` with `--name NAME`."),
        502..=504 => ("The server has no status", "Check that hearthd and `hearth web` are running there."),
        _ => ("This address is not a Hearth page", ADDRESS_REMEDY),
    }
}

async fn fetch_status(uri: &Uri) -> Result<Status, FetchError> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(80))).await.map_err(FetchError::Connect)?;

    let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
    let request = Request { tls: false, is_head: false, host: &authority, target: uri.path() };
    let mut response = http::send(stream, request).await.map_err(|_| FetchError::NotHttp)?;
    if !response.status.is_success() {
        return Err(FetchError::Refused(response.status));
    }

    let mut text = Vec::new();
    while let Some(chunk) = response.next_chunk().await.map_err(|_| FetchError::NotHttp)? {
        text.extend_from_slice(&chunk);
        if text.len() > MAX_STATUS_BYTES {
            return Err(FetchError::NotHearth);
        }
    }
    serde_json::from_slice(&text).map_err(|_| FetchError::NotHearth)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Returns the summary of a cluster whose server sends `response`.
    async fn summary_for(response: &'static str) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mut clusters = RemoteClusters::start_polling(vec![("depot".into(), url)]).unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
        stream.write_all(response.as_bytes()).await.unwrap();
        drop(stream);
        clusters.changed().await;
        clusters.members().remove(0).summary
    }

    /// Harm: the operator reads "expected value at line 1 column 1", and cannot tell that the URL is wrong.
    #[tokio::test]
    async fn a_wrong_site_is_explained_with_a_remedy() {
        for (response, fault, remedy) in [
            ("HTTP/1.0 200 OK\r\n\r\n<html>Welcome</html>", "not a Hearth page", "--cluster"),
            ("HTTP/1.0 200 OK\r\n\r\n{\"health\": \"ok\"}", "not a Hearth page", "--cluster"),
            ("HTTP/1.0 404 Not Found\r\n\r\n", "not a Hearth page (HTTP 404)", "--cluster"),
            ("HTTP/1.0 301 Moved\r\n\r\n", "redirects", "--cluster"),
            ("HTTP/1.0 401 Unauthorized\r\n\r\n", "login", "status.json"),
            ("HTTP/1.0 421 Misdirected\r\n\r\n", "host name", "--name"),
            ("HTTP/1.0 503 Unavailable\r\n\r\n", "no status", "hearthd"),
            ("220 relay ESMTP\r\n", "plain HTTP", "--cluster"),
        ] {
            let summary = tokio::time::timeout(4 * POLL_INTERVAL, summary_for(response)).await.expect(response);
            assert!(summary.contains(fault) && summary.contains(remedy), "{response}: {summary}");
        }
    }
}

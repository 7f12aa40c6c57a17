//! Polls the `hearth web` servers of other clusters for their health.

use hearth_api::{Health, Status};
use hearth_runtime::http::{self, Request};
use hyper::Uri;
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
    /// A one-sentence summary of the cluster's status.
    pub(crate) summary: String,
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
        let (health, summary) = match tokio::time::timeout(POLL_INTERVAL, fetch_status(&uri)).await {
            Ok(Ok(status)) => (status.health, status.summary),
            Ok(Err(error)) => ("unknown".into(), format!("no response: {}", message_without_errno(&error))),
            Err(_) => ("unknown".into(), format!("no response within {} s", POLL_INTERVAL.as_secs())),
        };

        members.send_if_modified(|members| {
            let member = &mut members[index];
            let has_changed = member.health != health || member.summary != summary;
            (member.health, member.summary) = (health, summary);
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

async fn fetch_status(uri: &Uri) -> io::Result<Status> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(80))).await?;

    let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
    let request = Request { tls: false, is_head: false, host: &authority, target: uri.path() };
    let mut response = http::send(stream, request).await?;
    if !response.status.is_success() {
        return Err(io::Error::other(format!("HTTP {}", response.status)));
    }

    let mut text = Vec::new();
    while let Some(chunk) = response.next_chunk().await? {
        text.extend_from_slice(&chunk);
        if text.len() > MAX_STATUS_BYTES {
            return Err(io::Error::other("the response is too large"));
        }
    }
    serde_json::from_slice(&text).map_err(io::Error::other)
}

//! Other clusters: their state as their own `hearth web` tells it.

use hearth_control::{Health, Status};
use hearth_runtime::http::{self, Request};
use hyper::Uri;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;

/// Between two questions, and the longest wait for an answer.
const PERIOD: Duration = Duration::from_secs(5);
/// A longer answer is no status.
const LONGEST: usize = 16 << 20;

/// One other cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// As the administrator calls it.
    pub(crate) name: String,
    /// Its page.
    pub(crate) url: String,
    /// `ok`, `degraded`, `failed`, or `unknown` while nobody answers there.
    pub(crate) health: Health,
    /// One sentence.
    pub(crate) summary: String,
}

/// All other clusters.
#[derive(Clone, Debug)]
pub(crate) struct Fleet {
    members: watch::Receiver<Vec<Member>>,
}

impl Fleet {
    /// Begins to ask them.
    ///
    /// # Errors
    /// An address that is not `http://HOST:PORT`.
    pub(crate) fn follow(clusters: Vec<(String, String)>) -> io::Result<Fleet> {
        let unknown = |(name, url): &(String, String)| Member {
            name: name.clone(),
            url: url.clone(),
            health: "unknown".into(),
            summary: "not queried yet".into(),
        };
        let (sender, members) = watch::channel(clusters.iter().map(unknown).collect());
        for (at, (name, url)) in clusters.into_iter().enumerate() {
            let uri: Option<Uri> = format!("{}/status.json", url.trim_end_matches('/')).parse().ok();
            let uri = uri.filter(|uri| uri.scheme_str() == Some("http") && uri.host().is_some());
            let wrong = || io::Error::other(format!("{name}={url}: write NAME=http://HOST:PORT"));
            tokio::spawn(keep(uri.ok_or_else(wrong)?, at, sender.clone()));
        }
        Ok(Fleet { members })
    }

    /// Worst first.
    pub(crate) fn members(&self) -> Vec<Member> {
        let mut members = self.members.borrow().clone();
        members.sort_by_key(|member| match member.health {
            Health::Ok => 2,
            Health::Degraded => 1,
            _ => 0,
        });
        members
    }

    /// Returns when one of them says something new.
    pub(crate) async fn changed(&mut self) {
        if self.members.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

async fn keep(uri: Uri, at: usize, members: watch::Sender<Vec<Member>>) {
    loop {
        let (health, summary) = match tokio::time::timeout(PERIOD, ask(&uri)).await {
            Ok(Ok(status)) => (status.health, status.summary),
            Ok(Err(error)) => ("unknown".into(), format!("no response: {}", plain(&error))),
            Err(_) => ("unknown".into(), format!("no response within {} s", PERIOD.as_secs())),
        };
        members.send_if_modified(|members| {
            let member = &mut members[at];
            let is_new = member.health != health || member.summary != summary;
            (member.health, member.summary) = (health, summary);
            is_new
        });
        tokio::time::sleep(PERIOD).await;
    }
}

/// Without the number that the system adds.
fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    text.split_once(" (os error").map_or(text.as_str(), |(words, _)| words).to_owned()
}

async fn ask(uri: &Uri) -> io::Result<Status> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(80))).await?;
    let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
    let request = Request { tls: false, is_head: false, host: &authority, target: uri.path() };
    let mut response = http::send(stream, request).await?;
    if !response.status.is_success() {
        return Err(io::Error::other(format!("HTTP {}", response.status)));
    }
    let mut text = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        text.extend_from_slice(&chunk);
        if text.len() > LONGEST {
            return Err(io::Error::other("the response is too large"));
        }
    }
    serde_json::from_slice(&text).map_err(io::Error::other)
}

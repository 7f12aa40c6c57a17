//! `hearth web`: serves the cluster status to browsers, Prometheus and load balancers.
//!
//! The command runs as a separate process that reads the control socket, like `hearth status --json`, and responds over
//! HTTP. It sends no commands and keeps no state. Its inputs are the daemon's replies, the status of other clusters,
//! and requests from untrusted clients. It serves a page, `/metrics`, `/health`, `/owner/GROUP` and `/status.json`.
//!
//! Invariants:
//! * All markup comes from this module, so text from files, agents, peers and other clusters is never interpreted as
//!   HTML.
//! * Slow or numerous clients use a bounded amount of memory and do not delay other clients.

mod body;
mod clients;
mod daemon;
mod exposition;
mod failover;
mod fleet;
mod groups;
mod history;
mod html;
mod live;
mod metrics;
mod nodes;
mod page;
mod serve;

use crate::error::{CliError, Exit};
use clap::Args;
use hearth_control::Status;
use std::net::SocketAddr;
use std::path::Path;

#[derive(Clone, Debug, Args)]
pub(crate) struct WebOptions {
    /// Address to listen on; can be repeated. Anyone who can connect has read-only access to the cluster's status
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:6694")]
    pub(crate) listen: Vec<SocketAddr>,
    /// Host name to accept besides localhost, for a reverse proxy on this machine; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Vec<String>,
    /// Also show another cluster, given the URL of its `hearth web`; can be repeated
    #[arg(long, value_name = "NAME=http://HOST:PORT", value_parser = parse_cluster_option)]
    pub(crate) cluster: Vec<(String, String)>,
}

fn parse_cluster_option(text: &str) -> Result<(String, String), String> {
    let named = text.split_once('=').filter(|(name, url)| !name.is_empty() && url.starts_with("http://"));
    named.map(|(name, url)| (name.to_owned(), url.to_owned())).ok_or_else(|| "write NAME=http://HOST:PORT".to_owned())
}

/// Runs the HTTP server until the process is terminated.
pub(crate) fn run(socket: &Path, options: WebOptions) -> Result<Exit, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.and_then(|runtime| runtime.block_on(serve::serve(socket, options)));
    result.map(|()| Exit::Success).map_err(|error| {
        CliError::new(Exit::Error, format!("cannot serve: {error}"))
            .help("the port may be in use; choose another one with --listen ADDRESS:PORT")
    })
}

/// Renders the status as a self-contained HTML file, with an inline style sheet and without a script.
pub(crate) fn static_page(status: Status) -> String {
    let wall_ms = status.wall_ms;
    let view = page::PageData { status: Ok(status), events: Vec::new(), fleet: Vec::new(), wall_ms };
    page::static_document(page::main_content(&view).as_str())
}

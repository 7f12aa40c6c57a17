//! `hearth web`: what the cluster does, for browsers, Prometheus and load balancers.
//!
//! A process of its own that reads the control socket as `hearth status --json` does, and answers over HTTP.  It gives no
//! orders and keeps no state.  Inputs: replies of the daemon, status of other clusters, requests of strangers.  Outputs: a
//! page, `/metrics`, `/health`, `/owner/GROUP`, `/status.json`.
//!
//! Invariants: markup comes from these files alone, so that whatever files, agents, peers and other clusters say is shown
//! as text; a client that is slow, or one of many, costs bounded memory and keeps nobody else waiting.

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

use crate::trouble::{Exit, Trouble};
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
    #[arg(long, value_name = "NAME=http://HOST:PORT", value_parser = cluster)]
    pub(crate) cluster: Vec<(String, String)>,
}

fn cluster(text: &str) -> Result<(String, String), String> {
    let named = text.split_once('=').filter(|(name, url)| !name.is_empty() && url.starts_with("http://"));
    named.map(|(name, url)| (name.to_owned(), url.to_owned())).ok_or_else(|| "write NAME=http://HOST:PORT".to_owned())
}

/// Serves until it is ended.
pub(crate) fn run(socket: &Path, options: WebOptions) -> Result<Exit, Trouble> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let served = runtime.and_then(|runtime| runtime.block_on(serve::serve(socket, options)));
    served.map(|()| Exit::Done).map_err(|error| {
        Trouble::new(Exit::Error, format!("cannot serve: {error}"))
            .help("the port may be in use; choose another one with --listen ADDRESS:PORT")
    })
}

/// The page as a file of its own that does not change: no script, its style within.
pub(crate) fn still(status: Status) -> String {
    let wall_ms = status.wall_ms;
    let view = page::View { status: Ok(status), events: Vec::new(), fleet: Vec::new(), wall_ms };
    page::still(page::main(&view).as_str())
}

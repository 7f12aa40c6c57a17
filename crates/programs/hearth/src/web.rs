//! `hearth web`: serves the cluster status over HTTP.

use crate::error::{CliError, Exit};
use anyhow::Context;
use clap::Args;
use hearth_web::ServerConfig;
use std::net::SocketAddr;
use std::path::Path;

#[derive(Clone, Debug, Args)]
pub(crate) struct WebOptions {
    /// Address to listen on; can be repeated. Anyone who can connect has read-only access to the cluster's status
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:6694")]
    listen: Vec<SocketAddr>,
    /// Host name to accept besides localhost, for a reverse proxy on this machine; can be repeated
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    /// Also show another cluster, given the URL of its `hearth web`; can be repeated
    #[arg(long, value_name = "NAME=http://HOST:PORT", value_parser = parse_cluster_option)]
    cluster: Vec<(String, String)>,
}

fn parse_cluster_option(text: &str) -> anyhow::Result<(String, String)> {
    let named = text.split_once('=').filter(|(name, url)| !name.is_empty() && url.starts_with("http://"));
    named.map(|(name, url)| (name.to_owned(), url.to_owned())).context("write NAME=http://HOST:PORT")
}

/// Runs the HTTP server until the process is terminated.
pub(crate) fn run(socket: &Path, options: WebOptions) -> Result<Exit, CliError> {
    let config = ServerConfig { addresses: options.listen, allowed_hosts: options.name, clusters: options.cluster };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.and_then(|runtime| runtime.block_on(hearth_web::serve(socket, config)));
    result.map(|()| Exit::Success).map_err(|error| {
        CliError::new(Exit::Error, format!("cannot serve: {error}"))
            .help("the port may be in use; choose another one with --listen ADDRESS:PORT")
    })
}

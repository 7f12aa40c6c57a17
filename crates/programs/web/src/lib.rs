//! `hearth web`: serves the cluster status to browsers, Prometheus and load balancers.
//!
//! The command runs as a separate process that reads the control socket, like `hearth status --json`, and responds over
//! HTTP. It sends no commands and keeps no state. Its inputs are the daemon's replies, the status of other clusters,
//! and requests from untrusted clients. It serves a page, `/metrics`, `/health`, `/owner/GROUP` and `/status.json`.
//!
//! Invariants:
//! * All markup comes from this crate, so text from files, agents, peers and other clusters is never interpreted as
//!   HTML.
//! * Slow or numerous clients use a bounded amount of memory and do not delay other clients.
#![forbid(unsafe_code)]

mod body;
mod clients;
mod daemon;
mod diagram;
mod exposition;
mod fleet;
mod groups;
mod history;
mod html;
mod live;
mod metrics;
mod nodes;
mod page;
mod serve;

pub use serve::{ServerConfig, serve};

use hearth_api::Status;

/// Renders the status as a self-contained HTML file, with an inline style sheet and without a script.
pub fn static_page(status: Status) -> String {
    let wall_ms = status.wall_ms;
    let view = page::PageData { status: Ok(status), events: Vec::new(), fleet: Vec::new(), wall_ms };
    page::static_document(page::main_content(&view).as_str())
}

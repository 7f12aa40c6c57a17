//! The driver of replicated PostgreSQL. It observes and controls one server, and leaves every decision about the in-sync
//! set to the core (protocol section 9).
//!
//! The driver is a process of its own that runs as the user `postgres`. It therefore passes peer authentication, and root
//! never follows a link that this user has placed in a data directory.
#![forbid(unsafe_code)]

mod config_error;
mod driver;
mod files;
mod instance;
mod primary;
mod process;
mod progress;
mod rebuild;
mod replica;
mod session;
mod settings;

pub use driver::run_driver;
pub use rebuild::rebuild;

use anyhow::Context;
use nix::unistd::{User, initgroups, setgid, setuid};

/// The system user that owns the data, and the superuser of the server.
const SYSTEM_USER: &str = "postgres";
/// The role with which replicas connect to their primary.
const REPLICATION_ROLE: &str = "hearth";

/// Gives up root for the user `postgres`. Call it before any thread is started.
fn become_system_user() -> anyhow::Result<()> {
    let user = User::from_name(SYSTEM_USER)?.context("the user postgres does not exist; install PostgreSQL")?;
    initgroups(c"postgres", user.gid)?;
    setgid(user.gid)?;
    setuid(user.uid)?;
    Ok(std::env::set_current_dir("/")?)
}

fn new_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

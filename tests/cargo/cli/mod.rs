//! Tests of the output and exit codes of `hearth` and its legacy command names, against a scripted mock daemon.
//!
//! Each file in cases/ describes a scenario in prose, followed by blocks of this form:
//!
//! ```text
//! $ hearth status          the command, preceded by its environment as `NAME=VALUE` words
//! < healthy                the daemon's reply, from replies/healthy.json; several are sent in order
//! ----
//! > {"request":"status"}   the request that the daemon received
//! | text                   stdout
//! ! text                   stderr
//! exit 0
//! ```
//!
//! There are three special replies:
//!
//! * `< (absent)`: there is no socket.
//! * `< (dead)`: nothing listens on the socket.
//! * `< (closes)`: the daemon closes the connection without replying.
//!
//! UPDATE_GOLDEN=1 rewrites everything below the `----` separators.

mod check;
mod check_json;
mod configure;
mod daemon;
mod dlm;
mod drbd;
mod drill;
mod golden;
mod import;
mod import_check;
mod import_keepalived;
mod interface;
mod package_guard;
mod prompts;
mod remote;
mod replay;
mod report;
mod roll;
mod simulate;
mod site;
mod suggestions;
mod terminal;
mod version;
mod web;

//! `hearth lvs roll`: a command on every real server, one after the other, while their clients notice nothing.

use crate::drain::{drain, weigh};
use crate::page::{clean_lines, write_out};
use crate::trouble::{Exit, Trouble};
use clap::Args;
use hearth_control::{BalanceView, RealState};
use hearth_runtime::director::views;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Between two looks at a server that is to come back.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// So long a server must answer after its command: what restarts late would be taken for back.
const STEADY: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct RollOptions {
    /// Only the real servers with these addresses [default: all]
    #[arg(long, value_name = "ADDRESS")]
    only: Vec<String>,
    /// Program that connects to a real server; it is called with the address and the command
    #[arg(long, value_name = "PROGRAM", default_value = "ssh")]
    via: String,
    /// Time limit for each of two waits: for a server to drain, and for it to respond after the command
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    within: u64,
    /// The command to run on each real server
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Goes from one real server to the next, and stops at the first that does not come back.
pub(crate) fn run(run: &Path, options: &RollOptions) -> Result<Exit, Trouble> {
    let known = owned(run);
    let all: BTreeSet<String> = reals(&known).map(|real| host(&real.address)).collect();
    if let Some(name) = options.only.iter().find(|name| !all.contains(*name)) {
        return Err(Trouble::new(Exit::Usage, format!("there is no real server {name} here"))
            .help("`hearth lvs` lists them; run it on the node that has the virtual IP"));
    }
    let chosen: Vec<&String> =
        all.iter().filter(|name| options.only.is_empty() || options.only.contains(name)).collect();
    if chosen.is_empty() {
        return Err(Trouble::new(Exit::False, "no virtual servers are active on this node")
            .help("run the command on the node that has the virtual IP"));
    }
    for server in &chosen {
        one(run, server, options)?;
    }
    write_out(&format!("Done on {}.\n", crate::view::counted(chosen.len(), "real server")))?;
    Ok(Exit::Done)
}

fn owned(run: &Path) -> Vec<BalanceView> {
    views(run).into_iter().filter(|view| view.owns).collect()
}

fn reals(views: &[BalanceView]) -> impl Iterator<Item = &hearth_control::RealView> {
    views.iter().flat_map(|view| &view.virtual_servers).flat_map(|one| &one.real_servers)
}

fn host(address: &str) -> String {
    address.parse::<SocketAddr>().map_or_else(|_| address.to_owned(), |address| address.ip().to_string())
}

/// Drains one, runs the command there, and takes it back.
fn one(run: &Path, server: &str, options: &RollOptions) -> Result<(), Trouble> {
    let within = Duration::from_secs(options.within);
    if let Some(service) = needed_by(&owned(run), server) {
        return Err(Trouble::new(Exit::False, format!("{server} is the last working real server of {service}"))
            .help("the command was not run on it; restore the other real servers first"));
    }
    if let Err(trouble) = drain(run, server, Some(within)) {
        weigh(run, server, None)?;
        return Err(
            trouble.help("the command was not run on it, and it receives connections again; try a longer --within")
        );
    }
    write_out(&(clean_lines(&format!("{server}: {}", options.command.join(" "))) + "\n"))?;
    let mut words = options.via.split_whitespace();
    let ended = Command::new(words.next().unwrap_or("ssh")).args(words).arg(server).args(&options.command).status();
    let stays = "it remains drained; once it is fixed, run: hearth lvs enable";
    match ended {
        Ok(status) if status.success() => {}
        Ok(status) => {
            let text = format!("the command failed on {server} ({status}); the remaining servers were skipped");
            return Err(Trouble::new(Exit::False, text).help(format!("{stays} {server}")));
        }
        Err(error) => {
            weigh(run, server, None)?;
            return Err(Trouble::new(Exit::Error, format!("{} cannot be started: {error}", options.via)));
        }
    }
    let (until, mut good_since) = (Instant::now() + within + STEADY, None);
    while good_since.is_none_or(|since: Instant| since.elapsed() < STEADY) {
        if Instant::now() > until {
            let text =
                format!("{server} did not come back within {} s; the remaining servers were skipped", options.within);
            return Err(Trouble::new(Exit::False, text).help(format!("{stays} {server}")));
        }
        std::thread::sleep(LOOK_AGAIN);
        let known = owned(run);
        let mut own = reals(&known).filter(|real| host(&real.address) == server).peekable();
        let is_good = own.peek().is_some() && own.all(|real| real.answers);
        good_since = if is_good { good_since.or_else(|| Some(Instant::now())) } else { None };
    }
    weigh(run, server, None).map(drop)
}

/// A virtual server that nobody else would serve.
fn needed_by<'a>(views: &'a [BalanceView], server: &str) -> Option<&'a str> {
    let all = views.iter().flat_map(|view| &view.virtual_servers);
    let is_needed = |one: &&hearth_control::VirtualView| {
        let has_it = one.real_servers.iter().any(|real| host(&real.address) == server);
        let is_other = |real: &hearth_control::RealView| real.state == RealState::Up && real.weight > 0;
        has_it && !one.real_servers.iter().any(|real| host(&real.address) != server && is_other(real))
    };
    all.filter(is_needed).map(|one| one.service.as_str()).next()
}

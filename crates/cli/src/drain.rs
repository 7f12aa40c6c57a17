//! Changes the weight of a real server, and waits for its connections to end.

use crate::page::{clean_lines, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_control::{BalanceReply, BalanceRequest};
use hearth_runtime::director::{ask_all, listing};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

/// Between two looks at the connections of a server that is drained.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Tells every director of this machine that has the server.
pub(crate) fn weigh(run: &Path, server: &str, weight: Option<u16>) -> Result<Exit, Trouble> {
    let request = BalanceRequest::Weight { server: server.to_owned(), weight };
    let (mut done, mut refused, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    for (name, answer) in ask_all(run, &request) {
        match answer {
            Ok(BalanceReply::Done { text }) => done.push(format!("{name}: {text}")),
            Ok(BalanceReply::Refused { reason }) => refused.push(reason),
            Ok(BalanceReply::View { .. }) => {}
            Err(error) => unknown.push(format!("{name}: {error}")),
        }
    }
    if !unknown.is_empty() {
        let text = [done, unknown].concat().join("\n");
        return Err(Trouble::new(Exit::False, text)
            .help("not every director confirmed the change; see `hearth lvs`, then retry"));
    }
    if done.is_empty() {
        let why =
            if refused.is_empty() { "no virtual servers are running on this node".into() } else { refused.join("\n") };
        return Err(Trouble::new(Exit::False, why).help("`hearth lvs` lists the servers; use a name from that list"));
    }
    let text =
        format!("{}\nThis applies to this node only. Run the same command on the other director.", done.join("\n"));
    write_out(&(clean_lines(&text) + "\n"))?;
    Ok(Exit::Done)
}

/// Takes no new connections to a server, and waits for the end of those that it has.
pub(crate) fn drain(run: &Path, server: &str, within: Option<Duration>) -> Result<Exit, Trouble> {
    weigh(run, server, Some(0))?;
    let whole = server.parse::<SocketAddr>().ok();
    let ip = server.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let is_it = |address: &SocketAddr| Some(*address) == whole || Some(address.ip()) == ip;
    let began = Instant::now();
    loop {
        let table = listing::table().map_err(|error| Trouble::new(Exit::Error, error.to_string()))?;
        let left = listing::connections(&table, is_it);
        if left == 0 {
            write_out(&format!("{server} has no connections left.\n"))?;
            return Ok(Exit::Done);
        }
        if within.is_some_and(|within| began.elapsed() >= within) {
            return Err(Trouble::new(Exit::False, format!("{server} still has {left} connections")).help(
                "it receives no new connections; run the command again to keep waiting, or close them on the server",
            ));
        }
        std::thread::sleep(LOOK_AGAIN);
    }
}

//! Orders: standby, takeover, failback, clear, reload, stop.

use crate::args::{
    AlertTestOptions, ConfirmOffOptions, FenceOptions, MaintenanceOptions, MoveOptions, MoveToOptions,
    NodeStandbyOptions, ResourceCommand, StopOptions, WaitOptions,
};
use crate::connection::{Connection, Heard, PATIENCE, closed, misplaced, said};
use crate::lvs::run_folder;
use crate::page::{Look, clean, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_control::{BalanceRequest, NodeView, Reply, Request, ResourceAction, RunState, Which};
use hearth_runtime::director::ask_all;
use std::io::BufRead;
use std::path::Path;
use std::time::Duration;

pub(crate) fn standby(socket: &Path, options: &MoveOptions) -> Result<Exit, Trouble> {
    let which = which(&options.which)?;
    order(socket, &Request::Standby { which, wait: !options.wait.no_wait }, patience(&options.wait))
}

pub(crate) fn takeover(socket: &Path, options: &MoveOptions) -> Result<Exit, Trouble> {
    let which = seen_from_giver(which(&options.which)?);
    order(socket, &Request::Takeover { which, wait: !options.wait.no_wait }, patience(&options.wait))
}

pub(crate) fn move_to(socket: &Path, options: MoveToOptions) -> Result<Exit, Trouble> {
    let MoveToOptions { resource: name, node: to, from, wait } = options;
    let from = from.filter(|node| !node.is_empty());
    order(socket, &Request::Move { name, from, to, wait: !wait.no_wait }, patience(&wait))
}

pub(crate) fn failback(socket: &Path, options: &WaitOptions) -> Result<Exit, Trouble> {
    order(socket, &Request::Failback { wait: !options.no_wait }, patience(options))
}

pub(crate) fn node_standby(socket: &Path, options: NodeStandbyOptions) -> Result<Exit, Trouble> {
    let NodeStandbyOptions { node, force, wait } = options;
    order(socket, &Request::NodeStandby { node, on: true, force, wait: !wait.no_wait }, patience(&wait))
}

pub(crate) fn node_online(socket: &Path, node: Option<String>) -> Result<Exit, Trouble> {
    order(socket, &Request::NodeStandby { node, on: false, force: false, wait: true }, PATIENCE)
}

pub(crate) fn resource(socket: &Path, command: ResourceCommand) -> Result<Exit, Trouble> {
    let (action, options) = match command {
        ResourceCommand::Stop(options) => (ResourceAction::Stop, options),
        ResourceCommand::Start(options) => (ResourceAction::Start, options),
        ResourceCommand::Restart(options) => (ResourceAction::Restart, options),
    };
    order(
        socket,
        &Request::Resource { action, name: options.name, wait: !options.wait.no_wait },
        patience(&options.wait),
    )
}

pub(crate) fn clear(socket: &Path, resource: Option<String>) -> Result<Exit, Trouble> {
    // Real servers that stay out for going out too often come back with the rest.
    if resource.as_ref().is_none_or(|name| ["ldirectord", "balance"].iter().any(|agent| name.starts_with(agent))) {
        drop(ask_all(run_folder(socket), &BalanceRequest::Clear));
    }
    order(socket, &Request::Clear { resource }, PATIENCE)
}

pub(crate) fn release(socket: &Path, name: String) -> Result<Exit, Trouble> {
    order(socket, &Request::Release { name }, PATIENCE)
}

pub(crate) fn reload(socket: &Path, force: bool) -> Result<Exit, Trouble> {
    match crate::apply::recorded(socket, "hearth reload", || {
        given(socket, &Request::Reload { force }, RELOAD_PATIENCE)
    })? {
        // What the daemon refuses of a reload is the configuration.
        reply @ Reply::Refused { quorum: false, .. } => Err(Trouble { exit: Exit::Configuration, ..misplaced(&reply) }),
        reply => said(reply),
    }
}

pub(crate) fn maintenance(socket: &Path, options: &MaintenanceOptions, look: &Look) -> Result<Exit, Trouble> {
    let now = jiff::Zoned::now().with_time_zone(look.zone.clone());
    let request = Request::Maintenance {
        on: options.switch.eq_ignore_ascii_case("on"),
        name: options.name.clone().filter(|name| !name.eq_ignore_ascii_case("all")),
        since: now.strftime("%a %b %e %H:%M %Z").to_string(),
        since_ms: u64::try_from(now.timestamp().as_millisecond()).unwrap_or(0),
    };
    order(socket, &request, Duration::from_secs(options.timeout))
}

pub(crate) fn stop(socket: &Path, options: &StopOptions) -> Result<Exit, Trouble> {
    order(socket, &if options.all { Request::StopAll } else { Request::Stop }, Duration::from_secs(options.timeout))
}

pub(crate) fn fence(socket: &Path, options: &FenceOptions) -> Result<Exit, Trouble> {
    let request = match &options.words[..] {
        [word, node] if word == "test" => Request::FenceTest { node: node.clone() },
        [node] if node != "test" => Request::Fence { node: node.clone() },
        _ => {
            let trouble = Trouble::new(Exit::Usage, "name one node");
            return Err(trouble.help("write: hearth fence NODE, or hearth fence test NODE"));
        }
    };
    order(socket, &request, Duration::from_secs(options.timeout))
}

pub(crate) fn alert_test(socket: &Path, options: &AlertTestOptions) -> Result<Exit, Trouble> {
    order(socket, &Request::AlertTest, Duration::from_secs(options.timeout))
}

fn nobody_to_ask_about(known: &[NodeView], node: &str) -> Result<(), Trouble> {
    match known.iter().find(|known| known.name.eq_ignore_ascii_case(node)) {
        Some(found) if found.online => {
            let trouble = Trouble::new(Exit::Error, format!("{node} is online, so it is not off"));
            Err(trouble.help("`hearth status` shows which node is offline"))
        }
        Some(_) => Ok(()),
        None => {
            let names = known.iter().map(|known| known.name.as_str()).collect::<Vec<_>>().join(", ");
            let trouble = Trouble::new(Exit::Error, format!("unknown node {node}; the nodes are: {names}"));
            Err(trouble.help("if the node was removed from ha.cf and still blocks resources, add --yes"))
        }
    }
}

pub(crate) fn confirm_off(socket: &Path, options: &ConfirmOffOptions) -> Result<Exit, Trouble> {
    let node = clean(&options.node);
    if !options.yes {
        // Nobody should be asked about a machine that is none, or that is heard.
        if let Ok(status) = crate::status::fetch(socket, PATIENCE) {
            nobody_to_ask_about(&status.nodes, &node)?;
        }
        let text = format!(
            "Is {node} really powered off? Its groups will start on another node at once. If it is still running, \
             shared disks will be corrupted and two nodes will use the same addresses.\nType yes if you have checked \
             that it is off: "
        );
        write_out(&text)?;
        let mut answer = String::new();
        let read = std::io::stdin().lock().read_line(&mut answer);
        if read.is_err() || answer.trim() != "yes" {
            let trouble = Trouble::new(Exit::False, "not confirmed: nothing was changed");
            return Err(trouble.help("in a script: hearth node confirm-off NODE --yes"));
        }
    }
    order(socket, &Request::ConfirmOff { node: options.node.clone() }, Duration::from_secs(options.timeout))
}

/// After that people ask themselves what an order waits for.
const QUIET: Duration = Duration::from_secs(3);

/// Reading the files may wait for a name server.
const RELOAD_PATIENCE: Duration = Duration::from_secs(60);

fn patience(options: &WaitOptions) -> Duration {
    if options.no_wait { PATIENCE } else { Duration::from_secs(options.timeout) }
}

/// Words of the command line: `all`, `local`, `foreign` alone, or names of groups.
pub(crate) fn which(words: &[String]) -> Result<Which, Trouble> {
    match words {
        [] => Ok(Which::All),
        [word] if word == "all" => Ok(Which::All),
        [word] if word == "local" => Ok(Which::Local),
        [word] if word == "foreign" => Ok(Which::Foreign),
        names => match names.iter().find(|name| matches!(name.as_str(), "all" | "local" | "foreign")) {
            None => Ok(Which::Groups(names.to_vec())),
            Some(word) => Err(Trouble::new(Exit::Usage, format!("`{word}` cannot be combined with group names"))
                .help("`hearth status` lists the groups")),
        },
    }
}

/// People say `local` and `foreign` of the node that they are on; the request means the node that gives up.
pub(crate) fn seen_from_giver(which: Which) -> Which {
    match which {
        Which::Local => Which::Foreign,
        Which::Foreign => Which::Local,
        other => other,
    }
}

/// Gives the order and says how it ended.
fn order(socket: &Path, request: &Request, within: Duration) -> Result<Exit, Trouble> {
    let exit = said(given(socket, request, within)?)?;
    let has_moved = matches!(
        request,
        Request::Standby { wait: true, .. }
            | Request::Takeover { wait: true, .. }
            | Request::Move { wait: true, .. }
            | Request::Failback { wait: true }
            | Request::NodeStandby { wait: true, .. }
    );
    if has_moved && let Ok(status) = crate::status::fetch(socket, PATIENCE) {
        // A group whose members are all running is still starting while its provider or load balancer sends it no clients.
        let starting = status.groups.iter().filter(|group| group.state == RunState::Starting);
        for group in
            starting.filter(|group| crate::labels::members(&status, group).all(|it| it.state == RunState::Started))
        {
            write_out(&format!("{}. `hearth status` shows when clients can reach it.\n", clean(&group.reason)))?;
        }
    }
    Ok(exit)
}

/// Gives the order. Silence after an order is not the same as silence after a question: it may be carried out yet.
pub(crate) fn given(socket: &Path, request: &Request, within: Duration) -> Result<Reply, Trouble> {
    let mut connection = Connection::open(socket, request)?;
    let mut heard = connection.hear(Some(within.min(QUIET)))?;
    if matches!(heard, Heard::Nothing) && within > QUIET {
        if let Request::NodeRemove { node } = request {
            // The summary would advise starting the node again.
            Trouble::new(Exit::Done, format!("still waiting for {node} to shut down and leave the cluster"))
                .print("hearth");
        } else if let Ok(status) = crate::status::fetch(socket, PATIENCE) {
            Trouble::new(Exit::Done, format!("still waiting: {}", status.summary)).print("hearth");
        }
        heard = connection.hear(Some(within - QUIET))?;
    }
    match heard {
        Heard::Reply(reply) => Ok(reply),
        Heard::Closed => Err(closed(socket)),
        Heard::Nothing => {
            let text = format!(
                "not finished within {} s; the command remains in effect and may still complete",
                within.as_secs()
            );
            Err(Trouble::new(Exit::Error, text)
                .help("follow its progress with `hearth status` or `hearth timeline --follow`"))
        }
    }
}

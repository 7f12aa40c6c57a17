//! What people type who know `crm`, `pcs`, `crm_resource` and their like: answered with the command of Hearth that does it.
//! Nothing is done: what these words do to another cluster is not always what our command does to this one.

use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use std::process::ExitCode;

/// Names under which this program only says what to type instead.
pub(crate) const PROGRAMS: [&str; 13] = [
    "crm",
    "pcs",
    "crm_resource",
    "crm_standby",
    "crm_node",
    "crm_verify",
    "stonith_admin",
    "cibadmin",
    "crm_failcount",
    "crm_simulate",
    "crm_ticket",
    "crm_diff",
    "crmadmin",
];

const EDIT: &str = "`hearth configure edit` for resources.crm; for haresources, edit the file and run `hearth apply`";
const APPLY: &str = "`hearth apply`: it checks the files in /etc/ha.d and installs them on every node";
const RESTART_DAEMON: &str = "`systemctl restart hearthd` on one node at a time; its groups move away first";
const START: &str = "`hearth resource start {}`; `hearth why {}` explains why it is not running";
const BAN: &str = "`hearth move {}` to move it away now; to keep a resource of resources.crm off a node, \
    `hearth configure add location cli-ban-{}-on-{NODE} {} -inf: {NODE}`";
const UNBAN: &str = "`hearth clear {}` after a move; `hearth configure remove cli-ban-{}-on-{NODE}` after a ban";

/// Words that a command line must contain in this order, and the advice. The first row that matches applies. `{}` is the name
/// after those words, and `{NODE}` the node after that; `{ NAME}` and `{ NODE}` are the same, but vanish if none was given.
const TABLE: &[(&[&str], &str)] = &[
    (&["ra", "list"], "`hearth agents{ NAME}`"),
    (&["ra", "info"], "`hearth agents {}`"),
    (&["ra", "meta"], "`hearth agents {}`"),
    (&["ra"], "`hearth agents`"),
    (&["pcs", "resource", "list"], "`hearth agents{ NAME}`"),
    (&["pcs", "stonith", "list"], "`hearth agents stonith`"),
    (&["describe"], "`hearth agents {}`"),
    (&["resource", "agents"], "`hearth agents{ NAME}`"),
    (&["resource", "standards"], "`hearth agents`"),
    (&["resource", "providers"], "`hearth agents ocf`"),
    (&["sync"], APPLY),
    (&["csync2"], APPLY),
    (&["cib-push"], "`hearth configure load FILE`"),
    (&["cluster", "copy"], APPLY),
    (&["cluster", "reload"], APPLY),
    (&["commit"], APPLY),
    (&["node", "maintenance"], "`hearth maintenance on {}`"),
    (&["node", "unmaintenance"], "`hearth maintenance off {}`"),
    (&["node", "ready"], "`hearth maintenance off {}`"),
    (&["resource", "maintenance"], "`hearth maintenance on {}`; `off` ends it"),
    (&["unmanage"], "`hearth maintenance on {}`"),
    (&["manage"], "`hearth maintenance off {}`"),
    (&["maintenance-mode"], "`hearth maintenance on`; `off` ends it"),
    (&["maintenance"], "`hearth maintenance on`; `off` ends it"),
    (&["node", "standby"], "`hearth node standby{ NAME}`"),
    (&["online"], "`hearth node online{ NAME}`"),
    (&["unstandby"], "`hearth node online{ NAME}`"),
    (&["node", "restart"], RESTART_DAEMON),
    (&["node", "fence"], "`hearth fence {}`"),
    (&["node", "delete"], "`hearth node remove {}`"),
    (&["cluster", "node", "remove"], "`hearth node remove {}`"),
    (&["cluster", "node", "add"], "`hearth node add {}`"),
    (&["node"], "`hearth status`"),
    (&["stonith", "confirm"], "`hearth node confirm-off {}`"),
    (&["stonith", "fence"], "`hearth fence {}`"),
    (&["stonith", "history"], "`hearth status`, under Fence History"),
    (&["stonith"], "`stonith` lines in ha.cf; `hearth fence test NODE` checks them"),
    (&["cluster", "start"], "`systemctl start hearthd` on each node"),
    (&["cluster", "stop", "all"], "`hearth stop --all`"),
    (&["cluster", "stop"], "`hearth stop` on that node"),
    (&["cluster", "restart"], RESTART_DAEMON),
    (&["cluster", "enable"], "`systemctl enable hearthd` on each node"),
    (&["cluster", "disable"], "`systemctl disable hearthd` on each node"),
    (&["cluster", "standby"], "`hearth node standby{ NAME}`"),
    (&["cluster", "verify"], "`hearth check`"),
    (&["cluster"], "`hearth status`"),
    (&["verify"], "`hearth check`"),
    (&["unmove"], "`hearth clear {}`"),
    (&["unmigrate"], "`hearth clear {}`"),
    (&["resource", "clear"], UNBAN),
    (&["unban"], UNBAN),
    (&["move"], "`hearth move {}{ NODE}`"),
    (&["migrate"], "`hearth move {}{ NODE}`"),
    (&["relocate"], "`hearth failback`"),
    (&["ban"], BAN),
    (&["cleanup"], "`hearth clear {}`"),
    (&["refresh"], "`hearth clear {}`"),
    (&["reprobe"], "`hearth clear {}`"),
    (&["failcount"], "`hearth status` to see the fail count; to reset the count, run `hearth clear {}`"),
    (&["restart", "hearthd"], RESTART_DAEMON),
    (&["restart"], "`hearth resource restart {}`"),
    (&["resource", "stop"], "`hearth resource stop {}`"),
    (&["disable"], "`hearth resource stop {}`"),
    (&["resource", "start"], START),
    (&["enable"], START),
    (&["locate"], "`hearth why {}`"),
    (&["why"], "`hearth why {}`"),
    (&["resource", "create"], EDIT),
    (&["resource", "delete"], EDIT),
    (&["resource", "fail"], "`hearth resource restart {}`; only a monitor can mark a resource as failed"),
    (&["simulate"], "`hearth configure diff FILE` for the effect of a change, or `hearth simulate`"),
    (&["scores"], "`hearth why-not NAME NODE`"),
    (&["resource", "list"], "`hearth list`"),
    (&["resource"], "`hearth status`"),
    (&["history"], "`hearth timeline`"),
    (&["report"], "`hearth timeline`"),
    (&["constraint"], EDIT),
    (&["configure"], EDIT),
    (&["config"], EDIT),
    (&["property"], "the directives of ha.cf, then `hearth apply`"),
    (&["explain"], "`hearth why {}`"),
    (&["show"], "`hearth status`"),
    (&["nodes"], "`hearth status`"),
    (&["members"], "`hearth status`"),
    (&["links"], "`hearth status`"),
    (&["groups"], "`hearth list`"),
    (&["resources"], "`hearth status`"),
    (&["info"], "`hearth status`"),
    (&["ps"], "`hearth list`"),
    (&["ls"], "`hearth list`"),
    (&["list"], "`hearth list`"),
    (&["start", "hearthd"], "`systemctl start hearthd`"),
    (&["start"], "`hearth resource start {}` for a resource, or `systemctl start hearthd` for this node"),
    (&["standby"], "`hearth node standby{ NAME}`"),
    (&["status"], "`hearth status`"),
    (&["state"], "`hearth status`"),
    (&["health"], "`hearth status --exit-code`"),
    (&["alerts"], "`hearth timeline` for past events; `hearth alert test` tests the alert programs"),
    (&["events"], "`hearth timeline`"),
    (&["log"], "`hearth timeline`, or `journalctl -u hearthd`"),
    (&["logs"], "`hearth timeline`, or `journalctl -u hearthd`"),
    (&["failover"], "`hearth standby` on the node whose groups should move away"),
    (&["switchover"], "`hearth standby` on the node whose groups should move away"),
];

/// Options of `crm_resource`, `stonith_admin`, `crm_node` and `crm_standby`, as words of the table.
const OPTIONS: &[(&str, &str, &str)] = &[
    ("crm_resource", "-M", "move"),
    ("crm_resource", "-B", "ban"),
    ("crm_resource", "-F", "fail"),
    ("crm_resource", "-U", "unmove"),
    ("crm_resource", "--clear", "unmove"),
    ("crm_resource", "-C", "cleanup"),
    ("crm_resource", "-R", "refresh"),
    ("crm_resource", "-W", "locate"),
    ("crm_resource", "-Y", "why"),
    ("crm_resource", "-L", "list"),
    ("crm_resource", "-l", "list"),
    ("crm_resource", "--list-agents", "agents"),
    ("crm_resource", "--list-standards", "standards"),
    ("crm_resource", "--list-ocf-providers", "providers"),
    ("crm_resource", "--show-metadata", "describe"),
    ("stonith_admin", "-C", "confirm"),
    ("stonith_admin", "-F", "fence"),
    ("stonith_admin", "-B", "fence"),
    ("stonith_admin", "--reboot", "fence"),
    ("stonith_admin", "-H", "history"),
];

/// Options whose next word is the name of what it is about.
const NAMED: [&str; 4] = ["-r", "--resource", "-N", "--node"];

/// The command to use, in words; none: nobody knows these.
fn instead(words: &[String]) -> Option<String> {
    let program = words.first().map(String::as_str).filter(|word| PROGRAMS.contains(word));
    let mut verbs: Vec<String> = match program {
        Some("crm_standby") => vec!["node".to_owned(), "standby".to_owned()],
        Some("crm_verify") => vec!["verify".to_owned()],
        Some("crm_failcount") => vec!["failcount".to_owned()],
        Some("crm_simulate") => vec!["simulate".to_owned()],
        Some("crmadmin") => vec!["status".to_owned()],
        Some("cibadmin" | "crm_diff") => vec!["configure".to_owned()],
        Some("crm_node") => vec!["node".to_owned()],
        Some("crm_resource") => vec!["resource".to_owned()],
        Some("stonith_admin") => vec!["stonith".to_owned()],
        Some("pcs") => vec!["pcs".to_owned()],
        _ => Vec::new(),
    };
    // The indices in `verbs` of options, which are never names.
    let mut options = Vec::new();
    let mut rest = words.iter().skip(usize::from(program.is_some()));
    let (mut subject, mut node) = (None, None);
    while let Some(word) = rest.next() {
        let (name, value) = word.split_once('=').filter(|_| word.starts_with('-')).unwrap_or((word.as_str(), ""));
        if NAMED.contains(&name) {
            let named = if value.is_empty() { rest.next().cloned() } else { Some(value.to_owned()) };
            // Of a resource and a node the resource is what the command is about.
            if matches!(name, "-r" | "--resource") {
                subject = named
            } else {
                node = named
            }
            continue;
        }
        let option = OPTIONS.iter().find(|(of, option, _)| Some(*of) == program && *option == name);
        options.extend(name.starts_with('-').then_some(verbs.len()));
        verbs.push(option.map_or_else(|| name.trim_start_matches('-').to_owned(), |(_, _, verb)| (*verb).to_owned()));
        if !value.is_empty() {
            subject = Some(value.to_owned());
        }
    }
    let fits = |pattern: &[&str]| {
        let mut from = 0;
        for wanted in pattern {
            // Of `maintenance-mode=true` the name.
            let is = |verb: &String| verb.split('=').next().is_some_and(|name| name.eq_ignore_ascii_case(wanted));
            from += verbs[from..].iter().position(is)? + 1;
        }
        Some(from)
    };
    let (behind, answer) = TABLE.iter().find_map(|(pattern, answer)| Some((fits(pattern)?, answer)))?;
    let mut plain = (behind..verbs.len()).filter(|at| !options.contains(at)).map(|at| verbs[at].clone());
    let subject = subject.or_else(|| node.take()).or_else(|| plain.next()).map(|name| clean(&name).into_owned());
    let node = node.or_else(|| plain.next()).map(|name| clean(&name).into_owned());
    let optional = |name: &Option<String>| name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
    let answer = answer.replace("{ NAME}", &optional(&subject)).replace("{ NODE}", &optional(&node));
    Some(
        answer.replace("{NODE}", node.as_deref().unwrap_or("NODE")).replace("{}", subject.as_deref().unwrap_or("NAME")),
    )
}

/// What to say to who typed these words behind `hearth`; none: nobody knows them.
pub(crate) fn trouble(words: &[String]) -> Option<Trouble> {
    let instead = instead(words)?;
    let typed = words.iter().map(|word| clean(word)).collect::<Vec<_>>().join(" ");
    Some(Trouble::new(Exit::Usage, format!("there is no `hearth {typed}`")).help(format!("use {instead}")))
}

/// The same for a word behind a command that takes none.
pub(crate) fn surplus(words: &[String]) -> Option<Trouble> {
    let [command, word] = words else { return None };
    let (text, instead) = match command.as_str() {
        "status" => ("takes no name: it always shows the whole cluster", "hearth why"),
        "list" => ("takes no name: it always shows every group", "hearth why"),
        "check" => ("needs -d before the configuration directory", "hearth check -d"),
        "stop" => ("shuts down hearthd on this node", "hearth resource stop"),
        "reload" => ("reloads the configuration", "hearth resource restart"),
        _ => return None,
    };
    let word = clean(word);
    (!word.starts_with('-')).then(|| {
        Trouble::new(Exit::Usage, format!("`hearth {command}` {text}")).help(format!("use `{instead} {word}`"))
    })
}

/// Called by one of [`PROGRAMS`].
pub(crate) fn answer_as(program: &str, words: &[String]) -> ExitCode {
    let mut all = vec![program.to_owned()];
    all.extend_from_slice(words);
    let instead = instead(&all).unwrap_or_else(|| "`hearth --help`".to_owned());
    let text = "this cluster is run by Hearth, so nothing was done";
    Trouble::new(Exit::Usage, text).help(format!("use {instead}")).print(program);
    ExitCode::from(Exit::Usage as u8)
}

#[cfg(test)]
mod tests {
    use super::instead;

    /// Harm: whoever is woken at night knows another cluster's words, and is told "unrecognized subcommand".
    #[test]
    fn words_of_other_clusters_are_answered_with_our_command() {
        for (typed, wanted) in [
            ("crm status", "`hearth status`"),
            ("pcs status", "`hearth status`"),
            ("crm resource move web h2", "`hearth move web h2`"),
            ("pcs resource move web", "`hearth move web`"),
            ("resource migrate web", "`hearth move web`"),
            ("pcs resource cleanup web", "`hearth clear web`"),
            ("cleanup", "`hearth clear NAME`"),
            ("crm_resource --cleanup --resource web", "`hearth clear web`"),
            ("crm_resource -C -r web -N h1", "`hearth clear web`"),
            ("crm_resource --resource=web --move --node=h2", "`hearth move web h2`"),
            ("crm_resource --clear -r web", "`hearth clear web`"),
            ("crm resource restart web", "`hearth resource restart web`"),
            ("pcs node standby h1", "`hearth node standby h1`"),
            ("crm node online h1", "`hearth node online h1`"),
            ("pcs stonith confirm h1", "`hearth node confirm-off h1`"),
            ("stonith_admin --confirm=h1", "`hearth node confirm-off h1`"),
            ("stonith_admin --reboot h1", "`hearth fence h1`"),
            ("pcs cluster stop --all", "`hearth stop --all`"),
            ("restart ledger", "`hearth resource restart ledger`"),
            ("restart --wait ledger", "`hearth resource restart ledger`"),
            ("crm_resource --restart -r ledger", "`hearth resource restart ledger`"),
            ("restart hearthd", "`systemctl restart hearthd`"),
            ("start ledger", "`hearth resource start ledger`"),
            ("pcs resource ban web h1", "`hearth configure add location cli-ban-web-on-h1 web -inf: h1`"),
            ("pcs resource clear web h1", "`hearth configure remove cli-ban-web-on-h1`"),
            ("pcs node standby", "`hearth node standby`"),
            ("pcs cluster unstandby h1", "`hearth node online h1`"),
            ("pcs cluster sync", "`hearth apply`"),
            ("ra list ocf", "`hearth agents ocf`"),
            ("ra info IPaddr2", "`hearth agents IPaddr2`"),
            ("pcs resource list", "`hearth agents`"),
            ("resource list", "`hearth list`"),
            ("pcs resource describe apache", "`hearth agents apache`"),
            ("crm configure edit", "`hearth configure edit`"),
            ("crm node maintenance h1", "`hearth maintenance on h1`"),
            ("crm node ready h1", "`hearth maintenance off h1`"),
            ("crm resource maintenance web on", "`hearth maintenance on web`"),
            ("pcs node unmaintenance h1", "`hearth maintenance off h1`"),
            ("pcs resource unmanage web", "`hearth maintenance on web`"),
            ("pcs property set maintenance-mode=true", "`hearth maintenance on`"),
            ("crm configure property maintenance-mode=true", "`hearth maintenance on`"),
            ("crm_verify -L", "`hearth check`"),
            ("alerts", "`hearth alert test`"),
            ("logs", "`hearth timeline`"),
            ("failover web", "`hearth standby`"),
            ("nodes", "`hearth status`"),
            ("explain web", "`hearth why web`"),
        ] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            let said = instead(&words).unwrap_or_default();
            assert!(said.contains(wanted), "{typed}: {said}");
        }
        assert_eq!(instead(&["frobnicate".to_owned()]), None);
    }
}

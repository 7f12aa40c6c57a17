//! Suggests the Hearth command for a command of `crm`, `pcs`, `crm_resource` or a similar tool, and for a verb without its noun.
//! Nothing is run, because the suggested command does not always have the same effect as the original.

use crate::args::{Cli, EVERYDAY_COMMANDS};
use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use clap::CommandFactory;
use clap::error::ContextKind;
use hearth_display::sanitize;
use std::process::ExitCode;

/// The program names under which `hearth` only prints which command to use instead.
pub(crate) const PACEMAKER_PROGRAMS: [&str; 13] = [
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

const EDIT_ADVICE: &str =
    "`hearth configure edit` for resources.crm; for haresources, edit the file and run `hearth apply`";
const APPLY_ADVICE: &str = "`hearth apply`: it checks the files in /etc/ha.d and installs them on every node";
const RESTART_DAEMON_ADVICE: &str = "`systemctl restart hearthd` on one node at a time; its groups move away first";
const START_ADVICE: &str = "`hearth resource start {}`; `hearth why {}` explains why it is not running";
const BAN_ADVICE: &str = "`hearth move {}` to move it away now; to keep a resource of resources.crm off a node, \
    `hearth configure add location cli-ban-{}-on-{NODE} {} -inf: {NODE}`";
const UNBAN_ADVICE: &str = "`hearth clear {}` after a move; `hearth configure remove cli-ban-{}-on-{NODE}` after a ban";

/// Maps keywords of a command line to advice. A row matches if the command line contains its keywords in order, and the
/// first matching row is used.
///
/// In the advice, `{}` is replaced with the name that follows the keywords, and `{NODE}` with the node that follows the
/// name. `{ NAME}` and `{ NODE}` insert the same values after a space, or nothing if the value was not given.
const ADVICE_BY_KEYWORDS: &[(&[&str], &str)] = &[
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
    (&["sync"], APPLY_ADVICE),
    (&["csync2"], APPLY_ADVICE),
    (&["cib-push"], "`hearth configure load FILE`"),
    (&["cluster", "copy"], APPLY_ADVICE),
    (&["cluster", "reload"], APPLY_ADVICE),
    (&["commit"], APPLY_ADVICE),
    (&["node", "maintenance"], "`hearth maintenance on {}`"),
    (&["node", "unmaintenance"], "`hearth maintenance off {}`"),
    (&["node", "ready"], "`hearth maintenance off {}`"),
    (&["resource", "maintenance"], "`hearth maintenance on {}`; `off` ends it"),
    (&["unmanage"], "`hearth maintenance on {}`"),
    (&["manage"], "`hearth maintenance off {}`"),
    (&["maintenance-mode"], "`hearth maintenance on`; `off` ends it"),
    (&["maintenance"], "`hearth maintenance on`; `off` ends it"),
    (&["node", "standby"], "`hearth node drain{ NAME}`"),
    (&["online"], "`hearth node online{ NAME}`"),
    (&["unstandby"], "`hearth node online{ NAME}`"),
    (&["node", "restart"], RESTART_DAEMON_ADVICE),
    (&["node", "fence"], "`hearth fence {}`"),
    (&["node", "delete"], "`hearth node remove {}`"),
    (&["cluster", "node", "remove"], "`hearth node remove {}`"),
    (&["cluster", "node", "add"], "`hearth node add {}`"),
    (&["node"], "`hearth status` to see the nodes; `hearth help node` lists the commands that act on them"),
    (&["stonith", "confirm"], "`hearth node confirm-off {}`"),
    (&["stonith", "fence"], "`hearth fence {}`"),
    (&["stonith", "history"], "`hearth status`, under Fence History"),
    (&["stonith"], "`stonith` lines in ha.cf; `hearth fence test NODE` checks them"),
    (&["cluster", "start"], "`systemctl start hearthd` on each node"),
    (&["cluster", "stop", "all"], "`hearth stop --all`"),
    (&["cluster", "stop"], "`hearth stop` on that node"),
    (&["cluster", "restart"], RESTART_DAEMON_ADVICE),
    (&["cluster", "enable"], "`systemctl enable hearthd` on each node"),
    (&["cluster", "disable"], "`systemctl disable hearthd` on each node"),
    (&["cluster", "standby"], "`hearth node drain{ NAME}`"),
    (&["cluster", "verify"], "`hearth check`"),
    (&["cluster"], "`hearth status`"),
    (&["verify"], "`hearth check`"),
    (&["unmove"], "`hearth clear {}`"),
    (&["unmigrate"], "`hearth clear {}`"),
    (&["resource", "clear"], UNBAN_ADVICE),
    (&["unban"], UNBAN_ADVICE),
    (&["move"], "`hearth move {}{ NODE}`"),
    (&["migrate"], "`hearth move {}{ NODE}`"),
    (&["relocate"], "`hearth move --back`"),
    (&["ban"], BAN_ADVICE),
    (&["cleanup"], "`hearth clear {}`"),
    (&["refresh"], "`hearth clear {}`"),
    (&["reprobe"], "`hearth clear {}`"),
    (&["failcount"], "`hearth status` to see the fail count; to reset the count, run `hearth clear {}`"),
    (&["restart", "hearthd"], RESTART_DAEMON_ADVICE),
    (&["restart"], "`hearth resource restart {}`"),
    (&["resource", "stop"], "`hearth resource stop {}`"),
    (&["disable"], "`hearth resource stop {}`"),
    (&["resource", "start"], START_ADVICE),
    (&["enable"], START_ADVICE),
    (&["locate"], "`hearth why {}`"),
    (&["why"], "`hearth why {}`"),
    (&["resource", "create"], EDIT_ADVICE),
    (&["resource", "delete"], EDIT_ADVICE),
    (&["resource", "fail"], "`hearth resource restart {}`; only a monitor can mark a resource as failed"),
    (&["simulate"], "`hearth configure diff FILE` for the effect of a change, or `hearth simulate`"),
    (&["scores"], "`hearth why NAME NODE`"),
    (&["resource", "list"], "`hearth list`"),
    (&["resource"], "`hearth status`"),
    (&["history"], "`hearth timeline`"),
    (&["report"], "`hearth timeline`"),
    (&["constraint"], EDIT_ADVICE),
    (&["configure"], EDIT_ADVICE),
    (&["config"], EDIT_ADVICE),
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
    (&["standby"], "`hearth node drain{ NAME}`"),
    (&["status"], "`hearth status`"),
    (&["state"], "`hearth status`"),
    (&["health"], "`hearth status --exit-code`"),
    (&["alerts"], "`hearth timeline` for past events; `hearth alert test` tests the alert programs"),
    (&["events"], "`hearth timeline`"),
    (&["log"], "`hearth timeline`, or `journalctl -u hearthd`"),
    (&["logs"], "`hearth timeline`, or `journalctl -u hearthd`"),
    (&["failover"], "`hearth move {}{ NODE}`"),
    (&["switchover"], "`hearth move {}{ NODE}`"),
    (&["test"], "`hearth fence test NODE`"),
];

/// Maps the commands that Hearth has removed to advice. Only the name of the command is compared, because a resource may have
/// the same name.
const REMOVED_COMMANDS: &[(&str, &str)] = &[
    (
        "standby",
        "`hearth move GROUP`, `hearth move --from NODE` or `hb_standby local|foreign`; `hearth node drain` also keeps the node empty",
    ),
    ("takeover", "`hearth move GROUP NODE`, `hearth move --to NODE` or `hb_takeover local|foreign`"),
    ("failback", "`hearth move --back`"),
    ("release", "`hearth clear RESOURCE` or `hearth clear NODE`"),
    ("why-not", "`hearth why RESOURCE NODE`"),
];

/// Maps options of `crm_resource` and `stonith_admin` to the keywords of the advice table. Each row is (program,
/// option, keyword).
const OPTION_KEYWORDS: &[(&str, &str, &str)] = &[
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

/// The options whose value is the name of a resource or node.
const NAME_OPTIONS: [&str; 4] = ["-r", "--resource", "-N", "--node"];

/// Returns advice that names the Hearth command to use, or `None` if the command line is not recognized.
fn suggest_command(words: &[String]) -> Option<String> {
    let program = words.first().map(String::as_str).filter(|word| PACEMAKER_PROGRAMS.contains(word));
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
    let mut option_indices = Vec::new();
    let mut remaining = words.iter().skip(usize::from(program.is_some()));
    let (mut subject, mut node) = (None, None);
    while let Some(word) = remaining.next() {
        let (name, value) = word.split_once('=').filter(|_| word.starts_with('-')).unwrap_or((word.as_str(), ""));
        if NAME_OPTIONS.contains(&name) {
            let option_value = if value.is_empty() { remaining.next().cloned() } else { Some(value.to_owned()) };
            // If both a resource and a node are given, the resource is the subject of the command.
            if matches!(name, "-r" | "--resource") {
                subject = option_value
            } else {
                node = option_value
            }
            continue;
        }

        let option = OPTION_KEYWORDS
            .iter()
            .find(|(option_program, option, _)| Some(*option_program) == program && *option == name);
        option_indices.extend(name.starts_with('-').then_some(verbs.len()));
        verbs.push(option.map_or_else(|| name.trim_start_matches('-').to_owned(), |(_, _, verb)| (*verb).to_owned()));
        if !value.is_empty() {
            subject = Some(value.to_owned());
        }
    }

    // Returns the index after the last word of `pattern`, if `verbs` contains its words in order.
    let match_end = |pattern: &[&str]| {
        let mut from = 0;
        for expected in pattern {
            // In a token such as `maintenance-mode=true`, only the name is compared.
            let is_match =
                |verb: &String| verb.split('=').next().is_some_and(|name| name.eq_ignore_ascii_case(expected));
            from += verbs[from..].iter().position(is_match)? + 1;
        }
        Some(from)
    };
    let (end, advice) = ADVICE_BY_KEYWORDS.iter().find_map(|(pattern, advice)| Some((match_end(pattern)?, advice)))?;

    let mut operands =
        (end..verbs.len()).filter(|index| !option_indices.contains(index)).map(|index| verbs[index].clone());
    let subject = subject.or_else(|| node.take()).or_else(|| operands.next()).map(quote_argument);
    let node = node.or_else(|| operands.next()).map(quote_argument);

    let optional = |name: &Option<String>| name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
    let advice = advice.replace("{ NAME}", &optional(&subject)).replace("{ NODE}", &optional(&node));
    let node = node.as_deref().unwrap_or("NODE");
    let subject = subject.as_deref().unwrap_or("NAME");
    Some(advice.replace("{NODE}", node).replace("{}", subject))
}

/// Returns the command lines in which a noun precedes `verb`, which was typed without one. Everyday commands come first.
fn commands_with_noun(words: &[String], verb: &str) -> Vec<String> {
    let (before, after) = words.split_at(words.iter().position(|word| word == verb).unwrap_or_default());
    let cli = Cli::command();
    // Each global option has a value. Any other word before the verb is a noun.
    let is_option = |index: usize| before[index.saturating_sub(1)..=index].iter().any(|word| word.starts_with("--"));
    let nouns = cli.get_subcommands().filter(|noun| noun.find_subcommand(verb).is_some());
    let mut nouns = Vec::from_iter(nouns.map(clap::Command::get_name).filter(|_| (0..before.len()).all(is_option)));
    nouns.sort_by_key(|noun| !EVERYDAY_COMMANDS.contains(noun));

    let quoted = |words: &[String]| words.iter().map(|word| quote_argument(word) + " ").collect::<String>();
    let (before, after) = (quoted(before), quoted(after));
    nouns.iter().map(|noun| format!("`hearth {before}{noun} {}`", after.trim_end())).collect()
}

/// Returns an error with advice for an unknown subcommand of `hearth`, or `None` if there is no advice.
pub(crate) fn unknown_command_error(words: &[String], error: &clap::Error) -> Option<CliError> {
    let command = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string).unwrap_or_default();
    let removed = REMOVED_COMMANDS.iter().find(|(name, _)| command == *name).map(|(_, advice)| (*advice).to_owned());
    let mut suggestions = if removed.is_some() { Vec::new() } else { commands_with_noun(words, &command) };

    // The table also matches the names after a verb, so the verb alone decides whether it applies.
    let is_in_table = suggestions.is_empty() || suggest_command(std::slice::from_ref(&command)).is_some();
    if let Some(advice) = removed.or_else(|| suggest_command(words).filter(|_| is_in_table)) {
        suggestions.retain(|suggestion| !advice.contains(suggestion.trim_end_matches('`')));
        suggestions.insert(0, advice);
    }

    let (first, others) = suggestions.split_first()?;
    let typed = words.iter().map(|word| sanitize(word)).collect::<Vec<_>>().join(" ");
    let error = CliError::new(Exit::Usage, format!("there is no `hearth {typed}`")).help(format!("use {first}"));
    Some(others.iter().fold(error, |error, other| error.help(format!("or {other}"))))
}

/// Returns an error with advice for an argument after a command that takes none, or `None` if there is no advice.
pub(crate) fn extra_argument_error(words: &[String]) -> Option<CliError> {
    let [command, word] = words else { return None };
    let (text, suggestion) = match command.as_str() {
        "status" => ("takes no name: it always shows the whole cluster", "hearth why"),
        "list" => ("takes no name: it always shows every group", "hearth why"),
        "check" => ("needs -d before the configuration directory", "hearth check -d"),
        "stop" => ("shuts down hearthd on this node", "hearth resource stop"),
        "reload" => ("reloads the configuration", "hearth resource restart"),
        _ => return None,
    };

    (!word.starts_with('-')).then(|| {
        CliError::new(Exit::Usage, format!("`hearth {command}` {text}"))
            .help(format!("use `{suggestion} {}`", quote_argument(word)))
    })
}

/// Prints advice when `hearth` is invoked under the name of a Pacemaker tool, and returns the exit code for a usage
/// error.
pub(crate) fn print_advice_as(program: &str, words: &[String]) -> ExitCode {
    let mut command_line = vec![program.to_owned()];
    command_line.extend_from_slice(words);
    let suggestion = suggest_command(&command_line).unwrap_or_else(|| "`hearth --help`".to_owned());
    let text = "this cluster is run by Hearth, so nothing was done";
    CliError::new(Exit::Usage, text).help(format!("use {suggestion}")).print(program);
    ExitCode::from(Exit::Usage as u8)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    /// Returns the lines of advice for a command line with an unknown command.
    fn advice(typed: &str) -> Vec<String> {
        let words = Vec::from_iter(typed.split(' ').map(str::to_owned));
        let error = Cli::try_parse_from(["hearth"].into_iter().chain(typed.split(' '))).unwrap_err();
        unknown_command_error(&words, &error).map(|error| error.help).unwrap_or_default()
    }

    #[test]
    fn every_verb_without_its_noun_suggests_the_whole_command() {
        let cli = Cli::command();
        for noun in cli.get_subcommands() {
            for verb in noun.get_subcommands().map(clap::Command::get_name) {
                let expected = format!("`hearth {} {verb}", noun.get_name());
                assert!(cli.find_subcommand(verb).is_some() || advice(verb).concat().contains(&expected), "{expected}");
            }
        }
    }

    #[test]
    fn the_suggestion_for_a_verb_keeps_its_arguments() {
        assert_eq!(advice("drain logs"), ["use `hearth node drain logs`", "or `hearth lvs drain logs`"]);
        assert_eq!(advice("--node h2 load a;b --yes"), ["use `hearth --node h2 configure load 'a;b' --yes`"]);
        assert_eq!(advice("restart web"), ["use `hearth resource restart web`"]);
        assert_eq!(advice("test"), ["use `hearth fence test NODE`", "or `hearth alert test`"]);
        assert_eq!(advice("key drain"), [""; 0]);
    }

    /// Guards against an operator typing the command of another cluster manager during an incident, and getting only
    /// "unrecognized subcommand".
    #[test]
    fn commands_of_other_tools_suggest_the_hearth_command() {
        for (typed, expected) in [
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
            ("pcs node standby h1", "`hearth node drain h1`"),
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
            ("pcs node standby", "`hearth node drain`"),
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
            ("failover web", "`hearth move web`"),
            ("nodes", "`hearth status`"),
            ("node drian h1", "`hearth help node`"),
            ("cleanup app::a;b", "`hearth clear 'app::a;b'`"),
            ("crm resource ban $web h1", "location cli-ban-'$web'-on-h1 '$web' -inf: h1`"),
            ("explain web", "`hearth why web`"),
        ] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            let advice = suggest_command(&words).unwrap_or_default();
            assert!(advice.contains(expected), "{typed}: {advice}");
        }
        assert_eq!(suggest_command(&["frobnicate".to_owned()]), None);
    }
}

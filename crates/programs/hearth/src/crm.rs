//! Emulates Pacemaker's `crm` and `crm_resource`. A command that has an equivalent in Hearth is run. Any other command
//! only prints what to use instead.

use crate::args::Cli;
use clap::Parser;
use std::ffi::OsString;

/// The text of the manual page of `crm`.
pub(crate) const CRM_HELP: &str = "\
usage: crm [-w] WORDS...

  status                             show the state of the cluster
  configure show [ID]... | edit      show or edit resources.crm
  configure load [update] FILE       replace or update resources.crm on all nodes
  configure primitive | group | clone | ms | location | colocation | order | property WORDS... | delete ID...
  resource start | stop | restart | move | clear | cleanup | maintenance | locate NAME [NODE]
  node standby | online | maintenance | ready | fence [NODE]
  ra list [CLASS [PROVIDER]] | info AGENT
Hearth emulates this Pacemaker tool. The commands above run their Hearth equivalents; any other command prints
what to use instead.
";

/// The text of the manual page of `crm_resource`.
pub(crate) const CRM_RESOURCE_HELP: &str = "\
usage: crm_resource [-r NAME] --cleanup | --list | --why
       crm_resource -r NAME [-N NODE] [--promoted] --move | --ban | --clear
       crm_resource -r NAME --locate | [--meta] --get-parameter PARAMETER

Hearth emulates this Pacemaker tool. The commands above run their Hearth equivalents; any other command prints
what to use instead.
";

/// The kinds of definition that `crm configure` accepts on its command line.
const DEFINITION_KEYWORDS: [&str; 14] = [
    "primitive",
    "group",
    "clone",
    "ms",
    "master",
    "location",
    "colocation",
    "collocation",
    "order",
    "property",
    "rsc_defaults",
    "op_defaults",
    "tag",
    "rsc_template",
];

/// Returns the `hearth` arguments that are equivalent to these arguments of `crm` or `crm_resource`, or `None` if there
/// is no equivalent.
fn translate_command(program: &str, words: &[&str]) -> Option<Vec<String>> {
    let to_owned = |words: &[&str]| Some(words.iter().map(|word| (*word).to_owned()).collect::<Vec<String>>());
    if program == "crm_resource" {
        return translate_crm_resource(words);
    }

    match *words {
        ["status" | "st"] | ["status" | "st", "full" | "simple" | "bynode" | "inactive" | "ops" | "brief"] => {
            to_owned(&["status"])
        }
        ["configure", "verify"] | ["cluster", "health"] => to_owned(&["check"]),
        ["configure", "delete" | "remove", ref ids @ ..] => {
            to_owned(&[&["configure", "remove", "--yes"][..], ids].concat())
        }
        ["configure", kind, _, ..] if DEFINITION_KEYWORDS.contains(&kind) => {
            to_owned(&[&["configure", "add", "--yes"][..], &words[1..]].concat())
        }
        ["configure", "show", ref ids @ ..] => to_owned(&[&["configure", "show"][..], ids].concat()),
        ["configure", "edit", ref ids @ ..] => to_owned(&[&["configure", "edit"][..], ids].concat()),
        ["configure", "load", "update", file] => to_owned(&["configure", "load", "--update", file]),
        ["configure", "load", "replace", file] | ["configure", "load", file] => to_owned(&["configure", "load", file]),
        ["resource", "move" | "migrate", name] => to_owned(&["move", name]),
        ["resource", "move" | "migrate", name, node] => to_owned(&["move", name, node]),
        ["resource", "cleanup" | "refresh"] => to_owned(&["clear"]),
        ["resource", "cleanup" | "refresh" | "clear" | "unmove" | "unmigrate" | "unban", name]
        | ["resource", "cleanup" | "refresh", name, _] => to_owned(&["clear", name]),
        ["resource", "status" | "show" | "list"] => to_owned(&["status"]),
        ["resource", "locate" | "why" | "status" | "show", name] => to_owned(&["why", name]),
        ["resource", "constraints", name] => to_owned(&["configure", "show", name]),
        ["resource", "maintenance", name] => to_owned(&["maintenance", "on", name]),
        ["resource", "maintenance", name, switch @ ("on" | "off" | "true" | "false")] => {
            to_owned(&["maintenance", if matches!(switch, "on" | "true") { "on" } else { "off" }, name])
        }
        ["resource", "unmanage", name] => to_owned(&["maintenance", "on", name]),
        ["resource", "manage", name] => to_owned(&["maintenance", "off", name]),
        ["resource", role @ ("start" | "stop" | "promote" | "demote"), name] => {
            let role = match role {
                "start" => "Started",
                "stop" => "Stopped",
                "promote" => "Promoted",
                _ => "Unpromoted",
            };
            to_owned(&["configure", "role", name, role])
        }
        ["resource", "restart", name] => to_owned(&["resource", "restart", name]),
        // As in crmsh, the last available node can be put into standby too.
        ["node", "standby", ref node @ ..] => to_owned(&[&["node", "standby", "--force"][..], node].concat()),
        ["node", "online", ..] => to_owned(words),
        ["node", "maintenance", node] => to_owned(&["maintenance", "on", node]),
        ["node", "ready", node] => to_owned(&["maintenance", "off", node]),
        ["node", "show" | "status" | "list"] => to_owned(&["status"]),
        ["node", "fence", node] => to_owned(&["fence", node]),
        ["ra", "classes" | "list"] => to_owned(&["agents"]),
        ["ra", "list" | "info" | "meta", name] => to_owned(&["agents", name]),
        ["ra", "list", class, provider] => to_owned(&["agents", &format!("{class}:{provider}:")]),
        _ => None,
    }
}

/// Translates the options of `crm_resource` into `hearth` arguments.
fn translate_crm_resource(words: &[&str]) -> Option<Vec<String>> {
    let (mut resource, mut node, mut verb) = (None, None, None);
    let mut role = None;
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) if word.starts_with("--") => (name, Some(value)),
            _ => (word, None),
        };
        match name {
            "-r" | "--resource" => resource = value.or_else(|| words.next()),
            "-N" | "--node" | "-H" | "--host" => node = value.or_else(|| words.next()),
            "-M" | "--move" => verb = Some("move"),
            "-C" | "--cleanup" | "-R" | "--refresh" => verb = Some("clear"),
            "-L" | "--list" => verb = Some("status"),
            "-Y" | "--why" => verb = Some("why"),
            "-B" | "--ban" => verb = Some("ban"),
            "-U" | "--clear" => verb = Some("unban"),
            "--promoted" | "--master" => role = Some("role=Promoted"),
            // These options can be ignored. In particular, every Hearth command waits for its result anyway.
            "-Q" | "--quiet" | "--wait" => {}
            _ => return None,
        }
    }

    let command = |verb: &str| Some([verb].into_iter().chain(resource).chain(node).map(str::to_owned).collect());
    match (verb?, node) {
        (verb @ ("ban" | "unban"), Some(node)) => Some(ban_command(verb == "ban", resource?, node, role)),
        // Moving a promotable clone by name moves its promoted role, so no role argument is needed.
        ("move" | "ban", _) => resource.and(command("move")),
        ("unban", None) => resource.and(command("clear")),
        (verb, None) if role.is_none() => command(verb),
        _ => None,
    }
}

/// Returns the command that adds or removes a ban. As in Pacemaker, a ban is a location constraint that stays until it is removed.
fn ban_command(is_add: bool, resource: &str, node: &str, role: Option<&str>) -> Vec<String> {
    let id = format!("cli-ban-{resource}-on-{node}");
    let directory = crate::agents::configured::agent_config_dir().map(|path| format!("--directory={}", path.display()));

    let mut line = vec!["configure", if is_add { "add" } else { "remove" }, "--yes"];
    line.extend(directory.as_deref());
    if is_add {
        line.extend(["location", &id, resource].into_iter().chain(role).chain(["-inf:", node]));
    } else {
        line.push(&id);
    }
    line.into_iter().map(str::to_owned).collect()
}

/// Returns the `hearth` command that removes all bans of a resource. Returns `None` unless the `crm` or `crm_resource`
/// arguments ask to clear the resource and the resource has bans.
pub(crate) fn ban_removal_command(program: &str, words: &[String], translation: &[OsString]) -> Option<Vec<OsString>> {
    let verbs: &[&str] = if program == "crm" { &["clear", "unmove", "unmigrate", "unban"] } else { &["-U", "--clear"] };
    let [_, command, resource] = translation else { return None };
    if command != "clear" || !words.iter().any(|word| verbs.contains(&word.as_str())) {
        return None;
    }

    let directory =
        crate::agents::configured::agent_config_dir().unwrap_or_else(|| crate::apply::DEFAULT_CONFIG_DIR.into());
    let text = hearth_runtime::files::read_text(&directory.join("resources.crm")).ok()??;
    let prefix = format!("cli-ban-{}-on-", resource.to_string_lossy());
    let model = hearth_crm::read(&text).0;
    let bans: Vec<&str> = model
        .constraints
        .iter()
        .map(|constraint| constraint.id().text.as_str())
        .filter(|id| id.starts_with(&prefix))
        .collect();

    let directory = format!("--directory={}", directory.display());
    let line = ["hearth", "configure", "remove", "--yes", &directory].into_iter().chain(bans.iter().copied());
    (!bans.is_empty()).then(|| line.map(OsString::from).collect())
}

/// Returns the equivalent `hearth` command line, including the program name, if there is one.
pub(crate) fn translate_to_hearth(program: &str, words: &[String]) -> Option<Vec<OsString>> {
    if !matches!(program, "crm" | "crm_resource") {
        return None;
    }

    // Ignore crmsh's `-F` (force) and `-w` (wait) at either end of the command line. Every Hearth command waits.
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let is_implied = |word: &&&str| program == "crm" && matches!(**word, "-F" | "--force" | "-w" | "--wait");
    let leading = words.iter().take_while(is_implied).count();
    let words = &words[leading..];
    let trailing = words.iter().rev().take_while(is_implied).count();
    let words = &words[..words.len() - trailing];

    let command = translate_command(program, words)?;
    let line: Vec<OsString> = std::iter::once("hearth".into()).chain(command.into_iter().map(OsString::from)).collect();
    // A translation that `hearth` would reject is treated like any other unsupported command.
    Cli::try_parse_from(line.iter()).is_ok().then_some(line)
}

#[cfg(test)]
mod tests {
    use super::translate_to_hearth;

    /// Guards against a familiar `crm` command doing something other than what the operator intends.
    #[test]
    fn translates_equivalent_crm_commands() {
        for (input, expected) in [
            ("crm status", "status"),
            ("crm -w resource move web h2", "move web h2"),
            ("crm resource move web", "move web"),
            ("crm resource restart web --wait", "resource restart web"),
            ("crm ra list ocf heartbeat", "agents ocf:heartbeat:"),
            ("crm ra info IPaddr2", "agents IPaddr2"),
            ("crm resource stop web", "configure role web Stopped"),
            ("crm resource cleanup web", "clear web"),
            ("crm resource maintenance web off", "maintenance off web"),
            ("crm node standby h1", "node standby --force h1"),
            ("crm node online h1", "node online h1"),
            ("crm resource restart web", "resource restart web"),
            ("crm configure show web", "configure show web"),
            ("crm configure load update x.crm", "configure load --update x.crm"),
            ("crm configure location l web -inf: h2", "configure add --yes location l web -inf: h2"),
            ("crm configure delete l", "configure remove --yes l"),
            ("crm resource clear web", "clear web"),
            ("crm_resource -r web -M -N h2", "move web h2"),
            ("crm_resource -B -r db -N h2 -Q", "configure add --yes location cli-ban-db-on-h2 db -inf: h2"),
            ("crm_resource --clear -r db -N h2", "configure remove --yes cli-ban-db-on-h2"),
            ("crm_resource --cleanup --resource=web", "clear web"),
            ("crm_resource --wait --move --master --resource db --host h2", "move db h2"),
            ("crm_resource --ban --master --resource db", "move db"),
            ("crm_resource --clear --master --resource db", "clear db"),
        ] {
            let words: Vec<String> = input.split(' ').map(str::to_owned).collect();
            let line =
                translate_to_hearth(&words[0], &words[1..]).unwrap_or_else(|| panic!("{input} was not translated"));
            let line: Vec<_> = line[1..].iter().map(|word| word.to_string_lossy()).collect();
            assert_eq!(line.join(" "), expected, "{input}");
        }

        for input in ["crm resource ban web", "crm cluster init", "crm_resource -B", "crm frobnicate"] {
            let words: Vec<String> = input.split(' ').map(str::to_owned).collect();
            assert_eq!(translate_to_hearth(&words[0], &words[1..]), None, "{input}");
        }
    }
}

//! `crm`, as people who know Pacemaker type it: what has the same meaning here is done, all else is answered with the command
//! to use.

use crate::args::Cli;
use clap::Parser;
use std::ffi::OsString;

/// Of its manual page.
pub(crate) const HELP: &str = "\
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

/// Of its manual page.
pub(crate) const RESOURCE_HELP: &str = "\
usage: crm_resource [-r NAME] --cleanup | --list | --why
       crm_resource -r NAME [-N NODE] [--promoted] --move | --ban | --clear
       crm_resource -r NAME --locate | [--meta] --get-parameter PARAMETER

Hearth emulates this Pacemaker tool. The commands above run their Hearth equivalents; any other command prints
what to use instead.
";

/// What `crm configure` defines in one line.
const DEFINITIONS: [&str; 14] = [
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

/// The command of `hearth` that does what these words of `crm` or `crm_resource` mean; none: there is none that does the same.
fn ours(program: &str, words: &[&str]) -> Option<Vec<String>> {
    let put = |words: &[&str]| Some(words.iter().map(|word| (*word).to_owned()).collect::<Vec<String>>());
    if program == "crm_resource" {
        return of_options(words);
    }
    match *words {
        ["status" | "st"] | ["status" | "st", "full" | "simple" | "bynode" | "inactive" | "ops" | "brief"] => {
            put(&["status"])
        }
        ["configure", "verify"] | ["cluster", "health"] => put(&["check"]),
        ["configure", "delete" | "remove", ref ids @ ..] => put(&[&["configure", "remove", "--yes"][..], ids].concat()),
        ["configure", kind, _, ..] if DEFINITIONS.contains(&kind) => {
            put(&[&["configure", "add", "--yes"][..], &words[1..]].concat())
        }
        ["configure", "show", ref ids @ ..] => put(&[&["configure", "show"][..], ids].concat()),
        ["configure", "edit", ref ids @ ..] => put(&[&["configure", "edit"][..], ids].concat()),
        ["configure", "load", "update", file] => put(&["configure", "load", "--update", file]),
        ["configure", "load", "replace", file] | ["configure", "load", file] => put(&["configure", "load", file]),
        ["resource", "move" | "migrate", name] => put(&["move", name]),
        ["resource", "move" | "migrate", name, node] => put(&["move", name, node]),
        ["resource", "cleanup" | "refresh"] => put(&["clear"]),
        ["resource", "cleanup" | "refresh" | "clear" | "unmove" | "unmigrate" | "unban", name]
        | ["resource", "cleanup" | "refresh", name, _] => put(&["clear", name]),
        ["resource", "status" | "show" | "list"] => put(&["status"]),
        ["resource", "locate" | "why" | "status" | "show", name] => put(&["why", name]),
        ["resource", "constraints", name] => put(&["configure", "show", name]),
        ["resource", "maintenance", name] => put(&["maintenance", "on", name]),
        ["resource", "maintenance", name, switch @ ("on" | "off" | "true" | "false")] => {
            put(&["maintenance", if matches!(switch, "on" | "true") { "on" } else { "off" }, name])
        }
        ["resource", "unmanage", name] => put(&["maintenance", "on", name]),
        ["resource", "manage", name] => put(&["maintenance", "off", name]),
        ["resource", role @ ("start" | "stop" | "promote" | "demote"), name] => {
            let role = match role {
                "start" => "Started",
                "stop" => "Stopped",
                "promote" => "Promoted",
                _ => "Unpromoted",
            };
            put(&["configure", "role", name, role])
        }
        ["resource", "restart", name] => put(&["resource", "restart", name]),
        // As in crmsh, the last available node can be put into standby too.
        ["node", "standby", ref node @ ..] => put(&[&["node", "standby", "--force"][..], node].concat()),
        ["node", "online", ..] => put(words),
        ["node", "maintenance", node] => put(&["maintenance", "on", node]),
        ["node", "ready", node] => put(&["maintenance", "off", node]),
        ["node", "show" | "status" | "list"] => put(&["status"]),
        ["node", "fence", node] => put(&["fence", node]),
        ["ra", "classes" | "list"] => put(&["agents"]),
        ["ra", "list" | "info" | "meta", name] => put(&["agents", name]),
        ["ra", "list", class, provider] => put(&["agents", &format!("{class}:{provider}:")]),
        _ => None,
    }
}

/// What `crm_resource` is asked to do with a resource.
fn of_options(words: &[&str]) -> Option<Vec<String>> {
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
            // Every command waits for its result.
            "-Q" | "--quiet" | "--wait" => {}
            _ => return None,
        }
    }
    let command = |verb: &str| Some([verb].into_iter().chain(resource).chain(node).map(str::to_owned).collect());
    match (verb?, node) {
        (verb @ ("ban" | "unban"), Some(node)) => Some(ban(verb == "ban", resource?, node, role)),
        // The name of a promotable clone stands for its promoted role.
        ("move" | "ban", _) => resource.and(command("move")),
        ("unban", None) => resource.and(command("clear")),
        (verb, None) if role.is_none() => command(verb),
        _ => None,
    }
}

/// Returns the command that adds or removes a ban. As in Pacemaker, a ban is a location constraint that stays until it is removed.
fn ban(adds: bool, resource: &str, node: &str, role: Option<&str>) -> Vec<String> {
    let id = format!("cli-ban-{resource}-on-{node}");
    let directory = crate::agents::configured::directory().map(|path| format!("--directory={}", path.display()));
    let mut line = vec!["configure", if adds { "add" } else { "remove" }, "--yes"];
    line.extend(directory.as_deref());
    if adds {
        line.extend(["location", &id, resource].into_iter().chain(role).chain(["-inf:", node]));
    } else {
        line.push(&id);
    }
    line.into_iter().map(str::to_owned).collect()
}

/// Returns the command that removes all bans of a resource, if these words of `crm` or `crm_resource` ask for that and it has any.
pub(crate) fn ban_removal(program: &str, words: &[String], translation: &[OsString]) -> Option<Vec<OsString>> {
    let verbs: &[&str] = if program == "crm" { &["clear", "unmove", "unmigrate", "unban"] } else { &["-U", "--clear"] };
    let [_, command, resource] = translation else { return None };
    if command != "clear" || !words.iter().any(|word| verbs.contains(&word.as_str())) {
        return None;
    }

    let directory = crate::agents::configured::directory().unwrap_or_else(|| crate::apply::DIRECTORY.into());
    let text = std::fs::read_to_string(directory.join("resources.crm")).ok()?;
    let prefix = format!("cli-ban-{}-on-", resource.to_string_lossy());
    let model = hearth_crm::read(&text).0;
    let bans: Vec<&str> =
        model.constraints.iter().map(|it| it.id().text.as_str()).filter(|id| id.starts_with(&prefix)).collect();
    let directory = format!("--directory={}", directory.display());
    let line = ["hearth", "configure", "remove", "--yes", &directory].into_iter().chain(bans.iter().copied());
    (!bans.is_empty()).then(|| line.map(OsString::from).collect())
}

/// The same command line for `hearth`, if one does what was meant.
pub(crate) fn translated(program: &str, words: &[String]) -> Option<Vec<OsString>> {
    if !matches!(program, "crm" | "crm_resource") {
        return None;
    }
    // `-F` and `-w` of crmsh: it forces, and waits; here every command waits.
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let is_implied = |word: &&&str| program == "crm" && matches!(**word, "-F" | "--force" | "-w" | "--wait");
    let words = &words[words.iter().take_while(is_implied).count()..];
    let ours = ours(program, &words[..words.len() - words.iter().rev().take_while(is_implied).count()])?;
    let line: Vec<OsString> = std::iter::once("hearth".into()).chain(ours.into_iter().map(OsString::from)).collect();
    // What our own command line does not take is answered as everything else is.
    Cli::try_parse_from(line.iter()).is_ok().then_some(line)
}

#[cfg(test)]
mod tests {
    use super::translated;

    /// Harm: fingers that know `crm` do something else here than they mean.
    #[test]
    fn what_means_the_same_is_done() {
        for (typed, wanted) in [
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
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            let line = translated(&words[0], &words[1..]).unwrap_or_else(|| panic!("{typed} is not known"));
            let line: Vec<_> = line[1..].iter().map(|word| word.to_string_lossy()).collect();
            assert_eq!(line.join(" "), wanted, "{typed}");
        }
        for typed in ["crm resource ban web", "crm cluster init", "crm_resource -B", "crm frobnicate"] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(translated(&words[0], &words[1..]), None, "{typed}");
        }
    }
}

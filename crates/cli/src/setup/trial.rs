//! What would come of the files, asked of every machine before anything is written.

use super::files::Files;
use super::survey::Machine;
use super::texts;
use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use serde_json::Value;
use std::collections::BTreeMap;

/// Said by a machine that reaches somebody at the address.
const TAKEN: &str = "the address answers";
/// What `hearth check` calls a service that the machine does not have.
const LACKS: &str = "unknown-script";

/// Tries the files, and notes what some of the machines lack.
///
/// # Errors
/// Somebody has the address already, a machine refuses the files, or none has a service that they name.
pub(super) fn try_out(machines: &[Machine], files: &mut Files, address: &str) -> Result<(), Trouble> {
    let mut answers = Vec::new();
    for machine in machines {
        // One of them is enough to find out who has the address.
        let address = Some(address).filter(|_| answers.is_empty());
        answers.push((machine.name.as_str(), machine.host.run(&script(files, address))?));
    }
    files.notes.extend(judge(&answers, address)?);
    Ok(())
}

/// Notes on what each machine, by its name, has said.
fn judge(answers: &[(&str, String)], address: &str) -> Result<Vec<String>, Trouble> {
    if answers.iter().any(|(_, said)| said.lines().any(|line| line == TAKEN)) {
        let trouble = Trouble::new(Exit::Error, format!("{address} is already in use on the network"));
        return Err(trouble.help("choose a free address, or remove this one from the machine that has it"));
    }
    let mut lacking: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, said) in answers {
        for complaint in complaints(said) {
            let text = clean(complaint["text"].as_str().unwrap_or_default()).into_owned();
            if complaint["level"] == "error" {
                return Err(Trouble::new(Exit::Error, format!("{name} would refuse the files: {text}")));
            }
            if complaint["code"] == LACKS {
                lacking.entry(text).or_default().push(name);
            }
        }
    }
    if let Some((text, names)) = lacking.iter().find(|(_, names)| names.len() == answers.len()) {
        let trouble = Trouble::new(Exit::Error, format!("{text} on {}", names.join(" and ")));
        return Err(trouble.help("install the service on all nodes, then repeat this command"));
    }
    let note = |(text, names): (&String, &Vec<&str>)| {
        format!("{text} on {}; the service cannot run there until it is installed", names.join(" and "))
    };
    Ok(lacking.iter().map(note).collect())
}

/// Leaves nothing there. A hearth that knows no `--json` has no complaints.
fn script(files: &Files, address: Option<&str>) -> String {
    let ask = address.map(|address| format!("! ping -c 1 -W 1 {address} >/dev/null 2>&1 || echo '{TAKEN}'\n"));
    let files = texts(files, &"0".repeat(64));
    format!(
        "{}umask 077\nfolder=$(mktemp -d) && cd \"$folder\" || exit 1\n{files}\
         hearth check --directory \"$folder\" --json 2>/dev/null || true\ncd / && rm -r \"$folder\"\n",
        ask.unwrap_or_default()
    )
}

fn complaints(said: &str) -> Vec<Value> {
    let json = said.find('{').and_then(|at| serde_json::from_str::<Value>(&said[at..]).ok());
    json.and_then(|json| json["complaints"].as_array().cloned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a word that is misspelt becomes a cluster that runs nothing.
    #[test]
    fn what_no_machine_has_is_refused_before_anything_is_written() {
        let lacks = |level: &str| {
            let complaint = format!("{{\"level\":\"{level}\",\"code\":\"{LACKS}\",\"text\":\"there is no apach\"}}");
            format!("{{\"complaints\":[{complaint}]}}\n")
        };
        let has = || "{\"complaints\":[]}\n".to_owned();
        let judged = |one: String, other: String| {
            judge(&[("web1", one), ("web2", other)], "10.0.0.50").map_err(|trouble| trouble.text)
        };
        assert_eq!(judged(has(), has()), Ok(Vec::new()));
        assert_eq!(judged(lacks("warning"), lacks("warning")), Err("there is no apach on web1 and web2".into()));
        let note = "there is no apach on web2; the service cannot run there until it is installed";
        assert_eq!(judged(has(), lacks("warning")), Ok(vec![note.into()]));
        assert_eq!(judged(lacks("error"), has()), Err("web1 would refuse the files: there is no apach".into()));
        assert_eq!(
            judged(format!("{TAKEN}\n{}", has()), has()),
            Err("10.0.0.50 is already in use on the network".into())
        );
        assert_eq!(judged("usage: hearth check".into(), has()), Ok(Vec::new()), "an older hearth says nothing");
    }
}

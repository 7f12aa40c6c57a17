//! What is done to a machine, step by step, by its shell. Files that were there lie in a folder of their own until all
//! machines have the new ones: if one of them fails, all get the old ones back.

use super::survey::Machine;
use crate::remote::quoted;
use crate::trouble::Trouble;

pub(super) const FOLDER: &str = "/etc/ha.d";
/// What a cluster is configured by. `nodeinfo` is a machine's own.
const FILES: &str = "ha.cf haresources resources.crm authkeys";

/// Runs a script on a machine.
pub(super) type Run<'a> = &'a dyn Fn(&Machine, &str) -> Result<String, Trouble>;

/// Runs `script` in the emptied folder of every machine, or changes none; gives what they said.
///
/// # Errors
/// One of them is not reached, or refuses what it got.
pub(super) fn write(machines: &[Machine], script: &str, run: Run) -> Result<Vec<String>, Trouble> {
    // No earlier one is ever overwritten: what people had before may be all that they have.
    let old = jiff::Zoned::now().strftime("old-%Y%m%d-%H%M%S").to_string();
    let script = format!(
        "set -e\numask 022\nmkdir -p {FOLDER}\ncd {FOLDER}\nmkdir -m 700 {old}\n\
         for file in {FILES}; do [ ! -e $file ] || mv $file {old}/; done\n{script}"
    );
    let mut said = Vec::new();
    for (at, machine) in machines.iter().enumerate() {
        match run(machine, &script) {
            Ok(text) => said.push(text),
            Err(trouble) => return Err(undone(&machines[..=at], &old, run, trouble)),
        }
    }
    Ok(said)
}

/// Gives these machines their old files back, where they were put aside.
fn undone(machines: &[Machine], old: &str, run: Run, trouble: Trouble) -> Trouble {
    let script = format!(
        "set -e\n[ -d {FOLDER}/{old} ] || exit 0\ncd {FOLDER}\nrm -f {FILES}\n\
         [ -z \"$(ls {old})\" ] || mv {old}/* .\nrmdir {old}\n"
    );
    let left = machines.iter().filter(|machine| run(machine, &script).is_err());
    let left: Vec<&str> = left.map(|machine| machine.name.as_str()).collect();
    if left.is_empty() {
        return trouble.help(format!("{FOLDER} is unchanged on all nodes; fix the error, then repeat this command"));
    }
    let left = left.join(" and ");
    trouble
        .help(format!("{left} may have the new files already, and the old ones in {FOLDER}/{old}"))
        .help("fix the error, then repeat this command with --replace")
}

/// Begins to start hearthd, now and at each boot. What it remembers is of a cluster that is no more, or that it left.
pub(super) fn starting(machine: &Machine, services: &[String]) -> String {
    let mut script = format!(
        "rmdir {FOLDER}/old-* 2>/dev/null || true\n\
         for file in state log; do [ ! -e /var/lib/hearth/$file ] || mv /var/lib/hearth/$file /var/lib/hearth/$file.old; done\n"
    );
    if !machine.has_systemd {
        return script + "setsid hearthd --supervise </dev/null >>/var/log/hearthd.log 2>&1 &\n";
    }
    for service in services {
        let unit = quoted(service.strip_prefix("systemd:").unwrap_or(service).as_ref());
        let unit = unit.display();
        script.push_str(&format!("! systemctl cat -- {unit} >/dev/null 2>&1 || systemctl disable --now -- {unit}\n"));
    }
    script + "systemctl enable hearthd\nsystemctl start --no-block hearthd\n"
}

/// Waits until hearthd has started there, or says why it has not.
pub(super) fn started(machine: &Machine) -> &'static str {
    if machine.has_systemd {
        "systemctl start hearthd || { journalctl --unit=hearthd --lines=5 --output=cat >&2; exit 1; }\n"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::told;
    use super::*;
    use crate::trouble::Exit;
    use std::path::Path;
    use std::process::Command;

    /// A machine is a folder here; `web2` loses its connection before the script, or behind it.
    fn run_in(folder: &Path, machine: &Machine, script: &str, breaks: &str) -> Result<String, Trouble> {
        let broken = || Trouble::new(Exit::Error, "web2 is not reached");
        let is_writing = script.contains("new files");
        if machine.name == "web2" && is_writing && breaks == "before" {
            return Err(broken());
        }
        let script = script.replace(FOLDER, &folder.join(&machine.name).display().to_string());
        let output = Command::new("sh").args(["-c", &script]).output().expect("a shell");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        if machine.name == "web2" && is_writing && breaks == "behind" { Err(broken()) } else { Ok(String::new()) }
    }

    fn files(folder: &Path) -> Vec<(String, String)> {
        let mut files: Vec<_> =
            std::fs::read_dir(folder).expect("a folder").map(|it| it.expect("a file").path()).collect();
        files.sort();
        let read = |path: std::path::PathBuf| {
            let name = path.file_name().expect("a name").to_string_lossy().into_owned();
            (name, std::fs::read_to_string(path).expect("text"))
        };
        files.into_iter().map(read).collect()
    }

    /// Harm: half of the machines have a new key, and the next try overwrites the only copy of what was there.
    #[test]
    fn all_machines_get_the_files_or_none() {
        let machines = [told("web1", ""), told("web2", "")];
        let script = "echo new files >ha.cf\necho secret >authkeys\n";
        for breaks in ["before", "behind", ""] {
            let folder = tempfile::tempdir().expect("a folder");
            for machine in &machines {
                std::fs::create_dir(folder.path().join(&machine.name)).expect("a folder");
            }
            let had = folder.path().join("web1");
            std::fs::write(had.join("ha.cf"), "mine\n").expect("a file");
            std::fs::write(had.join("resources.crm"), "primitive a ocf:heartbeat:Dummy\n").expect("a file");
            let before = files(&had);
            let written = write(&machines, script, &|machine, script| run_in(folder.path(), machine, script, breaks));
            if breaks.is_empty() {
                written.expect("it is written");
                let now = std::fs::read_dir(&had).expect("a folder").map(|it| it.expect("a file").file_name());
                let mut now: Vec<String> = now.map(|name| name.to_string_lossy().into_owned()).collect();
                now.sort();
                assert!(
                    matches!(&now[..], [a, b, old] if a == "authkeys" && b == "ha.cf" && old.starts_with("old-")),
                    "{now:?}"
                );
                assert_eq!(files(&had.join(&now[2])), before);
            } else {
                assert!(written.expect_err("it broke").help[0].contains("is unchanged"));
                assert_eq!(files(&had), before, "{breaks}");
                assert_eq!(files(&folder.path().join("web2")), []);
            }
        }
    }
}

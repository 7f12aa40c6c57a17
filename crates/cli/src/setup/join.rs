//! `hearth node add NODE --ssh HOST`: the new machine gets the files and the key of this one over the user's own ssh.

use super::steps::{self, FOLDER};
use super::survey::{Machine, survey};
use crate::page::{clean, write_out};
use crate::remote::{Host, quoted};
use crate::trouble::{Exit, Trouble};
use hearth_config::ListChange;
use nix::unistd::Group;
use serde_json::Value;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The files that all nodes have in common.
const FILES: [&str; 4] = ["ha.cf", "haresources", "resources.crm", "authkeys"];

/// Checks that `host` can become the node that `change` adds, and that it accepts the files, before anything changes.
///
/// # Errors
/// It is unreachable, has no Hearth, has another name or cluster, or finds errors in the files; or this user cannot read them.
pub(crate) fn check_new_node(host: &str, change: &ListChange, replace: bool) -> Result<Machine, Trouble> {
    let (copies, node) = (files()?, change.node().as_str());
    let machine = survey(&Host::new(host)?, &[], replace)?;
    if machine.name != node {
        let text = format!("the host name of {} is {}, not {}", clean(host), clean(&machine.name), clean(node));
        return Err(
            Trouble::new(Exit::Error, text).help("a node name must match the output of `uname -n` on that node")
        );
    }

    // The daemon reports a change that cannot be made, and accepts a node that is listed already.
    let ha_cf = hearth_runtime::files::read_text(&Path::new(FOLDER).join("ha.cf")).ok().flatten().unwrap_or_default();
    if let Ok(edited) = change.edit(&ha_cf) {
        let script = format!("set -e\n{}{}", referenced_script(Path::new(FOLDER))?, trial_script(&copies, &edited));
        machine.host.run(&script).map_err(|trouble| trouble.help("the cluster is unchanged"))?;
    }
    Ok(machine)
}

/// Returns a script that copies the scripts and other files that the configuration in `directory` names, unless they exist there.
fn referenced_script(directory: &Path) -> Result<String, Trouble> {
    let failed = |error: std::io::Error| Trouble::new(Exit::Error, format!("cannot read the files to copy: {error}"));
    let sources = hearth_runtime::files::read(directory).map_err(failed)?;
    let mut script = String::from("umask 022\n");
    for name in hearth_runtime::referenced_files(directory, &hearth_runtime::config_files(&sources)) {
        let path = directory.join(&name);
        if path.metadata().map_err(failed)?.len() > hearth_control::CONFIG_BYTES_MAX as u64 {
            continue;
        }
        let (parent, target) = (quoted(path.parent().unwrap_or(directory).as_ref()), quoted(path.as_ref()));
        let copy = copy_script(directory, &path.display().to_string()).map_err(failed)?;
        script.push_str(&format!("mkdir -p {}\nif [ ! -e {} ]; then\n{copy}fi\n", parent.display(), target.display()));
    }
    Ok(script)
}

/// Returns a script that checks the `copies`, with another ha.cf, in a temporary directory that links to the node's other files.
fn trial_script(copies: &str, ha_cf: &str) -> String {
    format!(
        "trial=$(mktemp -d)\ntrap 'rm -rf \"$trial\"' EXIT\ncd \"$trial\"\n\
         for file in {FOLDER}/*; do [ ! -e \"$file\" ] || ln -s \"$file\" .; done\nrm -f {}\n\
         {copies}printf %b '{}' >ha.cf\nhearth check -d \"$trial\" >&2\n",
        FILES.join(" "),
        printed(ha_cf.as_bytes())
    )
}

/// Writes the files there as they are here now, and starts hearthd.
///
/// # Errors
/// It is not reached any more, or the files are refused there.
pub(crate) fn join(machine: &Machine) -> Result<(), Trouble> {
    let name = clean(&machine.name);
    let mut script = files()?;
    script.push_str("hearth check --json || { hearth check >&2; exit 1; }\n");
    let machines = std::slice::from_ref(machine);
    let missing = |trouble: Trouble| {
        trouble.help(format!("the other nodes already have {name} in ha.cf, and are waiting for it"))
    };
    let checked = steps::write(machines, &script, &|machine, script| machine.host.run(script)).map_err(missing)?;
    super::start(machines, &[]).map_err(missing)?;
    write_out(&format!("{name}: files and key written, hearthd started\n"))?;
    // What is wrong there only, such as a service that this machine starts by itself.
    for note in checked.iter().flat_map(|checked| complaints(checked)) {
        write_out(&format!("note: {name}: {}\n", clean(&note)))?;
    }
    Ok(())
}

/// What `hearth check --json` complains of, each with its way out.
fn complaints(checked: &str) -> Vec<String> {
    let checked: Value = serde_json::from_str(checked).unwrap_or_default();
    let told = |one: &Value| {
        let help = one["help"].as_str().map(|help| format!("; {help}"));
        Some(format!("{}{}", one["text"].as_str()?, help.unwrap_or_default()))
    };
    checked["complaints"].as_array().into_iter().flatten().filter_map(told).collect()
}

/// Returns a script that writes copies of this node's files into the current directory.
fn files() -> Result<String, Trouble> {
    let mut script = String::new();
    for name in FILES {
        match copy_script(Path::new(FOLDER), name) {
            Ok(copy) => script.push_str(&copy),
            Err(error) if error.kind() == ErrorKind::NotFound && name != "authkeys" => {}
            Err(error) => {
                let trouble = Trouble::new(Exit::Error, format!("{FOLDER}/{name}: {error}"));
                return Err(trouble
                    .help("--ssh copies the files of the local node, so run the command as root on a cluster node"));
            }
        }
    }
    Ok(script)
}

/// Returns a script that copies one file with its mode, and with its group if the other node has that group. The copy is
/// private until it is complete.
fn copy_script(directory: &Path, name: &str) -> std::io::Result<String> {
    let path = directory.join(name);
    let (bytes, metadata) = (std::fs::read(&path)?, path.metadata()?);
    let name = quoted(name.as_ref());
    let name = name.display();
    let group = Group::from_gid(metadata.gid().into()).ok().flatten();
    let chgrp =
        group.map(|group| format!("chgrp -- {} {name} 2>/dev/null || true\n", quoted(group.name.as_ref()).display()));
    Ok(format!(
        "(umask 077; printf %b '{}' >{name})\n{}chmod {:o} {name}\n",
        printed(&bytes),
        chgrp.unwrap_or_default(),
        metadata.mode() & 0o777
    ))
}

/// Bytes as `printf %b` prints them, whatever they are.
fn printed(bytes: &[u8]) -> String {
    let one = |byte: &u8| match byte {
        b' ' | b'.' | b'/' | b'_' | b'-' => char::from(*byte).to_string(),
        byte if byte.is_ascii_alphanumeric() => char::from(*byte).to_string(),
        byte => format!("\\0{byte:03o}"),
    };
    bytes.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the new node starts the service at each boot, beside the one that runs it.
    #[test]
    fn what_the_new_node_complains_of_is_told() {
        let checked = r#"{"complaints": [{"text": "`shop` is started at boot", "help": "disable it"}, {"text": "b"}]}"#;
        assert_eq!(complaints(checked), ["`shop` is started at boot; disable it", "b"]);
        assert!(complaints("").is_empty());
    }

    #[test]
    fn a_copy_has_the_mode_of_its_original() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for (name, mode) in FILES.into_iter().zip([0o600, 0o644, 0o640, 0o400]) {
            let original = from.path().join(name);
            std::fs::write(&original, name).unwrap();
            std::fs::set_permissions(original, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
            let script = copy_script(from.path(), name).unwrap();
            assert!(
                std::process::Command::new("sh").args(["-ec", &script]).current_dir(&to).status().unwrap().success()
            );
            let copy = to.path().join(name);
            assert_eq!((copy.metadata().unwrap().mode() & 0o777, std::fs::read(copy).unwrap()), (mode, name.into()));
        }
    }

    /// Harm: the trial overwrites the new node's files, leaves the key in /tmp, or hides that the check has failed.
    #[test]
    fn a_trial_checks_a_temporary_copy() {
        let (directory, temporary) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::fs::write(directory.path().join("ha.cf"), "its own").unwrap();
        std::fs::write(directory.path().join("web.balance"), "serve\n").unwrap();
        let trial =
            trial_script("echo old >ha.cf\n", "node a b c\n").replace(FOLDER, directory.path().to_str().unwrap());
        let script = format!("set -e\nhearth() {{ cat $3/ha.cf $3/web.balance; return 6; }}\n{trial}");

        let mut shell = std::process::Command::new("sh");
        let output = shell.args(["-c", &script]).env("TMPDIR", temporary.path()).output().unwrap();
        assert_eq!((output.status.code(), &output.stderr[..]), (Some(6), &b"node a b c\nserve\n"[..]));
        assert_eq!(std::fs::read_to_string(directory.path().join("ha.cf")).unwrap(), "its own");
        assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);
    }

    /// Harm: a password with a quote or a `%` in ha.cf runs as a command on the new machine.
    #[test]
    fn files_arrive_byte_by_byte() {
        let bytes: Vec<u8> = (1..=255).chain(*b"'; reboot #\n100%d 7\\n").collect();
        let script = format!("printf %b '{}'", printed(&bytes));
        let output = std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell");
        assert_eq!(output.stdout, bytes);
    }
}

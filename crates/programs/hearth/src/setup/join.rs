//! `hearth node add NODE --ssh HOST`: copies this node's files and key to the new node, using the user's own ssh.

use super::steps::{self, CONFIG_DIR};
use super::survey::{SurveyedNode, survey_node};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::remote::SshHost;
use hearth_config::NodeListChange;
use hearth_display::{sanitize, shell_quote};
use nix::unistd::Group;
use serde_json::Value;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The files that all nodes have in common.
const SHARED_CONFIG_FILES: [&str; 5] =
    ["ha.cf", "haresources", "resources.crm", "authkeys", hearth_types::replication::PASSWORD_FILE];

/// Checks that `host` can become the node that `change` adds, and that it accepts the files. Runs before the cluster is
/// changed.
///
/// # Errors
/// Fails if the host is not reachable, lacks Hearth, has another name, belongs to another cluster, or finds errors in
/// the files. Also fails if this user cannot read the local files.
pub(crate) fn check_new_node(host: &str, change: &NodeListChange, replace: bool) -> Result<SurveyedNode, CliError> {
    let (copies, node) = (copy_files_script()?, change.node().as_str());
    let new_node = survey_node(&SshHost::new(host)?, &[], replace)?;
    if new_node.name != node {
        let text =
            format!("the host name of {} is {}, not {}", sanitize(host), sanitize(&new_node.name), sanitize(node));
        return Err(
            CliError::new(Exit::Error, text).help("a node name must match the output of `uname -n` on that node")
        );
    }

    // Skip the trial if the edit fails. The daemon reports a change that cannot be made, and accepts a node that is
    // already listed.
    let ha_cf =
        hearth_runtime::files::read_text(&Path::new(CONFIG_DIR).join("ha.cf")).ok().flatten().unwrap_or_default();
    if let Ok(edited) = change.apply_to_ha_cf(&ha_cf) {
        let script = format!(
            "set -e\n{}{}",
            copy_referenced_files_script(Path::new(CONFIG_DIR))?,
            trial_script(&copies, &edited)
        );
        new_node.host.run_script(&script).map_err(|error| error.help("the cluster is unchanged"))?;
    }
    Ok(new_node)
}

/// Returns a script that copies the scripts and other files that the configuration in `directory` refers to, unless
/// they already exist on the new node.
fn copy_referenced_files_script(directory: &Path) -> Result<String, CliError> {
    let read_error =
        |error: std::io::Error| CliError::new(Exit::Error, format!("cannot read the files to copy: {error}"));
    let sources = hearth_runtime::files::read_sources(directory).map_err(read_error)?;

    let mut script = String::from("umask 022\n");
    for name in hearth_runtime::referenced_files(directory, &hearth_runtime::config_files(&sources)) {
        let path = directory.join(&name);
        if path.metadata().map_err(read_error)?.len() > hearth_api::CONFIG_BYTES_MAX as u64 {
            continue;
        }
        let (parent, target) = (shell_quote(path.parent().unwrap_or(directory).as_ref()), shell_quote(path.as_ref()));
        let copy = copy_script(directory, &path.display().to_string()).map_err(read_error)?;
        script.push_str(&format!("mkdir -p {}\nif [ ! -e {} ]; then\n{copy}fi\n", parent.display(), target.display()));
    }
    Ok(script)
}

/// Returns a script that runs `hearth check` in a temporary directory. The directory holds the files that the `copies`
/// script writes, the given `ha_cf`, and links to the node's other files.
fn trial_script(copies: &str, ha_cf: &str) -> String {
    format!(
        "trial=$(mktemp -d)\ntrap 'rm -rf \"$trial\"' EXIT\ncd \"$trial\"\n\
         for file in {CONFIG_DIR}/*; do [ ! -e \"$file\" ] || ln -s \"$file\" .; done\nrm -f {}\n\
         {copies}printf %b '{}' >ha.cf\nhearth check -d \"$trial\" >&2 || [ $? = 1 ]\n",
        SHARED_CONFIG_FILES.join(" "),
        escape_for_printf(ha_cf.as_bytes())
    )
}

/// Copies the current local files to the new node, and starts hearthd there. `ha_cf` replaces the local file, if the new
/// node needs other lines.
///
/// # Errors
/// Fails if the node is no longer reachable, or refuses the files.
pub(crate) fn install_and_start(new_node: &SurveyedNode, ha_cf: Option<&str>) -> Result<(), CliError> {
    let name = sanitize(&new_node.name);
    let mut script = copy_files_script()?;
    script.extend(ha_cf.map(|text| format!("printf %b '{}' >ha.cf\n", escape_for_printf(text.as_bytes()))));
    script.push_str("hearth check --json || [ $? = 1 ] || { hearth check >&2; exit 1; }\n");
    let nodes = std::slice::from_ref(new_node);

    let with_pending_note =
        |error: CliError| error.help(format!("the other nodes already have {name} in ha.cf, and are waiting for it"));
    let check_output = steps::write_on_all_nodes(nodes, &script, &|new_node, script| new_node.host.run_script(script))
        .map_err(with_pending_note)?;
    super::start_daemons(nodes, &[], 0).map_err(with_pending_note)?;

    write_stdout(&format!("{name}: files and key written, hearthd started\n"))?;
    // Report problems that exist only on the new node, such as a service that it starts at boot.
    for note in check_output.iter().flat_map(|check_output| diagnostic_notes(check_output)) {
        write_stdout(&format!("note: {name}: {}\n", sanitize(&note)))?;
    }
    Ok(())
}

/// Returns the diagnostics in the output of `hearth check --json`, each with its remedy.
fn diagnostic_notes(check_output: &str) -> Vec<String> {
    let check_output: Value = serde_json::from_str(check_output).unwrap_or_default();
    let describe = |diagnostic: &Value| {
        let help = diagnostic["help"].as_str().map(|help| format!("; {help}"));
        Some(format!("{}{}", diagnostic["text"].as_str()?, help.unwrap_or_default()))
    };
    check_output["complaints"].as_array().into_iter().flatten().filter_map(describe).collect()
}

/// Returns a script that writes copies of this node's files into the current directory.
fn copy_files_script() -> Result<String, CliError> {
    let mut script = String::new();
    for name in SHARED_CONFIG_FILES {
        match copy_script(Path::new(CONFIG_DIR), name) {
            Ok(copy) => script.push_str(&copy),
            Err(error) if error.kind() == ErrorKind::NotFound && name != "authkeys" => {}
            Err(error) => {
                let error = CliError::new(Exit::Error, format!("{CONFIG_DIR}/{name}: {error}"));
                return Err(error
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
    let name = shell_quote(name.as_ref());
    let name = name.display();
    let group = Group::from_gid(metadata.gid().into()).ok().flatten();
    let chgrp = group
        .map(|group| format!("chgrp -- {} {name} 2>/dev/null || true\n", shell_quote(group.name.as_ref()).display()));

    Ok(format!(
        "(umask 077; printf %b '{}' >{name})\n{}chmod {:o} {name}\n",
        escape_for_printf(&bytes),
        chgrp.unwrap_or_default(),
        metadata.mode() & 0o777
    ))
}

/// Escapes arbitrary bytes so that `printf %b` reproduces them exactly.
fn escape_for_printf(bytes: &[u8]) -> String {
    let escape = |byte: &u8| match byte {
        b' ' | b'.' | b'/' | b'_' | b'-' => char::from(*byte).to_string(),
        byte if byte.is_ascii_alphanumeric() => char::from(*byte).to_string(),
        byte => format!("\\0{byte:03o}"),
    };
    bytes.iter().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against missing the warning that the new node starts the service at boot while the owner is also running
    /// it.
    #[test]
    fn reports_the_diagnostics_of_the_new_node() {
        let check_output =
            r#"{"complaints": [{"text": "`shop` is started at boot", "help": "disable it"}, {"text": "b"}]}"#;
        assert_eq!(diagnostic_notes(check_output), ["`shop` is started at boot; disable it", "b"]);
        assert!(diagnostic_notes("").is_empty());
    }

    #[test]
    fn a_copy_has_the_mode_of_its_original() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for (name, mode) in SHARED_CONFIG_FILES.into_iter().zip([0o600, 0o644, 0o640, 0o400]) {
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

    /// Guards against the trial check overwriting the new node's files, leaving the key in /tmp, or hiding a failed
    /// check.
    #[test]
    fn a_trial_checks_a_temporary_copy() {
        let (directory, temporary) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::fs::write(directory.path().join("ha.cf"), "its own").unwrap();
        std::fs::write(directory.path().join("web.balance"), "serve\n").unwrap();
        let trial =
            trial_script("echo old >ha.cf\n", "node a b c\n").replace(CONFIG_DIR, directory.path().to_str().unwrap());
        let script = format!("set -e\nhearth() {{ cat $3/ha.cf $3/web.balance; return 6; }}\n{trial}");

        let mut shell = std::process::Command::new("sh");
        let output = shell.args(["-c", &script]).env("TMPDIR", temporary.path()).output().unwrap();
        assert_eq!((output.status.success(), &output.stderr[..]), (false, &b"node a b c\nserve\n"[..]));
        assert_eq!(std::fs::read_to_string(directory.path().join("ha.cf")).unwrap(), "its own");
        assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);
    }

    /// Guards against a password with a quote or a `%` in ha.cf being run as a command on the new node.
    #[test]
    fn printf_escaping_preserves_every_byte() {
        let bytes: Vec<u8> = (1..=255).chain(*b"'; reboot #\n100%d 7\\n").collect();
        let script = format!("printf %b '{}'", escape_for_printf(&bytes));
        let output = std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell");
        assert_eq!(output.stdout, bytes);
    }
}

//! The shell scripts that configure and start a node. The existing files are moved to a backup directory first. If
//! writing the new files fails on any node, all nodes get their old files back.

use super::survey::SurveyedNode;
use crate::error::CliError;
use hearth_display::shell_quote;

pub(super) const CONFIG_DIR: &str = "/etc/ha.d";
/// The configuration files of a cluster. `nodeinfo` is not among them, because it belongs to one node.
const CLUSTER_FILE_NAMES: &str = "ha.cf haresources resources.crm authkeys replication-password";

/// A function that runs a script on a node, and returns its output.
pub(super) type ScriptRunner<'a> = &'a dyn Fn(&SurveyedNode, &str) -> Result<String, CliError>;

/// Backs up the configuration files on every node, runs `script` in the configuration directory, and returns the
/// outputs. If the script fails on any node, the old files are restored on all.
///
/// # Errors
/// Fails if a node is not reachable, or refuses the new files.
pub(super) fn write_on_all_nodes(
    nodes: &[SurveyedNode],
    script: &str,
    run: ScriptRunner,
) -> Result<Vec<String>, CliError> {
    // Never overwrite an earlier backup, because it may be the operator's only copy of the old files.
    let backup_dir = jiff::ZonedDateTime::now().strftime("old-%Y%m%d-%H%M%S").to_string();
    let script = format!(
        "set -e\numask 022\nmkdir -p {CONFIG_DIR}\ncd {CONFIG_DIR}\nmkdir -m 700 {backup_dir}\n\
         for file in {CLUSTER_FILE_NAMES}; do [ ! -e $file ] || mv $file {backup_dir}/; done\n{script}"
    );

    let mut outputs = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        match run(node, &script) {
            Ok(text) => outputs.push(text),
            Err(error) => return Err(restore_backups(&nodes[..=index], &backup_dir, run, error)),
        }
    }
    Ok(outputs)
}

/// Restores the old files on the nodes where they were backed up, and adds the result to `error` as a remedy.
fn restore_backups(nodes: &[SurveyedNode], backup_dir: &str, run: ScriptRunner, error: CliError) -> CliError {
    let script = format!(
        "set -e\n[ -d {CONFIG_DIR}/{backup_dir} ] || exit 0\ncd {CONFIG_DIR}\nrm -f {CLUSTER_FILE_NAMES}\n\
         [ -z \"$(ls {backup_dir})\" ] || mv {backup_dir}/* .\nrmdir {backup_dir}\n"
    );

    let unrestored = nodes.iter().filter(|node| run(node, &script).is_err());
    let unrestored: Vec<&str> = unrestored.map(|node| node.name.as_str()).collect();
    if unrestored.is_empty() {
        return error.help(format!("{CONFIG_DIR} is unchanged on all nodes; fix the error, then repeat this command"));
    }
    let unrestored = unrestored.join(" and ");
    error
        .help(format!("{unrestored} may have the new files already, and the old ones in {CONFIG_DIR}/{backup_dir}"))
        .help("fix the error, then repeat this command with --replace")
}

/// Returns a script that enables hearthd at boot and starts it without waiting. The stored state is moved aside,
/// because it belongs to a cluster that no longer exists or that the node has left.
pub(super) fn start_script(node: &SurveyedNode, services: &[String]) -> String {
    let mut script = format!(
        "rmdir {CONFIG_DIR}/old-* 2>/dev/null || true\n\
         for file in state log; do [ ! -e /var/lib/hearth/$file ] || mv /var/lib/hearth/$file /var/lib/hearth/$file.old; done\n"
    );
    let containers = services.iter().filter_map(|service| super::services::container_command(service));
    script.extend(containers.map(|command| format!("{command} stop </dev/null\n")));
    if !node.has_systemd {
        return script
            + "(umask 027; : >>/var/log/hearthd.log)\nsetsid hearthd --supervise </dev/null >>/var/log/hearthd.log 2>&1 &\n";
    }

    for service in services {
        let unit = shell_quote(service.strip_prefix("systemd:").unwrap_or(service).as_ref());
        let unit = unit.display();
        script.push_str(&format!("! systemctl cat -- {unit} >/dev/null 2>&1 || systemctl disable --now -- {unit}\n"));
    }
    script + "systemctl enable hearthd\nsystemctl start --no-block hearthd\n"
}

/// Returns a script that waits until hearthd has started, or prints why it has failed.
pub(super) fn wait_for_start_script(node: &SurveyedNode) -> &'static str {
    if node.has_systemd {
        "systemctl start hearthd || { journalctl --unit=hearthd --lines=5 --output=cat >&2; exit 1; }\n"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::test_node;
    use super::*;
    use crate::error::Exit;
    use std::path::Path;
    use std::process::Command;

    /// Runs a script with a directory in place of each node. `web2` loses its connection before or after the script, as
    /// `failure_point` selects.
    fn run_in_mock_node(
        directory: &Path,
        node: &SurveyedNode,
        script: &str,
        failure_point: &str,
    ) -> Result<String, CliError> {
        let connection_error = || CliError::new(Exit::Error, "web2 is not reachable");
        let is_writing = script.contains("new files");
        if node.name == "web2" && is_writing && failure_point == "before" {
            return Err(connection_error());
        }

        let script = script.replace(CONFIG_DIR, &directory.join(&node.name).display().to_string());
        let output = Command::new("sh").args(["-c", &script]).output().expect("a shell");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        if node.name == "web2" && is_writing && failure_point == "behind" {
            Err(connection_error())
        } else {
            Ok(String::new())
        }
    }

    fn read_files(directory: &Path) -> Vec<(String, String)> {
        let mut files: Vec<_> =
            std::fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("a file").path()).collect();
        files.sort();
        let read = |path: std::path::PathBuf| {
            let name = path.file_name().expect("a name").to_string_lossy().into_owned();
            (name, std::fs::read_to_string(path).expect("text"))
        };
        files.into_iter().map(read).collect()
    }

    /// Guards against a partial setup in which only some nodes have the new key, and the next attempt overwrites the
    /// only copy of the old files.
    #[test]
    fn all_nodes_get_the_files_or_none() {
        let nodes = [test_node("web1", ""), test_node("web2", "")];
        let script = "echo new files >ha.cf\necho secret >authkeys\n";
        for failure_point in ["before", "behind", ""] {
            let directory = tempfile::tempdir().expect("a directory");
            for node in &nodes {
                std::fs::create_dir(directory.path().join(&node.name)).expect("a directory");
            }
            let web1_dir = directory.path().join("web1");
            std::fs::write(web1_dir.join("ha.cf"), "mine\n").expect("a file");
            std::fs::write(web1_dir.join("resources.crm"), "primitive a ocf:heartbeat:Dummy\n").expect("a file");
            let before = read_files(&web1_dir);

            let written = write_on_all_nodes(&nodes, script, &|node, script| {
                run_in_mock_node(directory.path(), node, script, failure_point)
            });
            if failure_point.is_empty() {
                written.expect("the write succeeds");
                let names =
                    std::fs::read_dir(&web1_dir).expect("a directory").map(|entry| entry.expect("a file").file_name());
                let mut names: Vec<String> = names.map(|name| name.to_string_lossy().into_owned()).collect();
                names.sort();
                assert!(
                    matches!(&names[..], [a, b, old] if a == "authkeys" && b == "ha.cf" && old.starts_with("old-")),
                    "{names:?}"
                );
                assert_eq!(read_files(&web1_dir.join(&names[2])), before);
            } else {
                assert!(written.expect_err("the write fails").help[0].contains("is unchanged"));
                assert_eq!(read_files(&web1_dir), before, "{failure_point}");
                assert_eq!(read_files(&directory.path().join("web2")), []);
            }
        }
    }
}

//! Checks the generated files on every node before anything is written.

use super::files::GeneratedFiles;
use super::survey::SurveyedNode;
use super::write_files_script;
use crate::error::{CliError, Exit};
use hearth_display::sanitize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The line that the script prints if a host responds at the virtual IP.
const ADDRESS_IN_USE_MARKER: &str = "the address answers";
/// The code of the diagnostic with which `hearth check` reports a service that the node does not have.
const MISSING_SERVICE_CODE: &str = "unknown-script";

/// Checks the files on every node, and adds a note for each service that only some nodes lack.
///
/// # Errors
/// Fails if the address is already in use, a node refuses the files, or no node has a service that they name.
pub(super) fn check_on_nodes(
    nodes: &[SurveyedNode],
    files: &mut GeneratedFiles,
    address: &str,
) -> Result<(), CliError> {
    let mut outputs = Vec::new();
    for node in nodes {
        // One node is enough to find out whether the address is in use.
        let address = outputs.is_empty().then_some(address);
        outputs.push((node.name.as_str(), node.host.run_script(&trial_script(files, address))?));
    }
    files.notes.extend(evaluate_outputs(&outputs, address)?);
    Ok(())
}

/// Evaluates the script's output from each node, given with the node's name, and returns the notes for the operator.
fn evaluate_outputs(outputs: &[(&str, String)], address: &str) -> Result<Vec<String>, CliError> {
    if outputs.iter().any(|(_, output)| output.lines().any(|line| line == ADDRESS_IN_USE_MARKER)) {
        let error = CliError::new(Exit::Error, format!("{address} is already in use on the network"));
        return Err(error.help("choose a free address, or remove this one from the machine that has it"));
    }

    let mut missing: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, output) in outputs {
        for diagnostic in parse_diagnostics(output) {
            let text = sanitize(diagnostic["text"].as_str().unwrap_or_default()).into_owned();
            if diagnostic["level"] == "error" {
                return Err(CliError::new(Exit::Error, format!("{name} would refuse the files: {text}")));
            }
            if diagnostic["code"] == MISSING_SERVICE_CODE {
                missing.entry(text).or_default().push(name);
            }
        }
    }

    if let Some((text, names)) = missing.iter().find(|(_, names)| names.len() == outputs.len()) {
        let error = CliError::new(Exit::Error, format!("{text} on {}", names.join(" and ")));
        return Err(error.help("install the service on all nodes, then repeat this command"));
    }

    let note = |(text, names): (&String, &Vec<&str>)| {
        format!("{text} on {}; the service cannot run there until it is installed", names.join(" and "))
    };
    Ok(missing.iter().map(note).collect())
}

/// Returns a script that checks the files in a temporary directory and removes it again.
fn trial_script(files: &GeneratedFiles, address: Option<&str>) -> String {
    let ping = address
        .map(|address| format!("! ping -c 1 -W 1 {address} >/dev/null 2>&1 || echo '{ADDRESS_IN_USE_MARKER}'\n"));
    let files = write_files_script(files, &"0".repeat(64));
    format!(
        "{}umask 077\nfolder=$(mktemp -d) && cd \"$folder\" || exit 1\n{files}\
         hearth check --directory \"$folder\" --json 2>/dev/null || true\ncd / && rm -r \"$folder\"\n",
        ping.unwrap_or_default()
    )
}

fn parse_diagnostics(output: &str) -> Vec<Value> {
    let json = output.find('{').and_then(|start| serde_json::from_str::<Value>(&output[start..]).ok());
    json.and_then(|json| json["complaints"].as_array().cloned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against a misspelt service name resulting in a cluster that runs nothing.
    #[test]
    fn a_service_that_no_node_has_is_refused_before_anything_is_written() {
        let missing_service = |level: &str| {
            let diagnostic =
                format!("{{\"level\":\"{level}\",\"code\":\"{MISSING_SERVICE_CODE}\",\"text\":\"there is no apach\"}}");
            format!("{{\"complaints\":[{diagnostic}]}}\n")
        };
        let no_diagnostics = || "{\"complaints\":[]}\n".to_owned();
        let evaluate = |first: String, second: String| {
            evaluate_outputs(&[("web1", first), ("web2", second)], "10.0.0.50").map_err(|error| error.text)
        };

        assert_eq!(evaluate(no_diagnostics(), no_diagnostics()), Ok(Vec::new()));
        assert_eq!(
            evaluate(missing_service("warning"), missing_service("warning")),
            Err("there is no apach on web1 and web2".into())
        );
        let note = "there is no apach on web2; the service cannot run there until it is installed";
        assert_eq!(evaluate(no_diagnostics(), missing_service("warning")), Ok(vec![note.into()]));
        assert_eq!(
            evaluate(missing_service("error"), no_diagnostics()),
            Err("web1 would refuse the files: there is no apach".into())
        );
        assert_eq!(
            evaluate(format!("{ADDRESS_IN_USE_MARKER}\n{}", no_diagnostics()), no_diagnostics()),
            Err("10.0.0.50 is already in use on the network".into())
        );
        assert_eq!(
            evaluate("usage: hearth check".into(), no_diagnostics()),
            Ok(Vec::new()),
            "output that is not JSON has no diagnostics"
        );
    }
}

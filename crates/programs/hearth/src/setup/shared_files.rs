//! Chooses the configuration directories that `files::` should keep equal.

use super::services::{ServiceTests, plain_name};
use super::survey::SurveyedNode;
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use hearth_display::sanitize;
use hearth_runtime::shared_files::{Listing, Scanner, find_differences, summarize_differences};

/// The configuration directories of the known services. They hold no content, data, logs or keys of a single node.
const DIRECTORIES: [(&str, &[&str]); 7] = [
    ("apache2", &["/etc/apache2"]),
    ("caddy", &["/etc/caddy"]),
    ("haproxy", &["/etc/haproxy"]),
    ("httpd", &["/etc/httpd/conf", "/etc/httpd/conf.d", "/etc/httpd/conf.modules.d"]),
    ("lighttpd", &["/etc/lighttpd"]),
    ("nginx", &["/etc/nginx"]),
    ("traefik", &["/etc/traefik"]),
];

/// Adds the directories of the services that are equal on all nodes, and a note for each service whose directories are not.
pub(super) fn add_shared_paths(
    nodes: &[SurveyedNode],
    services: &[String],
    tests: &mut ServiceTests,
) -> Result<(), CliError> {
    for (_, paths) in DIRECTORIES.iter().filter(|(name, _)| services.iter().any(|service| plain_name(service) == *name))
    {
        // The key is on stdin, where other users cannot see it.
        let script =
            format!("hearth list-files {} 2>&1 <<END || true\n{}\nEND\n", paths.join(" "), super::generate_key()?);
        let list = |node: &SurveyedNode| {
            let output = node.host.run_script(&script)?;
            Ok(serde_json::from_str::<Listing>(&output).map_err(|_| format!("{}: {}", node.name, output.trim())))
        };
        let listings = nodes.iter().map(list).collect::<Result<Result<Vec<_>, _>, CliError>>()?;
        let equal = listings.and_then(|listings| {
            for (node, listing) in nodes.iter().zip(&listings).skip(1) {
                let differences = find_differences(&listings[0], listing);
                if !differences.is_empty() {
                    return Err(summarize_differences(&differences, &nodes[0].name, &node.name));
                }
            }
            Ok(paths.iter().filter(move |path| listings[0].contains_key(**path)))
        });
        match equal {
            Ok(paths) => tests.shared_paths.extend(paths.copied()),
            Err(reason) => tests.notes.push(format!(
                "the nodes have different files, so Hearth will not compare them: {}. If they should be equal, add files::{} to haresources, and run `hearth apply` and `hearth sync`",
                sanitize(&reason),
                paths.join("::")
            )),
        }
    }
    Ok(())
}

/// Runs `hearth list-files`, which prints the listing of `paths` as JSON. Its digests have the key that is on stdin.
pub(crate) fn print_listing(paths: &[String]) -> Result<Exit, CliError> {
    let mut key = hearth_api::DigestKey::default();
    let listing = std::io::Read::read_exact(&mut std::io::stdin(), &mut key).map_err(anyhow::Error::from);
    let listing =
        listing.and_then(|()| Scanner::default().list(&Vec::from_iter(paths.iter().map(String::as_str)), &key));
    write_stdout(&serde_json::json!(listing.map_err(|error| CliError::from_error(Exit::Error, error))?).to_string())?;
    Ok(Exit::Success)
}

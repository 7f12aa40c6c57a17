//! `hearth setup --postgresql`: turns the running PostgreSQL of the first host into a replicated one.

use super::survey::SurveyedNode;
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use hearth_display::{sanitize, shell_quote};

const FUNCTIONS: &str = include_str!("postgresql.sh");
const OLDEST_VERSION: u32 = 14;

/// The server of the first host.
#[derive(Debug, PartialEq)]
pub(super) struct Database {
    programs: String,
    data: String,
    /// The directory of postgresql.conf.
    config: String,
    version: u32,
    is_standby: bool,
    listens_everywhere: bool,
    pub(super) port: u16,
}

/// Calls one of the shell functions on a node. `suffix` follows the call in the script.
fn call(node: &SurveyedNode, words: &[&str], suffix: &str) -> Result<String, CliError> {
    let quoted = Vec::from_iter(words.iter().map(|word| shell_quote(word.as_ref()).display().to_string()));
    node.host.run_script(&format!("{FUNCTIONS}set -e\n{}{suffix}\n", quoted.join(" ")))
}

impl Database {
    fn parse(line: &str) -> Option<Database> {
        let ["server", programs, data, file, version, standby, listens, port] = Vec::from_iter(line.split(' '))[..]
        else {
            return None;
        };
        Some(Database {
            programs: programs.into(),
            data: data.into(),
            config: file.strip_suffix("/postgresql.conf")?.into(),
            version: version.parse().ok()?,
            is_standby: standby == "t",
            listens_everywhere: listens == "t",
            port: port.parse().ok()?,
        })
    }

    /// Finds the server on the first node, and checks that the others can become its replicas. `wanted` is the directory of
    /// its configuration, or empty if the node has only one server.
    pub(super) fn survey(nodes: &[SurveyedNode], wanted: &str) -> Result<Database, CliError> {
        let (first, refusal) =
            (&nodes[0].name, |text: String, help: String| CliError::new(Exit::Error, text).help(help));
        let output = call(&nodes[0], &["list_servers"], "")?;
        let mut servers = Vec::from_iter(output.lines().filter_map(Database::parse));
        servers.retain(|server| wanted.is_empty() || server.config == wanted.trim_end_matches('/'));
        if servers.len() > 1 {
            let directories = Vec::from_iter(servers.iter().map(|server| server.config.as_str())).join(" or ");
            return Err(refusal(
                format!("{first} is running several PostgreSQL servers"),
                format!("add one directory after --postgresql=: {directories}"),
            ));
        }
        let Some(database) = servers.pop().filter(|server| !server.is_standby && server.version >= OLDEST_VERSION)
        else {
            let place = if wanted.is_empty() { String::new() } else { format!(" in {}", sanitize(wanted)) };
            let text = format!("{first} is running no primary of PostgreSQL {OLDEST_VERSION} or later{place}");
            return Err(refusal(
                text,
                "name the host that has the data first, and start its server; its paths must have no spaces".into(),
            ));
        };

        for node in &nodes[1..] {
            let words =
                ["check_replica", &database.config, &database.programs, &database.data, &database.version.to_string()];
            if let Some(reason) = call(node, &words, "")?.lines().next() {
                let (reason, remedy) = reason.split_once("; ").unwrap_or((reason, ""));
                return Err(refusal(
                    format!("{} cannot become a replica: {}", node.name, sanitize(reason)),
                    sanitize(remedy).into(),
                ));
            }
        }
        Ok(database)
    }

    /// Returns the word for haresources. It names the programs only if the driver would not find them.
    pub(super) fn resource(&self) -> String {
        let Database { config, programs, version, .. } = self;
        let is_packaged =
            [format!("/usr/lib/postgresql/{version}/bin"), format!("/usr/pgsql-{version}/bin")].contains(programs);
        let is_found = (is_packaged && config.contains(&format!("/{version}/"))) || programs == "/usr/bin";
        format!("replicated::postgresql::{config}{}", if is_found { String::new() } else { format!("::{programs}") })
    }

    /// Describes the changes to the servers.
    pub(super) fn plan(&self, nodes: &[SurveyedNode]) -> String {
        let (first, others) = (&nodes[0].name, super::node_names(&nodes[1..]));
        let listening = if self.listens_everywhere {
            ""
        } else {
            "It will listen on all addresses; pg_hba.conf decides which clients may connect.\n"
        };
        format!(
            "PostgreSQL {} on {first} will be restarted as the primary, and will no longer start at boot.\n{listening}\
             It gets the user `hearth` with a random password, one line in postgresql.conf, and two in pg_hba.conf.\n\
             Its data and configuration will be copied to {others}. The empty databases there will be stopped and moved aside.\n",
            self.version
        )
    }

    /// Stops the servers, and copies the configuration. The first server is stopped last, to keep its outage short.
    pub(super) fn release_servers(&self, nodes: &[SurveyedNode]) -> Result<(), CliError> {
        let release = ["release_server", &self.config, &self.programs, &self.version.to_string()];
        // A configuration in the data directory is copied with the data.
        let archive = match self.config.rsplit_once('/').filter(|_| self.config != self.data) {
            Some((parent, name)) => {
                Some(call(&nodes[0], &["tar", "-chf", "-", "-C", parent, "--", name], " | base64")?)
            }
            None => None,
        };
        for node in &nodes[1..] {
            call(node, &release, "")?;
            if let Some(archive) = &archive {
                call(
                    node,
                    &["install_configuration", &self.config],
                    &format!(" <<'END-OF-FILE'\n{}\nEND-OF-FILE", archive.trim()),
                )?;
            }
        }
        if !self.listens_everywhere {
            call(&nodes[0], &["query", &self.data, &self.programs, "ALTER SYSTEM SET listen_addresses = '*'"], "")?;
        }
        call(&nodes[0], &release, "").map(drop)
    }
}

/// Promotes the first node of the running cluster, and copies its data to the others.
pub(super) fn start_replication(nodes: &[SurveyedNode]) -> Result<(), CliError> {
    let remedy = |node: &SurveyedNode, command: String| {
        let help = format!(
            "hearthd is running; after the fix, run: ssh {} hearth {command}",
            quote_argument(node.host.name())
        );
        move |error: CliError| error.help(help)
    };
    let first = &nodes[0];
    call(first, &["promote_first", &first.name], "").map_err(remedy(first, format!("promote {}", first.name)))?;
    write_stdout(&format!("{} is the primary\n", first.name))?;
    for node in &nodes[1..] {
        write_stdout(&format!("Copying the data to {} ...\n", node.name))?;
        node.host.run_script("hearth rebuild --yes </dev/null\n").map_err(remedy(node, "rebuild".into()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a node whose data directory is lost cannot tell the version, and finds no programs.
    #[test]
    fn the_programs_are_named_unless_the_path_shows_them() {
        for (programs, config, suffix) in [
            ("/usr/lib/postgresql/15/bin", "/etc/postgresql/15/main", ""),
            ("/usr/pgsql-15/bin", "/var/lib/pgsql/15/data", ""),
            ("/usr/bin", "/var/lib/pgsql/data", ""),
            ("/usr/pgsql-15/bin", "/srv/db", "::/usr/pgsql-15/bin"),
            ("/opt/pg/bin", "/srv/15/db", "::/opt/pg/bin"),
        ] {
            let database =
                Database::parse(&format!("server {programs} /data {config}/postgresql.conf 15 f t 5432")).unwrap();
            assert_eq!(database.resource(), format!("replicated::postgresql::{config}{suffix}"));
        }
    }
}

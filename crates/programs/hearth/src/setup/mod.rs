//! `hearth setup`: creates a cluster from unconfigured hosts, using the user's own ssh.

mod files;
pub(crate) mod join;
pub(crate) mod paths;
mod postgresql;
mod services;
pub(crate) mod shared_files;
mod steps;
mod survey;
mod trial;

use crate::error::{CliError, Exit};
use crate::output::{ask_yes, quote_argument, write_stdout};
use crate::remote::SshHost;
use clap::Args;
use files::{GeneratedFiles, generate_files};
use hearth_config::{FileKind, file_contains_secret};
use hearth_display::sanitize;
use hearth_types::replication::PASSWORD_FILE;
use postgresql::Database;
use std::io::Read;
use std::path::Path;
use steps::CONFIG_DIR;
use survey::{SurveyedNode, survey_node};

#[derive(Clone, Debug, Args)]
pub(crate) struct SetupOptions {
    /// The ssh host names of the nodes; the first one is the preferred node
    #[arg(required = true, num_args = 2..=32, value_name = "HOST")]
    pub(crate) hosts: Vec<String>,
    /// Virtual IP: a free address in a network that all nodes share
    #[arg(long, value_name = "ADDRESS[/PREFIX]")]
    pub(crate) address: String,
    /// Service to run with the virtual IP: a systemd unit or a resource.d script; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) service: Vec<String>,
    /// Directory of a Compose project to run with Docker or Podman, after the services; can be repeated
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) compose: Vec<String>,
    /// Container to run, which has been created on every node; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) container: Vec<String>,
    /// Replicate the running PostgreSQL of the first host; name the directory of its postgresql.conf if it has several
    #[arg(long, value_name = "DIRECTORY", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    pub(crate) postgresql: Option<String>,
    /// The ssh host name of a further node that only votes
    #[arg(long, value_name = "HOST")]
    pub(crate) witness: Option<String>,
    /// Name of the cluster and of its group
    #[arg(long, default_value = "main")]
    pub(crate) name: String,
    /// How to check the service, as after `check::` in haresources [default: the start page of a running web server]
    #[arg(long, value_name = "CHECK")]
    pub(crate) check: Option<String>,
    /// Mail address for alerts; can be repeated
    #[arg(long, value_name = "MAIL-ADDRESS")]
    pub(crate) alert: Vec<String>,
    /// Replace an existing configuration; the old files are kept in /etc/ha.d/old-TIME
    #[arg(long)]
    pub(crate) replace: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Surveys the hosts, shows the plan, asks for confirmation, installs the files, starts the daemons, shows the
/// status, and offers a drill.
pub(crate) fn run(options: &SetupOptions) -> Result<Exit, CliError> {
    let ip = files::parse_ip(&options.address)?;
    let options = &with_containers(options)?;
    check_words(options)?;

    let names = Vec::from_iter(options.hosts.iter().chain(&options.witness).cloned());
    if options.postgresql.is_some() && names.len() < 3 {
        let error =
            CliError::new(Exit::Usage, "two nodes cannot tell a failed peer from a split, so both could accept writes");
        return Err(error.help(
            "add --witness HOST, which can be any small machine; for fence devices instead, see hearth-postgresql(7)",
        ));
    }
    let hosts = names.iter().map(|name| SshHost::new(name)).collect::<Result<Vec<_>, _>>()?;
    let survey_host = |host: &SshHost| survey_node(host, &names, options.replace);
    let nodes = hosts.iter().map(survey_host).collect::<Result<Vec<_>, _>>()?;
    for (index, node) in nodes.iter().enumerate() {
        if let Some(other) = nodes[..index].iter().find(|other| other.name == node.name) {
            let text = format!("{} and {} have the same host name, {}", other.host.name(), node.host.name(), node.name);
            return Err(
                CliError::new(Exit::Error, text).help("give one of them another name: hostnamectl set-hostname NAME")
            );
        }
    }

    let servers = &nodes[..options.hosts.len()];
    let database = options.postgresql.as_ref().map(|directory| Database::survey(servers, directory)).transpose()?;
    let service = options.service.iter().map(|name| services::prefer_unit(servers, name)).collect::<Result<_, _>>()?;
    let options = &SetupOptions { service, ..options.clone() };
    let mut tests = services::find_tests(servers, &options.service, ip)?;
    tests.database = database.as_ref().map(Database::resource);
    shared_files::add_shared_paths(servers, &options.service, &mut tests)?;
    if let Some(check) = &options.check {
        tests.check = Some(check.strip_prefix("check::").unwrap_or(check).to_owned());
    }
    let mut files = generate_files(&nodes, options, &tests, &paths::probe_networks(&nodes)?)?;
    trial::check_on_nodes(&nodes, &mut files, &ip.to_string())?;
    confirm_setup(&nodes, &files, options, &database.as_ref().map(|it| it.plan(servers)).unwrap_or_default())?;

    let mut script = write_files_script(&files, &generate_key()?);
    if database.is_some() {
        script += &format!("echo {} >{PASSWORD_FILE}\n", generate_key()?);
    }
    script += "hearth check >&2 || [ $? = 1 ]\n";
    steps::write_on_all_nodes(&nodes, &script, &|node, script| node.host.run_script(script))?;
    write_stdout(&format!("files written and checked on {}\n", node_names(&nodes)))?;

    database.iter().try_for_each(|database| database.release_servers(servers))?;
    start_daemons(&nodes, &options.service, servers.len())?;
    write_stdout(&format!("hearthd started on {}\n", node_names(&nodes)))?;
    if database.is_some() {
        postgresql::start_replication(servers)?;
    }

    write_stdout("Waiting up to a minute for all resources to start ...\n")?;
    let status = nodes[0].host.run_script(&wait_until_healthy_script())?;
    write_stdout(&format!("\n{}", hearth_display::sanitize_lines(&status)))?;
    write_stdout("\n")?;
    if status.contains(NOT_HEALTHY_MESSAGE) {
        return Ok(Exit::Negative);
    }
    let web_port = (tests.check == Some(format!("http://{ip}/"))).then_some(80);
    offer_drill(&nodes[0], options, web_port.or(database.map(|database| database.port)))
}

/// Returns the options with the Compose projects and containers among the services.
fn with_containers(options: &SetupOptions) -> Result<SetupOptions, CliError> {
    if let Some(directory) = options.compose.iter().find(|directory| !directory.starts_with('/')) {
        let error = CliError::new(Exit::Usage, format!("`{}` is not an absolute path", sanitize(directory)));
        return Err(error.help("name the directory that holds the Compose file on every node, such as /srv/shop"));
    }
    let mut service = options.service.clone();
    service.extend(options.compose.iter().map(|directory| format!("compose::{directory}")));
    service.extend(options.container.iter().map(|name| format!("container::{name}")));
    Ok(SetupOptions { service, ..options.clone() })
}

/// Refuses a value that would not be one word in the files.
fn check_words(options: &SetupOptions) -> Result<(), CliError> {
    let values = [
        ("service name", &options.service[..], "apache2, systemd:nginx"),
        ("name", std::slice::from_ref(&options.name), "shop"),
        ("check", options.check.as_slice(), "http://10.0.0.50/health, pg_isready::-h::10.0.0.50"),
        ("mail address", &options.alert[..], "ops@example.org"),
    ];
    let is_forbidden = |c: char| matches!(c, '\'' | '#' | '\\') || c.is_whitespace() || c.is_control();
    for (kind, words, examples) in values {
        if let Some(invalid) = words.iter().find(|word| word.is_empty() || word.contains(is_forbidden)) {
            let text = format!("`{}` is not a valid {kind}", sanitize(invalid));
            return Err(CliError::new(Exit::Usage, text).help(format!("use one word, such as: {examples}")));
        }
    }
    Ok(())
}

/// Runs a drill on `node` if the operator agrees, and otherwise shows its command.
fn offer_drill(node: &SurveyedNode, options: &SetupOptions, port: Option<u16>) -> Result<Exit, CliError> {
    let name = &options.name;
    let port = port.map(|port| format!(" --port {port}")).unwrap_or_default();
    let command = format!("hearth drill {}{port}", quote_argument(name));
    write_stdout(&format!("A drill moves {name} to another node and back, to prove that it starts there.\n"))?;
    if options.yes || !ask_yes("Type yes to run it now: ")? {
        write_stdout(&format!("To run it later, on {}: {command}\n", node.name))?;
        return Ok(Exit::Success);
    }

    let output = node.host.run_script(&format!("{command} --yes 2>&1 || echo '{DRILL_FAILED_MESSAGE}'\n"))?;
    write_stdout(&hearth_display::sanitize_lines(&output))?;
    write_stdout("\n")?;
    Ok(if output.contains(DRILL_FAILED_MESSAGE) { Exit::Negative } else { Exit::Success })
}

const DRILL_FAILED_MESSAGE: &str = "The cluster is set up, but the drill has failed.";

/// The message that the script appends to the status after a timeout.
const NOT_HEALTHY_MESSAGE: &str = "The cluster is not healthy after a minute. The first line of the status shows why.";

/// Returns a script that waits for at most a minute until the cluster has no fault, and then prints the status.
fn wait_until_healthy_script() -> String {
    format!(
        "n=0; until hearth status --exit-code >/dev/null 2>&1 || [ $n = 60 ] ||\n\
         hearth status --json 2>/dev/null | grep -q '\"is_only_unprotected\": true'; do n=$((n + 1)); sleep 1; done\n\
         hearth status || exit\n[ $n != 60 ] || printf '\\n{NOT_HEALTHY_MESSAGE}\\n'\n"
    )
}

/// Starts hearthd on all nodes before waiting for any, because a node that is alone for too long continues without its
/// peers. `services` are disabled only on the first `servers` nodes, because a witness may use them for another purpose.
fn start_daemons(nodes: &[SurveyedNode], services: &[String], servers: usize) -> Result<(), CliError> {
    let services = |index: usize| if index < servers { services } else { &[] };
    let start_results: Vec<_> = nodes
        .iter()
        .enumerate()
        .map(|(index, node)| node.host.run_script(&steps::start_script(node, services(index))))
        .collect();
    let errors = nodes.iter().zip(start_results).map(|(node, start_result)| {
        let result = start_result.and_then(|_| node.host.run_script(steps::wait_for_start_script(node)));
        result.err().map(|error| (node, error))
    });

    let mut failed = errors.flatten().collect::<Vec<_>>().into_iter();
    let Some((node, mut error)) = failed.next() else { return Ok(()) };
    error.text = format!("hearthd is not running on {}: {}", node.name, error.text);
    for node in std::iter::once(node).chain(failed.map(|(node, _)| node)) {
        let command = if node.has_systemd { "systemctl enable --now hearthd" } else { "hearthd --supervise" };
        let host = quote_argument(node.host.name());
        let text = format!("its files are written; after the fix, run: ssh {host} {command}");
        error.help.push(text);
    }
    Err(error)
}

fn node_names(nodes: &[SurveyedNode]) -> String {
    nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn confirm_setup(
    nodes: &[SurveyedNode],
    files: &GeneratedFiles,
    options: &SetupOptions,
    database_plan: &str,
) -> Result<(), CliError> {
    let names = node_names(nodes);
    let indented = |text: &str| text.lines().map(|line| format!("    {line}\n")).collect::<String>();
    let mut text = format!("{CONFIG_DIR}/ha.cf on {names}:\n\n{}\n", indented(&files.ha_cf));
    text.push_str(&format!(
        "{CONFIG_DIR}/haresources:\n\n{}\n{CONFIG_DIR}/authkeys: a new key\n\n",
        indented(&files.haresources)
    ));

    for note in &files.notes {
        text.push_str(&format!("Note: {note}\n"));
    }
    for service in &options.service {
        text.push_str(&format!(
            "Hearth will start {service} on one node. If it is enabled at boot, it will be disabled.\n"
        ));
    }
    text.push_str(database_plan);
    text.push_str("Then hearthd will be started on all nodes, and enabled at boot.\n");
    write_stdout(&text)?;

    if !options.yes && !ask_yes("Type yes to continue: ")? {
        let error = CliError::new(Exit::Negative, "not confirmed: nothing was changed");
        return Err(error.help("in a script, add --yes"));
    }
    Ok(())
}

/// Returns 256 random bits in hexadecimal.
fn generate_key() -> Result<String, CliError> {
    let mut bytes = [0; 32];
    let read = std::fs::File::open(Path::new("/dev/urandom")).and_then(|mut file| file.read_exact(&mut bytes));
    read.map_err(|error| CliError::new(Exit::Error, format!("cannot generate a key: /dev/urandom: {error}")))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Returns a script that writes the files into the current directory. The contents cannot end a here-document early,
/// because names contain no whitespace and the key is hexadecimal.
fn write_files_script(files: &GeneratedFiles, key: &str) -> String {
    let mut script = String::new();
    for (kind, text) in [(FileKind::HaCf, &files.ha_cf), (FileKind::Haresources, &files.haresources)] {
        let umask = if file_contains_secret(kind, text) { "077" } else { "022" };
        script.push_str(&format!("umask {umask}\ncat >{} <<'END-OF-FILE'\n{text}END-OF-FILE\n", kind.name()));
    }
    script + &format!("umask 077\ncat >authkeys <<'END-OF-FILE'\nauth 1\n1 sha256 {key}\nEND-OF-FILE\n")
}

//! Chooses the check and the readiness tests of the services. A test is chosen only if it has passed on a node,
//! because a check that never passes would keep the service down.

use super::survey::SurveyedNode;
use crate::error::CliError;
use hearth_display::{sanitize, shell_quote};
use std::net::Ipv4Addr;

/// The services that can test their own configuration. Each has the command, the option with which both the server and
/// the command take a configuration file, and the arguments to use if no server is running with that option.
const READINESS_TESTS: [(&str, &str, &str, &str); 4] = [
    ("nginx", "nginx -t", "-c", ""),
    ("apache2", "apachectl configtest", "", ""),
    ("httpd", "apachectl configtest", "", ""),
    ("haproxy", "haproxy -c", "-f", " -f /etc/haproxy/haproxy.cfg"),
];

/// The line that the script prints before the first line of the web server's response.
const RESPONSE_PREFIX: &str = "response ";

/// The shell functions that find a check for a database.
const DATABASE_SCRIPT: &str = include_str!("database_check.sh");

/// The words that follow the services in haresources.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ServiceTests {
    /// The replicated database, which precedes the address.
    pub(super) database: Option<String>,
    /// The check, without `check::`.
    pub(super) check: Option<String>,
    /// The readiness tests, without `ready::`.
    pub(super) readiness: Vec<String>,
    /// The paths for `files::`.
    pub(super) shared_paths: Vec<&'static str>,
    /// The notes for the operator about readiness tests that have failed, and about files that differ.
    pub(super) notes: Vec<String>,
}

/// Returns the name of a service without `systemd:` and `.service`.
pub(super) fn plain_name(service: &str) -> &str {
    let name = service.strip_prefix("systemd:").unwrap_or(service);
    name.strip_suffix(".service").unwrap_or(name)
}

/// Returns true for a web server or proxy.
pub(super) fn is_web_service(service: &str) -> bool {
    ["apache2", "caddy", "envoy", "haproxy", "httpd", "lighttpd", "nginx", "traefik", "varnish"]
        .contains(&plain_name(service))
}

/// Returns the command that calls the shipped script of a container or Compose project, or `None` for another service.
pub(super) fn container_command(service: &str) -> Option<String> {
    let (script, arguments) = service.split_once("::").filter(|(name, _)| ["compose", "container"].contains(name))?;
    let quoted = Vec::from_iter(arguments.split("::").map(|word| shell_quote(word.as_ref()).display().to_string()));
    Some(format!("/usr/lib/hearth/resource.d/{script} {}", quoted.join(" ")))
}

/// Returns `systemd:NAME` if every node has a unit that an init script or OCF agent of the same name would hide, and otherwise `service`.
/// Such an init script only calls systemd, and makes each start and stop four times as slow.
pub(super) fn prefer_unit(nodes: &[SurveyedNode], service: &str) -> Result<String, CliError> {
    for node in nodes {
        if !node.has_systemd || node.host.run_script(&hidden_unit_script(service, ""))?.is_empty() {
            return Ok(service.to_owned());
        }
    }
    Ok(format!("systemd:{service}"))
}

/// Returns a script that prints a line if the unit `service` is hidden, except by a script for Heartbeat. `root` precedes all paths.
fn hidden_unit_script(service: &str, root: &str) -> String {
    format!(
        "name={}\nfor dir in /etc/ha.d /usr/lib/hearth; do [ ! -e \"{root}$dir/resource.d/$name\" ] || exit 0; done\n\
         [ -e \"{root}/etc/init.d/$name\" ] || [ -e \"{root}/usr/lib/ocf/resource.d/heartbeat/$name\" ] || exit 0\n\
         systemctl show --property=FragmentPath --value -- \"$name\" </dev/null | grep -v /generator | grep . || true\n",
        shell_quote(service.as_ref()).display()
    )
}

/// Finds the tests of the web servers. If that yields no check, finds one for the first database that allows it.
pub(super) fn find_tests(nodes: &[SurveyedNode], services: &[String], ip: Ipv4Addr) -> Result<ServiceTests, CliError> {
    let mut tests = ServiceTests::default();
    for service in services {
        add_readiness_test(nodes, plain_name(service), ip, &mut tests)?;
    }
    if services.iter().any(|service| is_web_service(service)) {
        let outputs = nodes.iter().map(|node| node.host.run_script(&start_page_script(node, ip)));
        tests.check = choose_web_check(&outputs.collect::<Result<Vec<_>, _>>()?.join("\n"), ip);
    }
    for service in services.iter().filter(|service| !is_web_service(service)) {
        if tests.check.is_none() {
            let outputs = nodes.iter().map(|node| node.host.run_script(&database_script(service)));
            tests.check = choose_database_check(&outputs.collect::<Result<Vec<_>, _>>()?);
        }
    }
    Ok(tests)
}

/// Returns a script that prints `check` and a command, if `service` is a database for which that command can pass.
fn database_script(service: &str) -> String {
    let name = shell_quote(plain_name(service).as_ref());
    format!("{DATABASE_SCRIPT}print_check {} </dev/null 2>/dev/null\n", name.display())
}

/// Returns the check that the script has printed on every node, if it has passed on one and can be written in haresources.
fn choose_database_check(outputs: &[String]) -> Option<String> {
    let mut commands = outputs.iter().map(|output| output.lines().find_map(|line| line.strip_prefix("check ")));
    let command = commands.next()??;
    let has_passed = outputs.iter().any(|output| output.lines().any(|line| line == "passed"));
    (has_passed && is_plain(command) && commands.all(|other| other == Some(command)))
        .then(|| command.replace(' ', "::"))
}

/// Returns true if a shell and haresources both take the words of `command` literally.
fn is_plain(command: &str) -> bool {
    command.chars().all(|character| character.is_ascii_alphanumeric() || " -./=_".contains(character))
}

/// Runs the service's own test on every node, with the files that a running server uses. Adds the test if it has passed
/// on one node, because a failure on another node is then a fault that the status should show.
fn add_readiness_test(
    nodes: &[SurveyedNode],
    service: &str,
    ip: Ipv4Addr,
    tests: &mut ServiceTests,
) -> Result<(), CliError> {
    let Some((_, program, option, default)) = READINESS_TESTS.iter().find(|test| test.0 == service) else {
        return Ok(());
    };
    // The oldest process in this PID namespace is the server itself, and not a worker or a container.
    let script =
        format!("pid=$(pgrep -o -x --ns $$ --nslist pid {service}) && tr '\\0' ' ' </proc/$pid/cmdline || true\n");
    let servers = nodes.iter().map(|node| node.host.run_script(&script)).collect::<Result<Vec<_>, _>>()?;
    let arguments = servers.iter().find_map(|server| file_arguments(server, option));
    let command = format!("{program}{}", arguments.as_deref().unwrap_or(default));

    let mut failures = Vec::new();
    for node in nodes {
        let output = node
            .host
            .run_script(&format!("cd /; timeout 10 {command} </dev/null 2>&1 && printf '\\npassed' || true\n"))?;
        // nginx tries to bind the virtual IP only after it has accepted its files. hearthd tolerates that failure too.
        if !output.ends_with("\npassed") && !output.contains(&format!("bind() to {ip}:")) {
            let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
            failures.push(format!("`{command}` has failed on {}: {}", node.name, sanitize(&output)));
        }
    }
    if failures.len() < nodes.len() {
        tests.readiness.push(command.replace(' ', "::"));
    } else {
        failures.push(format!("{service} gets no readiness test; see `ready::` in hearth-readiness(7)"));
    }
    tests.notes.extend(failures);
    Ok(())
}

/// Returns each `option` of a command line with its absolute path, or `None` if there is none.
fn file_arguments(command_line: &str, option: &str) -> Option<String> {
    let words: Vec<&str> = command_line.split_whitespace().collect();
    let pairs = words.array_windows().filter(|[word, path]| *word == option && path.starts_with('/'));
    let arguments: String = pairs.map(|[word, path]| format!(" {word} {path}")).collect();
    Some(arguments).filter(|arguments| !arguments.is_empty() && is_plain(arguments))
}

/// Returns a script that requests the start page of a web server on `node`. A server that does not accept connections on
/// a spare loopback address listens only on certain addresses, and may never respond on the virtual IP.
fn start_page_script(node: &SurveyedNode, ip: Ipv4Addr) -> String {
    let address = node.interfaces.iter().find(|interface| interface.contains(ip)).map_or(ip, |own| own.address);
    format!(
        "timeout 5 bash -c 'exec 3<>/dev/tcp/{address}/80 && printf \"{RESPONSE_PREFIX}\" && : </dev/tcp/127.0.0.2/80 && \
         printf \"GET / HTTP/1.0\\r\\nHost: {ip}\\r\\n\\r\\n\" >&3 && head -n 1 <&3' 2>/dev/null </dev/null || true\n"
    )
}

/// Returns the check of the start page, if every web server that is running has served it.
fn choose_web_check(output: &str, ip: Ipv4Addr) -> Option<String> {
    let responses: Vec<&str> = output.lines().filter_map(|line| line.strip_prefix(RESPONSE_PREFIX)).collect();
    let is_success = |response: &&str| response.split(' ').nth(1).is_some_and(|code| code.starts_with(['2', '3']));
    (!responses.is_empty() && responses.iter().all(is_success)).then(|| format!("http://{ip}/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the start page is forbidden, so the generated check keeps a working site down on every node.
    #[test]
    fn only_tests_that_can_pass_are_chosen() {
        let choose = |output| choose_web_check(output, Ipv4Addr::new(10, 0, 0, 50));
        assert_eq!(choose("response HTTP/1.1 200 OK\r\n\n"), Some("http://10.0.0.50/".into()));
        for output in ["response HTTP/1.1 301 Moved\r\nresponse HTTP/1.1 403 Forbidden\r\n", "response \n", "\n"] {
            assert_eq!(choose(output), None, "{output}");
        }
    }

    /// Harm: the operator's own script is bypassed.
    #[test]
    fn only_a_native_unit_replaces_an_init_script() {
        for (files, unit, is_hidden) in [
            ("etc/init.d", "/lib/systemd/system/web.service", true),
            ("usr/lib/ocf/resource.d/heartbeat", "/lib/systemd/system/web.service", true),
            ("etc/init.d", "/run/systemd/generator.late/web.service", false),
            ("etc/init.d", "", false),
            ("etc/init.d etc/ha.d/resource.d", "/lib/systemd/system/web.service", false),
            ("", "/lib/systemd/system/web.service", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            let node =
                format!("systemctl() {{ echo {unit}; }}; for dir in {files}; do mkdir -p $dir; : >$dir/web; done\n");
            let script = node + &hidden_unit_script("web", ".");
            let output = std::process::Command::new("sh").args(["-ec", &script]).current_dir(&root).output().unwrap();
            assert_eq!((output.status.success(), !output.stdout.is_empty()), (true, is_hidden), "{files}, {unit}");
        }
    }

    /// Returns the check for a node with a stopped server. `mocks` defines shell functions, and writes files in `$DIR`.
    fn find_database_check(service: &str, mocks: &str) -> Option<String> {
        let directory = tempfile::tempdir().unwrap();
        let node = "command() { [ $2 != mariadb-admin ]; }; timeout() { false; }; pgrep() { false; }; mariadbd() { false; }
            systemctl() { echo \"{ argv[]=/usr/bin/server $DIR/db.conf $OPTIONS ; }\"; }
            postgres() { [ $4 = $DIR/15/my-db ] && eval echo '\"$'$2'\"'; }; port=5433 unix_socket_directories=/run/pg,/tmp
            PG_CLUSTER_CONF_ROOT=$DIR; mkdir -p $DIR/15/my-db; echo auto >$DIR/15/my-db/start.conf";
        let script = format!("{node}\n{mocks}\n{}", database_script(service));
        let output =
            std::process::Command::new("sh").args(["-c", &script]).env("DIR", directory.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        // The server is running on a second node, where the same command passes.
        let output = String::from_utf8(output.stdout).unwrap();
        choose_database_check(&[format!("passed\n{output}"), output])
    }

    /// Harm: the check looks for the database where it does not listen, and keeps it down on every node.
    #[test]
    fn the_check_of_a_database_follows_its_configuration() {
        let redis = |lines| format!("printf '{lines}' >$DIR/db.conf");
        let mysqld = "mysqld() { echo --socket=/old --socket=/run/my.sock --user=mysql; }";
        for (service, mocks, expected) in [
            ("postgresql", "listen_addresses='*'", "pg_isready::-h::127.0.0.1::-p::5433"),
            ("systemd:postgresql@15-my-db.service", "listen_addresses=10.0.0.1", "pg_isready::-h::/run/pg::-p::5433"),
            ("postgresql", "unix_socket_directories=", ""),
            ("postgresql", "pgrep() { true; }", ""),
            ("postgresql", "command() { false; }", ""),
            ("postgresql-17", "", ""),
            ("postgresql-17", "timeout() { true; }", "pg_isready"),
            ("mysql", mysqld, "mysqladmin::--no-defaults::--socket=/run/my.sock::ping"),
            ("mysql", &format!("{mysqld}; OPTIONS=--defaults-file=/my.cnf"), ""),
            (
                "redis-server",
                &redis("bind * -::*\nport 7000\nrequirepass x"),
                "redis-cli::-h::127.0.0.1::-p::7000::ping",
            ),
            ("valkey", &redis("port 0\nunixsocket \"/run/v.sock\""), "valkey-cli::-s::/run/v.sock::ping"),
            ("redis", &redis("port 0\ntls-port 6379"), ""),
            ("redis", &redis("include /other.conf"), ""),
            ("redis", &redis("bind ::1"), ""),
            ("shop", "timeout() { true; }", ""),
        ] {
            assert_eq!(find_database_check(service, mocks).unwrap_or_default(), expected, "{service}: {mocks}");
        }
        let (stopped, running) = ("check redis-cli -h 10.0.0.1 ping", "passed\ncheck redis-cli -h 10.0.0.1 ping");
        for outputs in [[running, ""], [running, "check redis-cli -h 10.0.0.2 ping"], [stopped, stopped]] {
            assert_eq!(choose_database_check(&outputs.map(String::from)), None, "{outputs:?}");
        }
    }
}

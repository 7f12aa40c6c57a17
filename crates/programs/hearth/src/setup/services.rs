//! Chooses the check and the readiness tests of the services. A test is chosen only if the nodes show that it works,
//! because a check that never passes would keep the service down.

use super::survey::SurveyedNode;
use crate::error::CliError;
use hearth_display::shell_quote;
use std::net::Ipv4Addr;

/// The services that can test their own configuration, each with the program and its arguments.
const READINESS_TESTS: [(&str, &str); 4] = [
    ("nginx", "nginx::-t"),
    ("apache2", "apachectl::configtest"),
    ("httpd", "apachectl::configtest"),
    ("haproxy", "haproxy::-c::-f::/etc/haproxy/haproxy.cfg"),
];

/// The line that the script prints before the first line of the web server's response.
const RESPONSE_PREFIX: &str = "response ";

/// The shell functions that find a check for a database.
const DATABASE_SCRIPT: &str = include_str!("database_check.sh");

/// The words that follow the services in haresources.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ServiceTests {
    /// The check, without `check::`.
    pub(super) check: Option<String>,
    /// The readiness tests, without `ready::`.
    pub(super) readiness: Vec<&'static str>,
}

/// Returns the name of a service without `systemd:` and `.service`.
fn plain_name(service: &str) -> &str {
    let name = service.strip_prefix("systemd:").unwrap_or(service);
    name.strip_suffix(".service").unwrap_or(name)
}

/// Returns true for a web server or proxy.
pub(super) fn is_web_service(service: &str) -> bool {
    ["apache2", "caddy", "envoy", "haproxy", "httpd", "lighttpd", "nginx", "traefik", "varnish"]
        .contains(&plain_name(service))
}

fn program_of(test: &str) -> &str {
    test.split("::").next().unwrap_or(test)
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
    let mut tests = find_web_tests(nodes, services, ip)?;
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
    format!("PATH=$PATH:/usr/sbin:/sbin\n{DATABASE_SCRIPT}print_check {} </dev/null 2>/dev/null\n", name.display())
}

/// Returns the check that the script has printed on every node, unless it cannot be written in haresources.
fn choose_database_check(outputs: &[String]) -> Option<String> {
    let mut commands = outputs.iter().map(|output| output.lines().find_map(|line| line.strip_prefix("check ")));
    let command = commands.next()??;
    let is_plain = command.chars().all(|character| character.is_ascii_alphanumeric() || " -./=_".contains(character));
    (is_plain && commands.all(|other| other == Some(command))).then(|| command.replace(' ', "::"))
}

/// Looks for the programs of the readiness tests on every node, and requests the start page of a web server there.
fn find_web_tests(nodes: &[SurveyedNode], services: &[String], ip: Ipv4Addr) -> Result<ServiceTests, CliError> {
    if !services.iter().any(|service| is_web_service(service)) {
        return Ok(ServiceTests::default());
    }

    let programs = READINESS_TESTS.map(|(_, test)| program_of(test)).join(" ");
    let probe = |node: &SurveyedNode| {
        let address = node.interfaces.iter().find(|interface| interface.contains(ip)).map_or(ip, |own| own.address);
        node.host.run_script(&format!(
            "PATH=$PATH:/usr/sbin:/sbin\nfor name in {programs}; do ! command -v $name >/dev/null || echo $name; done\n\
             timeout 5 bash -c 'exec 3<>/dev/tcp/{address}/80 && printf \"GET / HTTP/1.0\\r\\nHost: {ip}\\r\\n\\r\\n\" >&3 && \
             printf \"{RESPONSE_PREFIX}\" && head -n 1 <&3' 2>/dev/null </dev/null || true\n"
        ))
    };
    Ok(choose_tests(&nodes.iter().map(probe).collect::<Result<Vec<_>, _>>()?.join("\n"), services, ip))
}

/// Chooses the tests from what the script has printed on all nodes.
fn choose_tests(output: &str, services: &[String], ip: Ipv4Addr) -> ServiceTests {
    let responses: Vec<&str> = output.lines().filter_map(|line| line.strip_prefix(RESPONSE_PREFIX)).collect();
    let is_success = |response: &&str| response.split(' ').nth(1).is_some_and(|code| code.starts_with(['2', '3']));
    let is_usable = |(name, test): &(&str, &str)| {
        services.iter().any(|service| plain_name(service) == *name)
            && output.lines().any(|line| line == program_of(test))
    };
    ServiceTests {
        check: (!responses.is_empty() && responses.iter().all(is_success)).then(|| format!("http://{ip}/")),
        readiness: READINESS_TESTS.into_iter().filter(is_usable).map(|(_, test)| test).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the start page is forbidden, so the generated check keeps a working site down on every node.
    #[test]
    fn only_tests_that_can_pass_are_chosen() {
        let choose = |output| choose_tests(output, &["systemd:nginx".into()], Ipv4Addr::new(10, 0, 0, 50));
        let both = ServiceTests { check: Some("http://10.0.0.50/".into()), readiness: vec!["nginx::-t"] };
        assert_eq!(choose("nginx\nhaproxy\nresponse HTTP/1.1 200 OK\r\n\nnginx\n"), both);
        assert_eq!(
            choose("response HTTP/1.1 301 Moved\r\nresponse HTTP/1.1 403 Forbidden\r\n"),
            ServiceTests::default()
        );
        assert_eq!(choose("response \n"), ServiceTests::default());
        assert_eq!(choose("nginx\n").check, None);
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
        choose_database_check(&[String::from_utf8(output.stdout).unwrap()])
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
        for other in ["", "check redis-cli -h 10.0.0.2 ping"] {
            assert_eq!(choose_database_check(&["check redis-cli -h 10.0.0.1 ping".into(), other.into()]), None);
        }
    }
}

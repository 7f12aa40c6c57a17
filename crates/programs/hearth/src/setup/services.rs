//! Chooses the check and the readiness tests of the services. A test is chosen only if the nodes show that it works,
//! because a check that never passes would keep the service down.

use super::survey::SurveyedNode;
use crate::error::CliError;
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

/// Looks for the programs of the readiness tests on every node, and requests the start page of a web server there.
pub(super) fn find_tests(nodes: &[SurveyedNode], services: &[String], ip: Ipv4Addr) -> Result<ServiceTests, CliError> {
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
}

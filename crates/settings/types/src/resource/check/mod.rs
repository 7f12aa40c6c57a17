//! Health checks, which query a group periodically, because a running service does not necessarily respond.

mod hysteresis;

pub use hysteresis::Hysteresis;

use super::{ResourceKind, ResourceSpec};
use crate::named_script::{SCRIPT_PREFIX, is_script_name};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The keyword that introduces a check in haresources.
///
/// The cluster state stores a check as a script of this name, so a daemon that does not support checks treats it as a
/// script that is not installed.
pub const CHECK_KEYWORD: &str = "check";

/// A health check, described by the condition under which it passes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthCheck<'a> {
    /// The server accepts a TCP connection.
    Connect(Server<'a>),
    /// A web server answers with success or a redirection.
    Http {
        /// Whether to use HTTPS.
        tls: bool,
        /// The server to query.
        server: Server<'a>,
        /// The request path, including the leading `/`.
        path: &'a str,
        /// The text that the response must contain.
        text: Option<&'a str>,
    },
    /// A process with this name is running.
    Process(&'a str),
    /// This interface has a link.
    Carrier(&'a str),
    /// The `script` lines of ha.cf with this name succeed.
    Script(&'a str),
    /// A program exits with status 0.
    Command {
        /// The name or the full path of the program.
        program: &'a str,
        /// The arguments of the program.
        args: &'a [String],
    },
}

/// How often a check runs on every node, and how many results in a row change its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CheckSchedule {
    /// The time between the starts of two runs.
    #[serde(deserialize_with = "crate::time::bounded")]
    pub interval: Duration,
    /// The time after which a run of the check counts as failed.
    #[serde(deserialize_with = "crate::time::bounded")]
    pub timeout: Duration,
    /// The number of successes after which a failed check passes again.
    pub rise: u32,
    /// The number of failures after which the check has failed.
    pub fall: u32,
}

impl Default for CheckSchedule {
    fn default() -> CheckSchedule {
        CheckSchedule { interval: Duration::from_secs(1), timeout: Duration::from_secs(1), rise: 2, fall: 2 }
    }
}

impl CheckSchedule {
    /// Returns true if nothing differs from the default.
    pub fn is_default(&self) -> bool {
        *self == CheckSchedule::default()
    }
}

/// The host and port of a TCP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Server<'a> {
    /// A host name or an IP address, without brackets.
    pub host: &'a str,
    /// The TCP port.
    pub port: u16,
}

impl ResourceSpec {
    /// Returns true if the resource is a health check for its group. A real script named `check` is distinguished by
    /// having an exclusive object, which a health check never has.
    pub fn is_check(&self) -> bool {
        self.agent == CHECK_KEYWORD && self.kind == ResourceKind::Script && self.exclusive_objects.is_empty()
    }

    /// Returns true if the later members of its group cannot keep running while this member is removed or replaced. They do
    /// not depend on an address or a check in that way.
    pub fn supports_later_members(&self) -> bool {
        self.address().is_none() && !self.is_check()
    }
}

impl<'a> HealthCheck<'a> {
    /// Returns the server of a check that Hearth makes over the network itself.
    pub fn server(&self) -> Option<Server<'a>> {
        if let HealthCheck::Connect(server) | HealthCheck::Http { server, .. } = self { Some(*server) } else { None }
    }

    /// Returns the arguments that follow the keyword in a token such as `needs::pgrep::haproxy`.
    pub fn parse_arguments(word: &str) -> Vec<String> {
        word.split_once("::").map(|(_, rest)| HealthCheck::split_arguments(rest)).unwrap_or_default()
    }

    /// Splits the text after `check::` at each `::`, except inside a bracketed IPv6 address.
    pub fn split_arguments(text: &str) -> Vec<String> {
        let mut parts: Vec<String> = Vec::new();
        for part in text.split("::") {
            match parts.last_mut().filter(|last| last.matches('[').count() > last.matches(']').count()) {
                Some(last) => {
                    last.push_str("::");
                    last.push_str(part);
                }
                None => parts.push(part.to_string()),
            }
        }
        parts
    }

    /// Parses the arguments that [`HealthCheck::split_arguments`] returns.
    ///
    /// # Errors
    /// A description of the problem, and a remedy.
    pub fn parse(args: &'a [String]) -> Result<HealthCheck<'a>, (String, String)> {
        let syntax_hint =
            || "write check::http://10.0.0.50/health::ok, check::10.0.0.50:5432 or check::pg_isready".to_string();
        let Some((first, rest)) = args.split_first().filter(|(first, _)| !first.is_empty()) else {
            return Err(("it does not name anything to check".to_string(), syntax_hint()));
        };
        if args.iter().any(|arg| arg.contains(char::is_control)) {
            return Err(("it contains invisible characters".to_string(), syntax_hint()));
        }

        if let Some((kind @ ("process" | "carrier"), name)) = first.split_once(':')
            && name.parse::<u16>().is_err()
        {
            return match name.is_empty() || !rest.is_empty() {
                true => Err((format!("`{kind}:` takes one name"), "write process:haproxy or carrier:eth2".to_string())),
                false if kind == "process" => Ok(HealthCheck::Process(name)),
                false => Ok(HealthCheck::Carrier(name)),
            };
        }

        if let Some(name) = first.strip_prefix(SCRIPT_PREFIX).filter(|name| name.parse::<u16>().is_err()) {
            return match is_script_name(name) && rest.is_empty() {
                true => Ok(HealthCheck::Script(name)),
                false => Err(("`script:` takes one name".to_string(), "write its arguments in ha.cf".to_string())),
            };
        }

        if let Some((scheme @ ("http" | "https"), url)) = first.split_once("://") {
            let tls = scheme == "https";
            let (server, path) = url.find('/').map_or((url, "/"), |index| url.split_at(index));
            if server.contains('@') {
                let remedy = "use a program instead: check::curl::-fsS::-K::FILE".to_string();
                return Err(("it contains a password, which status and logs would show".to_string(), remedy));
            }

            let server = Server::parse(server, Some(if tls { 443 } else { 80 }))
                .ok_or_else(|| (format!("`{server}` is not a valid server"), syntax_hint()))?;
            return match rest {
                [] => Ok(HealthCheck::Http { tls, server, path, text: None }),
                [text] => Ok(HealthCheck::Http {
                    tls,
                    server,
                    path,
                    text: Some(text).filter(|text| !text.is_empty()).map(|text| &**text),
                }),
                _ => Err(("only one expected response text is allowed".to_string(), syntax_hint())),
            };
        }

        if let Some((scheme, url)) = first.split_once("://").filter(|(scheme, _)| *scheme != "tcp") {
            let remedy = format!("use a program instead: check::curl::-fsSk::{scheme}://{url}");
            return Err((format!("`{scheme}` is not a supported protocol"), remedy));
        }

        let server = first.strip_prefix("tcp://").unwrap_or(first);
        match Server::parse(server, None) {
            Some(server) if rest.is_empty() => Ok(HealthCheck::Connect(server)),
            Some(_) => Err(("nothing may follow a port".to_string(), syntax_hint())),
            None if first.contains(':') => Err((format!("`{server}` is not a valid server and port"), syntax_hint())),
            None if server.parse::<core::net::IpAddr>().is_ok() => {
                Err((format!("`{server}` is not a program, and has no port"), syntax_hint()))
            }
            None => Ok(HealthCheck::Command { program: first, args: rest }),
        }
    }
}

impl fmt::Display for Server<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl<'a> Server<'a> {
    /// Parses `HOST:PORT` or `[IPV6]:PORT`. The port may be omitted only if there is a `default_port`.
    fn parse(text: &'a str, default_port: Option<u16>) -> Option<Server<'a>> {
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, port) = rest.split_once(']')?;
                (host, if port.is_empty() { None } else { Some(port.strip_prefix(':')?) })
            }
            None => text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
        };

        let port = port.map_or(default_port, |port| port.parse().ok().filter(|port| *port > 0))?;
        let is_host = !host.is_empty() && !host.contains(['/', '[', ']', '?', '#']);
        is_host.then_some(Server { host, port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_and_format(text: &str) -> Result<String, String> {
        let parts = HealthCheck::split_arguments(text);
        HealthCheck::parse(&parts)
            .map(|check| format!("{check:?}"))
            .map_err(|(reason, remedy)| format!("{reason}: {remedy}"))
    }

    #[test]
    fn short_forms_are_parsed() {
        let server = |host, port| format!("Server {{ host: {host:?}, port: {port} }}");
        let http = |server: String, path: &str, text: &str| {
            Ok(format!("Http {{ tls: false, server: {server}, path: {path:?}, text: {text} }}"))
        };
        assert_eq!(
            parse_and_format("http://10.0.0.50/health::ok"),
            http(server("10.0.0.50", 80), "/health", "Some(\"ok\")")
        );
        assert_eq!(parse_and_format("http://10.0.0.50"), http(server("10.0.0.50", 80), "/", "None"));
        assert_eq!(
            parse_and_format("http://[2001:db8::50]:8080/a::b"),
            http(server("2001:db8::50", 8080), "/a", "Some(\"b\")")
        );
        assert!(
            parse_and_format("https://web/")
                .is_ok_and(|check| check.contains("tls: true") && check.contains("port: 443"))
        );
        assert_eq!(parse_and_format("10.0.0.50:5432"), Ok(format!("Connect({})", server("10.0.0.50", 5432))));
        assert_eq!(parse_and_format("tcp://[::1]:25"), Ok(format!("Connect({})", server("::1", 25))));
        assert_eq!(
            parse_and_format("pg_isready::-h::10.0.0.50"),
            Ok("Command { program: \"pg_isready\", args: [\"-h\", \"10.0.0.50\"] }".into())
        );
        assert_eq!(parse_and_format("process:haproxy"), Ok("Process(\"haproxy\")".into()));
        assert_eq!(parse_and_format("carrier:eth2"), Ok("Carrier(\"eth2\")".into()));
        assert_eq!(parse_and_format("script:proxy"), Ok("Script(\"proxy\")".into()));
        assert_eq!(parse_and_format("process:80"), Ok(format!("Connect({})", server("process", 80))));
        assert_eq!(parse_and_format("/srv/bin/ask"), Ok("Command { program: \"/srv/bin/ask\", args: [] }".into()));
    }

    /// Harm: a typo is taken for a program name, and the group keeps moving because that program does not exist.
    #[test]
    fn invalid_checks_are_rejected_with_a_remedy() {
        for (text, remedy) in [
            ("", "check::http://"),
            ("ftp://10.0.0.50/", "check::curl::-fsSk::ftp://10.0.0.50/"),
            ("http://", "is not a valid server"),
            ("http://root:x@10.0.0.50/", "password"),
            ("http://10.0.0.50/::a::b", "one expected response text"),
            ("10.0.0.50:http", "is not a valid server and port"),
            ("10.0.0.50:0", "is not a valid server and port"),
            ("10.0.0.50:80::ok", "follow a port"),
        ] {
            assert!(
                parse_and_format(text).is_err_and(|message| message.contains(remedy)),
                "{text}: {:?}",
                parse_and_format(text)
            );
        }
    }
}

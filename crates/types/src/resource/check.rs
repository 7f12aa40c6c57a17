//! Checks: what is asked of a group again and again, because what runs need not answer.

mod hysteresis;

pub use hysteresis::Hysteresis;

use super::{ResourceKind, ResourceSpec};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The word by which haresources begins one. In the record it is a script of that name, so that a daemon which knows no checks
/// takes it for one that its machine lacks.
pub const CHECK: &str = "check";

/// What is asked. It is well when that succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check<'a> {
    /// Somebody takes a connection.
    Connect(Server<'a>),
    /// A web server answers with success or a redirection.
    Http {
        /// Whether to use HTTPS.
        tls: bool,
        /// Which.
        server: Server<'a>,
        /// What is asked of it, from the first `/` on.
        path: &'a str,
        /// What must stand in its answer.
        text: Option<&'a str>,
    },
    /// A process with this name is running.
    Process(&'a str),
    /// This interface has a link.
    Carrier(&'a str),
    /// A program ends with 0.
    Command {
        /// Its name, or its full path.
        program: &'a str,
        /// Its arguments.
        args: &'a [String],
    },
}

/// How often a check runs on every node, and how many results in a row change its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Schedule {
    /// The time between the starts of two runs.
    pub interval: Duration,
    /// A run that takes longer has failed.
    pub timeout: Duration,
    /// The number of successes after which a failed check passes again.
    pub rise: u32,
    /// The number of failures after which the check has failed.
    pub fall: u32,
}

impl Default for Schedule {
    fn default() -> Schedule {
        Schedule { interval: Duration::from_secs(1), timeout: Duration::from_secs(1), rise: 2, fall: 2 }
    }
}

impl Schedule {
    /// Returns true if nothing differs from the default.
    pub fn is_default(&self) -> bool {
        *self == Schedule::default()
    }
}

/// Where somebody listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Server<'a> {
    /// A name or an address, without brackets.
    pub host: &'a str,
    /// TCP port.
    pub port: u16,
}

impl ResourceSpec {
    /// Whether it only asks whether the others of its group answer. A script that people have called so owns its name.
    pub fn is_check(&self) -> bool {
        self.agent == CHECK && self.kind == ResourceKind::Script && self.owns.is_empty()
    }
}

impl<'a> Check<'a> {
    /// Returns the arguments of a whole word such as `needs::pgrep::haproxy`.
    pub fn arguments(word: &str) -> Vec<String> {
        word.split_once("::").map(|(_, rest)| Check::split(rest)).unwrap_or_default()
    }

    /// What stands behind `check::`, between two `::` each. Those in an IPv6 address are part of it.
    pub fn split(text: &str) -> Vec<String> {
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

    /// Reads these parts.
    ///
    /// # Errors
    /// What is wrong with them, and the way out.
    pub fn of(args: &'a [String]) -> Result<Check<'a>, (String, String)> {
        let forms =
            || "write check::http://10.0.0.50/health::ok, check::10.0.0.50:5432 or check::pg_isready".to_string();
        let Some((first, rest)) = args.split_first().filter(|(first, _)| !first.is_empty()) else {
            return Err(("it does not name anything to check".to_string(), forms()));
        };
        if args.iter().any(|arg| arg.contains(char::is_control)) {
            return Err(("it contains invisible characters".to_string(), forms()));
        }
        if let Some((kind @ ("process" | "carrier"), name)) = first.split_once(':')
            && name.parse::<u16>().is_err()
        {
            return match name.is_empty() || !rest.is_empty() {
                true => Err((format!("`{kind}:` takes one name"), "write process:haproxy or carrier:eth2".to_string())),
                false if kind == "process" => Ok(Check::Process(name)),
                false => Ok(Check::Carrier(name)),
            };
        }
        if let Some((scheme @ ("http" | "https"), url)) = first.split_once("://") {
            let tls = scheme == "https";
            let (server, path) = url.find('/').map_or((url, "/"), |at| url.split_at(at));
            if server.contains('@') {
                let way = "use a program instead: check::curl::-fsS::-K::FILE".to_string();
                return Err(("it contains a password, which status and logs would show".to_string(), way));
            }
            let server = Server::of(server, Some(if tls { 443 } else { 80 }))
                .ok_or_else(|| (format!("`{server}` is not a valid server"), forms()))?;
            return match rest {
                [] => Ok(Check::Http { tls, server, path, text: None }),
                [text] => Ok(Check::Http {
                    tls,
                    server,
                    path,
                    text: Some(text).filter(|text| !text.is_empty()).map(|it| &**it),
                }),
                _ => Err(("only one expected response text is allowed".to_string(), forms())),
            };
        }
        if let Some((scheme, url)) = first.split_once("://").filter(|(scheme, _)| *scheme != "tcp") {
            let way = format!("use a program instead: check::curl::-fsSk::{scheme}://{url}");
            return Err((format!("`{scheme}` is not a supported protocol"), way));
        }
        let server = first.strip_prefix("tcp://").unwrap_or(first);
        match Server::of(server, None) {
            Some(server) if rest.is_empty() => Ok(Check::Connect(server)),
            Some(_) => Err(("nothing may follow a port".to_string(), forms())),
            None if first.contains(':') => Err((format!("`{server}` is not a valid server and port"), forms())),
            None if server.parse::<core::net::IpAddr>().is_ok() => {
                Err((format!("`{server}` is not a program, and has no port"), forms()))
            }
            None => Ok(Check::Command { program: first, args: rest }),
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
    /// `HOST:PORT`, `[IPV6]:PORT`; without a port only where there is a usual one.
    fn of(text: &'a str, usual: Option<u16>) -> Option<Server<'a>> {
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, port) = rest.split_once(']')?;
                (host, if port.is_empty() { None } else { Some(port.strip_prefix(':')?) })
            }
            None => text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
        };
        let port = port.map_or(usual, |port| port.parse().ok().filter(|port| *port > 0))?;
        let is_host = !host.is_empty() && !host.contains(['/', '[', ']', '?', '#']);
        is_host.then_some(Server { host, port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let parts = Check::split(text);
        Check::of(&parts).map(|check| format!("{check:?}")).map_err(|(why, way)| format!("{why}: {way}"))
    }

    #[test]
    fn the_shortest_forms_are_understood() {
        let server = |host, port| format!("Server {{ host: {host:?}, port: {port} }}");
        let http = |server: String, path: &str, text: &str| {
            Ok(format!("Http {{ tls: false, server: {server}, path: {path:?}, text: {text} }}"))
        };
        assert_eq!(read("http://10.0.0.50/health::ok"), http(server("10.0.0.50", 80), "/health", "Some(\"ok\")"));
        assert_eq!(read("http://10.0.0.50"), http(server("10.0.0.50", 80), "/", "None"));
        assert_eq!(read("http://[2001:db8::50]:8080/a::b"), http(server("2001:db8::50", 8080), "/a", "Some(\"b\")"));
        assert!(read("https://web/").is_ok_and(|check| check.contains("tls: true") && check.contains("port: 443")));
        assert_eq!(read("10.0.0.50:5432"), Ok(format!("Connect({})", server("10.0.0.50", 5432))));
        assert_eq!(read("tcp://[::1]:25"), Ok(format!("Connect({})", server("::1", 25))));
        assert_eq!(
            read("pg_isready::-h::10.0.0.50"),
            Ok("Command { program: \"pg_isready\", args: [\"-h\", \"10.0.0.50\"] }".into())
        );
        assert_eq!(read("process:haproxy"), Ok("Process(\"haproxy\")".into()));
        assert_eq!(read("carrier:eth2"), Ok("Carrier(\"eth2\")".into()));
        assert_eq!(read("process:80"), Ok(format!("Connect({})", server("process", 80))));
        assert_eq!(read("/srv/bin/ask"), Ok("Command { program: \"/srv/bin/ask\", args: [] }".into()));
    }

    /// Harm: a slip is taken for the name of a program, and the group is moved about because there is none.
    #[test]
    fn what_is_neither_is_refused_with_the_way_out() {
        for (text, way) in [
            ("", "check::http://"),
            ("ftp://10.0.0.50/", "check::curl::-fsSk::ftp://10.0.0.50/"),
            ("http://", "is not a valid server"),
            ("http://root:x@10.0.0.50/", "password"),
            ("http://10.0.0.50/::a::b", "one expected response text"),
            ("10.0.0.50:http", "is not a valid server and port"),
            ("10.0.0.50:0", "is not a valid server and port"),
            ("10.0.0.50:80::ok", "follow a port"),
        ] {
            assert!(read(text).is_err_and(|said| said.contains(way)), "{text}: {:?}", read(text));
        }
    }
}

//! `checktype` and `service`: what a real server is asked.

use super::Entry;
use crate::balance::{Http, Protocol, Question, Service, split_url};
use crate::fault::Fault;
use crate::place::Places;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// A service of which nothing but its port is known: it must take a connection.
const UNKNOWN: &str = "";
const PERL: &str = "/usr/bin/perl";
const TYPES: &[&str] = &["connect", "negotiate", "external", "external-perl", "ping", "on", "off"];

/// Services with the port that each is known by.
const SERVICES: &[(&str, u16)] = &[
    ("dns", 53),
    ("ftp", 21),
    ("http", 80),
    ("https", 443),
    ("http_proxy", 3128),
    ("imap", 143),
    ("imaps", 993),
    ("ldap", 389),
    ("ldaps", 636),
    ("mysql", 3306),
    ("nntp", 119),
    ("none", 0),
    ("oracle", 1521),
    ("pgsql", 5432),
    ("pop", 110),
    ("pops", 995),
    ("radius", 1812),
    ("simpletcp", 0),
    ("sip", 5060),
    ("smtp", 25),
    ("submission", 587),
];

/// What a section says of its checks.
#[derive(Default)]
pub(super) struct Asked<'a> {
    pub(super) kind: Option<Entry<'a>>,
    pub(super) service: Option<Entry<'a>>,
    pub(super) command: Option<Entry<'a>>,
    pub(super) request: Option<&'a str>,
    pub(super) receive: Option<&'a str>,
    pub(super) host: Option<&'a str>,
    pub(super) is_head: bool,
    pub(super) login: Option<Entry<'a>>,
}

/// The same, understood.
pub(super) struct Look<'a> {
    kind: &'static str,
    /// The protocol that is spoken.
    pub(super) service: &'static str,
    command: Vec<String>,
    asked: &'a Asked<'a>,
}

/// The port by which a service is known; none: it has none.
pub(super) fn port_of(service: &str) -> Option<u16> {
    SERVICES.iter().find(|(name, port)| *name == service && *port != 0).map(|(_, port)| *port)
}

impl<'a> Asked<'a> {
    /// Which kind of check it is, with everything that is wrong with it.
    pub(super) fn look(&'a self, virtual_service: Service, places: &mut Places<'_>) -> Look<'a> {
        let service = self.service(virtual_service, places);
        let kind = self.kind.as_ref().map_or("negotiate", |entry| kind(entry, places));
        let command = match kind {
            "external" | "external-perl" => self.command(kind == "external-perl", places),
            _ => Vec::new(),
        };
        if kind == "negotiate" {
            self.differences(service, places);
        }
        Look { kind, service, command, asked: self }
    }

    /// What is spoken: as the file says, else what its port is known for.
    fn service(&self, virtual_service: Service, places: &mut Places<'_>) -> &'static str {
        let Some(entry) = &self.service else {
            let by_port = SERVICES.iter().find(|(_, port)| *port == virtual_service.port() && *port != 0);
            let unknown = if matches!(virtual_service, Service::Mark { .. }) { "none" } else { UNKNOWN };
            return by_port.map_or(unknown, |(name, _)| name);
        };
        let text = entry.word(&mut places.faults);
        let found = SERVICES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        if found.is_none() {
            let names: Vec<&str> = SERVICES.iter().map(|(name, _)| *name).collect();
            let title = format!("`{text}` is not a service that can be checked");
            places.faults.push(Fault::error("unknown-service", entry.value.span(), title).one_of(text, &names));
        }
        found.map_or("none", |(name, _)| name)
    }

    /// The words of `checkcommand`. The original takes all of it for the name of one program, which may have blanks; Perl it
    /// reads itself, so that such a file needs no permission to be run.
    fn command(&self, is_perl: bool, places: &mut Places<'_>) -> Vec<String> {
        let Some(entry) = &self.command else {
            let span = self.kind.as_ref().map_or(0..0, |entry| entry.value.span());
            let told = Fault::warning("no-command", span, "an external check without a `checkcommand` always passes");
            places.faults.push(told.help("write: checkcommand=\"/usr/local/bin/check.sh\""));
            return alloc::vec!["/bin/true".into()];
        };
        let text = entry.text();
        let is_one = is_perl || places.machine.not_a_program(text).is_none();
        let mut words: Vec<String> = match is_one {
            true => alloc::vec![text.into()],
            false => text.split_whitespace().map(str::to_string).collect(),
        };
        let program = words.first().map_or("", String::as_str);
        let wrong = match is_perl {
            true => places.machine.text(program).err().or_else(|| places.machine.not_a_program(PERL)),
            false => places.machine.not_a_program(program),
        };
        if let Some(why) = wrong {
            let told = Fault::warning("no-program", entry.value.span(), format!("`{program}` {why}"));
            let help = if is_perl {
                "install it at that path; perl must be installed too"
            } else {
                "install it at that path, and run chmod +x on it"
            };
            places.faults.push(told.label("every real server would be down").help(help));
        }
        if is_perl {
            words.insert(0, PERL.into());
        }
        words
    }

    /// What the original would ask in more depth.
    fn differences(&self, service: &str, places: &mut Places<'_>) {
        let is = match service {
            "mysql" | "pgsql" | "ldap" | "ftp" | "imap" | "pop" if self.login.is_some() => {
                "it tests the server's greeting, but does not log in"
            }
            "oracle" => "it opens a connection, but does not query the database",
            "radius" => "the host must answer ping and must not refuse the port; it does not log in",
            "sip" => "the server must accept a connection or, with UDP, must not refuse the port",
            "imaps" | "pops" | "ldaps" => "the server must respond with TLS; it does not log in",
            _ => return,
        };
        let place = self.service.as_ref().or(self.kind.as_ref()).map(|entry| entry.whole.clone());
        let Some(place) = place.or(self.login.as_ref().map(|entry| entry.whole.clone())) else { return };
        let told =
            Fault::note("simpler-check", place, format!("the `{service}` check is simpler than in ldirectord: {is}"));
        places.faults.push(told.help("for a deeper check, write checktype=external and your own `checkcommand`"));
    }
}

fn kind(entry: &Entry<'_>, places: &mut Places<'_>) -> &'static str {
    let text = entry.word(&mut places.faults);
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        let told = Fault::note(
            "combined-check",
            entry.whole.clone(),
            "a numeric `checktype` is treated as `negotiate`: every check queries the service",
        );
        places.faults.push(told.help("no action is needed"));
        return "negotiate";
    }
    match TYPES.iter().find(|known| known.eq_ignore_ascii_case(text)) {
        Some(known) => known,
        None => {
            let wrong = Fault::error("unknown-check", entry.value.span(), format!("unknown check type `{text}`"));
            places.faults.push(wrong.one_of(text, TYPES));
            "negotiate"
        }
    }
}

/// Where packets come from and go to, as a check's program is told.
pub(super) struct Ends {
    /// Address or mark, and port.
    pub(super) from: (String, u16),
    /// Address and port.
    pub(super) to: (String, u16),
}

impl Look<'_> {
    /// What one real server is asked, with a request of its own if its line has one.
    pub(super) fn question(&self, service: Service, own: Option<(&str, &str)>, ends: Ends) -> Question {
        let is_udp = matches!(service, Service::Udp(_));
        match self.kind {
            "on" => Question::Nothing,
            "off" => Question::Off,
            "ping" => Question::Ping,
            "external" | "external-perl" => {
                let told = [ends.from.0, ends.from.1.to_string(), ends.to.0, ends.to.1.to_string()];
                let program = self.command.first().cloned().unwrap_or_default();
                let arguments = self.command.iter().skip(1).cloned().chain(told).collect();
                Question::Command { program, arguments }
            }
            "connect" if is_udp => Question::Datagram,
            "connect" => Question::Connect,
            _ => self.negotiate(service, own),
        }
    }

    /// Returns true if the check talks to the service, so that `negotiatetimeout` covers its connection too.
    pub(super) fn negotiates(&self) -> bool {
        self.kind == "negotiate" && self.service != UNKNOWN
    }

    fn negotiate(&self, service: Service, own: Option<(&str, &str)>) -> Question {
        let is_udp = matches!(service, Service::Udp(_));
        let request = own.map(|(request, _)| request).or(self.asked.request).unwrap_or("");
        let expect = own.map(|(_, receive)| receive).or(self.asked.receive).filter(|text| !text.is_empty());
        let expect = expect.map(str::to_string);
        let greeting = match self.service {
            "ftp" => Protocol::Ftp,
            "imap" => Protocol::Imap,
            "ldap" => Protocol::Ldap,
            "mysql" => Protocol::Mysql,
            "nntp" => Protocol::Nntp,
            "pgsql" => Protocol::Postgres,
            "pop" => Protocol::Pop,
            "smtp" | "submission" => Protocol::Smtp,
            "dns" => {
                let name = request.trim_matches('/').to_string();
                return Question::Dns { name, expect, over_tcp: matches!(service, Service::Tcp(_)) };
            }
            "http" | "http_proxy" | "https" => return Question::Http(self.page(request, expect)),
            "imaps" | "pops" | "ldaps" => return Question::Tls,
            "simpletcp" => {
                // The original puts a slash before each request, and sends what stands behind the first one.
                let send = request.strip_prefix('/').unwrap_or(request).replace("\\n", "\n");
                return Question::Text { send, pattern: expect, over_tcp: !is_udp };
            }
            "none" => return Question::Nothing,
            "radius" => return Question::Datagram,
            _ if is_udp => return Question::Datagram,
            _ => return Question::Connect,
        };
        Question::Greeting(greeting)
    }

    fn page(&self, request: &str, pattern: Option<String>) -> Http {
        let mut host = self.asked.host.filter(|host| !host.is_empty()).map(str::to_string);
        let path = match split_url(request.trim_start_matches('/')) {
            Some(_) if self.service == "http_proxy" => request.trim_start_matches('/').to_string(),
            // The real server itself is asked, by the name that stands in the URL.
            Some((_, name, path)) => {
                host = host.or_else(|| Some(name.to_string()));
                format!("/{}", path.strip_prefix('/').unwrap_or(path))
            }
            None => format!("/{}", request.trim_start_matches('/')),
        };
        Http {
            over_tls: self.service == "https",
            is_head: self.asked.is_head,
            path,
            host,
            statuses: Vec::new(),
            pattern,
        }
    }
}

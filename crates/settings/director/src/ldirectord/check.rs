//! Translates `checktype` and `service` into the health check of a real server.

use super::Directive;
use crate::address::AddressParser;
use crate::balance::{CheckKind, GreetingProtocol, HttpCheck, Service, split_url};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_types::diagnostic::{error, note, warning};

/// The placeholder name of a service whose protocol is unknown. Its check only opens a connection.
const UNKNOWN_SERVICE: &str = "";
const PERL: &str = "/usr/bin/perl";
const CHECK_TYPES: &[&str] = &["connect", "negotiate", "external", "external-perl", "ping", "on", "off"];

/// The services that can be checked, each with its default port (0 if it has none).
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

/// The directives of a section that describe its checks.
#[derive(Default)]
pub(super) struct CheckDirectives<'a> {
    pub(super) kind: Option<Directive<'a>>,
    pub(super) service: Option<Directive<'a>>,
    pub(super) command: Option<Directive<'a>>,
    pub(super) request: Option<&'a str>,
    pub(super) receive: Option<&'a str>,
    pub(super) host: Option<&'a str>,
    pub(super) is_head: bool,
    pub(super) login: Option<Directive<'a>>,
}

/// The validated check settings of a section, from which the check of each real server is built.
pub(super) struct CheckTemplate<'a> {
    kind: &'static str,
    /// The protocol of the service.
    pub(super) service: &'static str,
    command: Vec<String>,
    directives: &'a CheckDirectives<'a>,
}

/// Returns the default port of a service, if it has one.
pub(super) fn default_port(service: &str) -> Option<u16> {
    SERVICES.iter().find(|(name, port)| *name == service && *port != 0).map(|(_, port)| *port)
}

impl<'a> CheckDirectives<'a> {
    /// Determines the check type, service and command, and reports any problems with them.
    pub(super) fn resolve(&'a self, virtual_service: Service, parser: &mut AddressParser<'_>) -> CheckTemplate<'a> {
        let service = self.resolve_service(virtual_service, parser);
        let kind = self.kind.as_ref().map_or("negotiate", |entry| parse_check_type(entry, parser));
        let command = match kind {
            "external" | "external-perl" => self.resolve_command(kind == "external-perl", parser),
            _ => Vec::new(),
        };
        if kind == "negotiate" {
            self.note_ldirectord_differences(service, parser);
        }
        CheckTemplate { kind, service, command, directives: self }
    }

    /// Returns the configured service, or else the one that the virtual server's port implies.
    fn resolve_service(&self, virtual_service: Service, parser: &mut AddressParser<'_>) -> &'static str {
        let Some(entry) = &self.service else {
            let by_port = SERVICES.iter().find(|(_, port)| *port == virtual_service.port() && *port != 0);
            let unknown = if matches!(virtual_service, Service::Mark { .. }) { "none" } else { UNKNOWN_SERVICE };
            return by_port.map_or(unknown, |(name, _)| name);
        };

        let text = entry.first_word(&mut parser.diagnostics);
        let found = SERVICES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        if found.is_none() {
            let names: Vec<&str> = SERVICES.iter().map(|(name, _)| *name).collect();
            let title = format!("`{text}` is not a service that can be checked");
            parser.diagnostics.push(error("unknown-service", entry.value.span(), title).suggest_name(text, &names));
        }
        found.map_or("none", |(name, _)| name)
    }

    /// Returns the command line of `checkcommand`.
    ///
    /// ldirectord treats the whole value as the name of one program, which may contain spaces. It interprets a Perl
    /// check itself, so such a file need not be executable.
    fn resolve_command(&self, is_perl: bool, parser: &mut AddressParser<'_>) -> Vec<String> {
        let Some(entry) = &self.command else {
            let span = self.kind.as_ref().map_or(0..0, |entry| entry.value.span());
            let diagnostic = warning("no-command", span, "an external check without a `checkcommand` always passes");
            parser.diagnostics.push(diagnostic.help("write: checkcommand=\"/usr/local/bin/check.sh\""));
            return alloc::vec!["/bin/true".into()];
        };

        let text = entry.text();
        let is_single_program = is_perl || parser.environment.program_error(text).is_none();
        let mut words: Vec<String> = match is_single_program {
            true => alloc::vec![text.into()],
            false => text.split_whitespace().map(str::to_string).collect(),
        };

        let program = words.first().map_or("", String::as_str);
        let problem = match is_perl {
            true => parser.environment.read_file(program).err().or_else(|| parser.environment.program_error(PERL)),
            false => parser.environment.program_error(program),
        };
        if let Some(reason) = problem {
            let diagnostic = warning("no-program", entry.value.span(), format!("`{program}` {reason}"));
            let help = if is_perl {
                "install it at that path; perl must be installed too"
            } else {
                "install it at that path, and run chmod +x on it"
            };
            parser.diagnostics.push(diagnostic.label("every real server would be down").help(help));
        }

        if is_perl {
            words.insert(0, PERL.into());
        }
        words
    }

    /// Adds a note if ldirectord checks this service more thoroughly.
    fn note_ldirectord_differences(&self, service: &str, parser: &mut AddressParser<'_>) {
        let difference = match service {
            "mysql" | "pgsql" | "ldap" | "ftp" | "imap" | "pop" if self.login.is_some() => {
                "it tests the server's greeting, but does not log in"
            }
            "oracle" => "it opens a connection, but does not query the database",
            "radius" => "the host must answer ping and must not refuse the port; it does not log in",
            "sip" => "the server must accept a connection or, with UDP, must not refuse the port",
            "imaps" | "pops" | "ldaps" => "the server must respond with TLS; it does not log in",
            _ => return,
        };

        let span = self.service.as_ref().or(self.kind.as_ref()).map(|entry| entry.span.clone());
        let Some(span) = span.or(self.login.as_ref().map(|entry| entry.span.clone())) else { return };
        let diagnostic =
            note("simpler-check", span, format!("the `{service}` check is simpler than in ldirectord: {difference}"));
        parser
            .diagnostics
            .push(diagnostic.help("for a deeper check, write checktype=external and your own `checkcommand`"));
    }
}

fn parse_check_type(entry: &Directive<'_>, parser: &mut AddressParser<'_>) -> &'static str {
    let text = entry.first_word(&mut parser.diagnostics);
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        let diagnostic = note(
            "combined-check",
            entry.span.clone(),
            "a numeric `checktype` is treated as `negotiate`: every check queries the service",
        );
        parser.diagnostics.push(diagnostic.help("no action is needed"));
        return "negotiate";
    }

    match CHECK_TYPES.iter().find(|name| name.eq_ignore_ascii_case(text)) {
        Some(name) => name,
        None => {
            let diagnostic = error("unknown-check", entry.value.span(), format!("unknown check type `{text}`"));
            parser.diagnostics.push(diagnostic.suggest_name(text, CHECK_TYPES));
            "negotiate"
        }
    }
}

/// The addresses that an external check program receives as arguments.
pub(super) struct CheckEndpoints {
    /// The address or firewall mark of the virtual server, and its port.
    pub(super) virtual_server: (String, u16),
    /// The address and port of the real server.
    pub(super) real_server: (String, u16),
}

impl CheckTemplate<'_> {
    /// Returns the check for one real server. `request_override` is the request and expected response from its `real`
    /// line.
    pub(super) fn check_kind(
        &self,
        service: Service,
        request_override: Option<(&str, &str)>,
        endpoints: CheckEndpoints,
    ) -> CheckKind {
        let is_udp = matches!(service, Service::Udp(_));
        match self.kind {
            "on" => CheckKind::AlwaysUp,
            "off" => CheckKind::AlwaysDown,
            "ping" => CheckKind::Ping,
            "external" | "external-perl" => {
                let address_args = [
                    endpoints.virtual_server.0,
                    endpoints.virtual_server.1.to_string(),
                    endpoints.real_server.0,
                    endpoints.real_server.1.to_string(),
                ];
                let program = self.command.first().cloned().unwrap_or_default();
                let arguments = self.command.iter().skip(1).cloned().chain(address_args).collect();
                CheckKind::Command { program, arguments }
            }
            "connect" if is_udp => CheckKind::Datagram,
            "connect" => CheckKind::Connect,
            _ => self.negotiate_check(service, request_override),
        }
    }

    /// Returns true if the check talks to the service, so that `negotiatetimeout` covers its connection too.
    pub(super) fn is_negotiating(&self) -> bool {
        self.kind == "negotiate" && self.service != UNKNOWN_SERVICE
    }

    fn negotiate_check(&self, service: Service, request_override: Option<(&str, &str)>) -> CheckKind {
        let is_udp = matches!(service, Service::Udp(_));
        let request = request_override.map(|(request, _)| request).or(self.directives.request).unwrap_or("");
        let expect =
            request_override.map(|(_, receive)| receive).or(self.directives.receive).filter(|text| !text.is_empty());
        let expect = expect.map(str::to_string);
        let greeting = match self.service {
            "ftp" => GreetingProtocol::Ftp,
            "imap" => GreetingProtocol::Imap,
            "ldap" => GreetingProtocol::Ldap,
            "mysql" => GreetingProtocol::Mysql,
            "nntp" => GreetingProtocol::Nntp,
            "pgsql" => GreetingProtocol::Postgres,
            "pop" => GreetingProtocol::Pop,
            "smtp" | "submission" => GreetingProtocol::Smtp,
            "dns" => {
                let name = request.trim_matches('/').to_string();
                return CheckKind::Dns { name, expect, over_tcp: matches!(service, Service::Tcp(_)) };
            }
            "http" | "http_proxy" | "https" => return CheckKind::Http(self.http_check(request, expect)),
            "imaps" | "pops" | "ldaps" => return CheckKind::Tls,
            "simpletcp" => {
                // ldirectord prefixes each request with a slash, and sends the text after the first slash.
                let send = request.strip_prefix('/').unwrap_or(request).replace("\\n", "\n");
                return CheckKind::Text { send, pattern: expect, over_tcp: !is_udp };
            }
            "none" => return CheckKind::AlwaysUp,
            "radius" => return CheckKind::Datagram,
            _ if is_udp => return CheckKind::Datagram,
            _ => return CheckKind::Connect,
        };
        CheckKind::Greeting(greeting)
    }

    fn http_check(&self, request: &str, pattern: Option<String>) -> HttpCheck {
        let mut host = self.directives.host.filter(|host| !host.is_empty()).map(str::to_string);
        let path = match split_url(request.trim_start_matches('/')) {
            Some(_) if self.service == "http_proxy" => request.trim_start_matches('/').to_string(),
            // The request still goes to the real server, with the URL's host in the `Host` header.
            Some((_, name, path)) => {
                host = host.or_else(|| Some(name.to_string()));
                format!("/{}", path.strip_prefix('/').unwrap_or(path))
            }
            None => format!("/{}", request.trim_start_matches('/')),
        };
        HttpCheck {
            over_tls: self.service == "https",
            is_head: self.directives.is_head,
            path,
            host,
            statuses: Vec::new(),
            pattern,
        }
    }
}

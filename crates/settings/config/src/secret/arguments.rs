//! Finds the arguments of scripts that are not known to be harmless. Any of them may be a password, so a report masks them.

use super::{is_identifier, is_public_parameter};
use crate::lex::{lines, parse_boolean};
use crate::{FileKind, KEYWORDS, quotes};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::ops::Range;
use hearth_crm::split_definitions;

/// The agents of Hearth and Heartbeat that take no password, or only one with a name.
const KNOWN_AGENTS: &str = "anycast apache AudibleAlarm balance Delay drbddisk drbdupper Filesystem IPaddr IPaddr2 IProute \
    IPrule IPsrcaddr IPv6addr ldirectord LinuxSCSI LVM LVSSyncDaemonSwap MailTo portblock Raid1 SendArp VirtualMAC Xinetd";
/// The prefixes of node attributes, which are followed by the name of a group or resource.
const ATTRIBUTE_PREFIXES: [&str; 5] = ["broken-script", "delayed", "start-blocked", "start-failed", "unready"];
/// The agents in resources.crm whose passwords have names that reveal them.
const KNOWN_PROVIDERS: [&str; 4] = ["ocf:hearth:", "ocf:heartbeat:", "ocf:linbit:", "ocf:pacemaker:"];

fn is_known_agent(name: &str) -> bool {
    KNOWN_AGENTS.split_whitespace().any(|known| known == name) || KNOWN_PROVIDERS.iter().any(|it| name.starts_with(it))
}

/// Returns true for a path, unless it could be a password in Base64 that happens to begin with a slash.
fn is_path(text: &str) -> bool {
    text.starts_with('/') && (text.contains(['.', '-', '_']) || !text.contains(char::is_uppercase))
}

fn is_address(text: &str) -> bool {
    let host = text.trim_start_matches('[').split(['/', '%', ']']).next().unwrap_or_default();
    host.parse::<IpAddr>().is_ok() || host.parse::<SocketAddr>().is_ok()
}

/// Returns the part of an argument that may be a password, or `None` for a path, an address, a port, a switch or an option.
fn unknown_part(argument: &str) -> Option<&str> {
    let (name, value) = argument
        .split_once('=')
        .filter(|(name, value)| is_identifier(name) && !value.trim_matches('=').is_empty())
        .unwrap_or(("", argument));
    let value = value.trim_matches(['"', '\'']);
    let is_harmless = is_public_parameter(name.trim_start_matches('-'))
        || value.trim_matches('*').is_empty()
        || is_path(value)
        || value.contains("://")
        || is_address(value)
        || value.parse::<u16>().is_ok()
        || parse_boolean(value).is_some()
        || (value.starts_with('-') && value.len() == 2)
        || (value.starts_with("--") && is_identifier(value));
    (!is_harmless).then_some(value)
}

/// Returns the span of `part`, which must be a slice of `text`.
fn span_of(text: &str, part: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - text.as_ptr().addr();
    start..start + part.len()
}

/// Finds the unknown arguments in the resource names, such as `share::backup::PASSWORD`, among the words of `text`.
pub(super) fn find_in_names(text: &str) -> Vec<Range<usize>> {
    let is_prefix = |name: &str| KEYWORDS.iter().chain(&ATTRIBUTE_PREFIXES).any(|it| it.eq_ignore_ascii_case(name));
    let mut found = Vec::new();
    for mut word in text.split_whitespace().filter(|word| word.contains("::")) {
        while let Some((_, rest)) = word.split_once("::").filter(|(name, _)| is_prefix(name)) {
            word = rest;
        }
        let mut parts = word.split("::");
        if !is_address(word) && !parts.next().is_some_and(is_known_agent) {
            found.extend(parts.filter_map(unknown_part).map(|part| span_of(text, part)));
        }
    }
    found
}

/// Finds the unknown arguments in a file: those in resource names, in `script` lines, and in the parameters of a site's own agents.
pub(super) fn find_in_file(kind: FileKind, text: &str) -> Vec<Range<usize>> {
    let mut arguments: Vec<&str> = Vec::new();
    for (start, line) in lines(text).filter(|_| kind == FileKind::HaCf) {
        let mut words = quotes::split_quoted_words(line, start).into_iter().map(|word| word.text);
        if words.next().is_some_and(|directive| directive.eq_ignore_ascii_case("script")) {
            // The name, the options and the program come first.
            arguments.extend(
                words.skip(1).skip_while(|word| word.contains('=')).skip(1).filter(|word| !word.starts_with('$')),
            );
        }
    }
    for definition in if kind == FileKind::Crm { split_definitions(text) } else { Vec::new() } {
        let is_own = |agent: &String| agent.contains(':') && !agent.starts_with("stonith:") && !is_known_agent(agent);
        if definition.tokens.get(2).is_some_and(is_own) {
            let words = definition.ranges.into_iter().skip(3).map(|span| &text[span]);
            arguments.extend(words.take_while(|word| !["op", "meta"].contains(word)).filter(|word| word.contains('=')));
        }
    }
    arguments.into_iter().filter_map(unknown_part).map(|part| span_of(text, part)).chain(find_in_names(text)).collect()
}

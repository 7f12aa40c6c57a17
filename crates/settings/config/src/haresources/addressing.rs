//! `assigned::`, `probe::` and lines that start with `everybody`: the ways to reach an address other than ARP.

use super::ResourceReader;
use super::observers::keyword;
use crate::lex::Word;
use crate::report::{error, warning};
use crate::{AnycastConfig, ProviderConfig};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{AddressSpec, GroupId, NodeName, ResourceId, ResourceSpec, ScriptName};

const ASSIGNED_KEYWORD: &str = "assigned";
const PROBE_KEYWORD: &str = "probe";
const ANYCAST_KEYWORD: &str = "everybody";
/// The most providers, probe ports and anycast addresses together. Each may have an attribute on every node.
const MAX_ADDRESS_ATTRIBUTES: usize = 64;
/// Providers limit the rate of requests, so the owner queries them less often than it monitors resources.
const PROVIDER_INTERVAL: Duration = Duration::from_secs(60);
/// The number of virtual IPs that can share one provider program at the default query interval. Each further batch of
/// this size lengthens the interval. The owners then make at most 300 queries an hour, which cost a quarter of the
/// 3,600 requests that Hetzner Cloud allows a project.
const ADDRESSES_PER_INTERVAL: u32 = 5;

impl ResourceReader<'_> {
    /// Returns true for `assigned::` and `probe::`. A site's own script with such a name is still a resource.
    pub(super) fn is_addressing(&self, word: &Word<'_>) -> bool {
        let name = word.text.split("::").next().unwrap_or_default();
        [ASSIGNED_KEYWORD, PROBE_KEYWORD].contains(&name) && self.script(name).is_none()
    }

    /// Adds the `assigned::` and `probe::` tokens of a group. `addresses` holds the group's virtual IPs, each with its
    /// offset in the file.
    pub(crate) fn add_addressing(
        &mut self,
        group: &GroupId,
        words: &[Word<'_>],
        addresses: &[(usize, ResourceId, AddressSpec)],
    ) {
        for word in words {
            if word.text.starts_with(PROBE_KEYWORD) {
                self.add_probe(group, word);
            } else {
                self.add_provider(word, addresses.iter().rfind(|(offset, ..)| *offset < word.span.start).cloned());
            }
            self.check_attribute_count(word);
        }
    }

    fn add_probe(&mut self, group: &GroupId, word: &Word<'_>) {
        let port = word.text.split_once("::").and_then(|(_, port)| port.parse::<u16>().ok()).filter(|port| *port > 0);
        let (title, help) = match port {
            None => ("`probe::` needs one TCP port from 1 to 65535".to_string(), "write: probe::61000"),
            Some(port) if self.observers.addressing.probes.insert(port, group.clone()).is_some() => {
                (format!("the probe port {port} is used twice"), "give each group a port of its own")
            }
            Some(_) => return,
        };
        self.report.push(error("bad-probe", word.span.clone(), title).help(help));
    }

    fn add_provider(&mut self, word: &Word<'_>, address: Option<(usize, ResourceId, AddressSpec)>) {
        self.warn_about_secret(word);
        let mut parts = word.text.split("::").skip(1).map(str::to_string);
        let (name, args) = (parts.next().unwrap_or_default(), parts.collect::<Vec<String>>());
        let mut refuse = |title: &str, help: &str| {
            self.report.push(error("bad-assigned", word.span.clone(), title.to_string()).help(help.to_string()));
        };

        let is_agent = matches!(ScriptName::parse(&name), ScriptName::Ocf { .. });
        if name.is_empty() || (!name.starts_with('/') && !is_agent && name.contains(['/', ':'])) {
            let help = "write hcloud, aws, azure, openstack, a full path or an OCF agent: assigned::hcloud";
            return refuse("`assigned::` needs the program that calls the provider", help);
        }
        if is_agent && !args.iter().all(|arg| arg.split_once('=').is_some_and(|(name, _)| !name.is_empty())) {
            return refuse("an OCF agent takes only named parameters", "write each one as NAME=VALUE");
        }
        let Some((_, id, address)) = address else {
            return refuse("no virtual IP precedes this `assigned::`", "write it after the address that it concerns");
        };
        if self.observers.addressing.providers.contains_key(&id) {
            return refuse(&format!("{} has two providers", address.ip), "write each one after its own address");
        }

        let program = if is_agent || name.starts_with('/') { name } else { format!("{ASSIGNED_KEYWORD}-{name}") };
        if program.starts_with('/') {
            self.warn_about_missing_program(word, &program);
        } else if self.runs_resources && self.script(&program).is_none() {
            let diagnostic =
                warning("no-program", word.span.clone(), format!("`{program}` is not installed on this node"));
            let help = "Hearth ships assigned::hcloud, aws, azure and openstack; give another program by its full path";
            self.report.push(diagnostic.label("the provider could not be told about this node").help(help));
        }

        let (where_timeout, take_timeout) = (self.defaults.timeouts.monitor, self.defaults.timeouts.start);
        let (word, interval) = (word.text.to_string(), PROVIDER_INTERVAL);
        let provider = ProviderConfig { word, address, program, args, interval, where_timeout, take_timeout };

        let addressing = &mut self.observers.addressing;
        addressing.providers.insert(id, provider.clone());
        let interval = PROVIDER_INTERVAL * addressing.count_sharing_program(&provider).div_ceil(ADDRESSES_PER_INTERVAL);
        addressing
            .providers
            .values_mut()
            .filter(|other| other.program == provider.program)
            .for_each(|other| other.interval = interval);
    }

    /// Returns true if a line starts with `everybody`, unless a node has that name.
    pub(super) fn is_anycast(&self, first: &Word<'_>) -> bool {
        first.text.eq_ignore_ascii_case(ANYCAST_KEYWORD) && !self.nodes.all.contains(&NodeName::new(ANYCAST_KEYWORD))
    }

    /// Reads an `everybody` line. Its checks are kept under the id of its first address until ha.cf has tuned them.
    pub(super) fn add_anycast(&mut self, first: &Word<'_>, rest: &[Word<'_>]) {
        let (checks, words): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.iter().cloned().partition(|word| self.is_check_or_hook(word) && keyword(word) == "needs");
        let example = "write: everybody 192.0.2.54/32/lo needs::process:named; systemd should start the service";

        let mut addresses = Vec::new();
        for word in &words {
            let is_address =
                super::looks_like_ipv4(word.text) || word.text.starts_with("IPaddr") || keyword(word) == "IPv6addr";
            let resource = if is_address { self.parse_resource(word) } else { None };
            let title = match resource.as_ref().and_then(ResourceSpec::address) {
                None if is_address && resource.is_none() => continue,
                None => "an `everybody` line takes only addresses and `needs::`",
                Some(address) if address.interface.as_deref() != Some("lo") => {
                    "an anycast address must be on lo, or several nodes would answer ARP for it"
                }
                Some(address) if address.prefix != Some(if address.ip.is_ipv4() { 32 } else { 128 }) => {
                    "an anycast address needs the prefix length 32, or 128 for IPv6"
                }
                Some(address) => {
                    addresses.push(address.clone());
                    continue;
                }
            };
            self.report.push(error("bad-anycast", word.span.clone(), title).help(example));
        }

        if words.is_empty() {
            self.report.push(error("bad-anycast", first.span.clone(), "this line has no address").help(example));
        }

        let Some(id) = addresses.first().map(|address| anycast_id(address.ip)) else { return };
        self.add_checks_and_hooks(&id, &checks);
        self.observers.addressing.anycast.push(AnycastConfig { addresses, checks: Vec::new() });
        self.check_attribute_count(first);
    }

    fn check_attribute_count(&mut self, word: &Word<'_>) {
        if self.observers.addressing.attribute_count() > MAX_ADDRESS_ATTRIBUTES
            && !self.report.count_if_suppressed("too-many-addresses")
        {
            let title =
                format!("there are more than {MAX_ADDRESS_ATTRIBUTES} providers, probe ports and anycast addresses");
            self.report.push(error("too-many-addresses", word.span.clone(), title).help("remove some of them"));
        }
    }
}

/// Returns the key for the checks of an `everybody` line. No group can have this id, because it contains a space.
pub(crate) fn anycast_id(first: core::net::IpAddr) -> GroupId {
    GroupId::from(format!("{ANYCAST_KEYWORD} {first}").as_str())
}

//! Parses addresses in haresources syntax: `IP/PREFIX/INTERFACE/BROADCAST`.

use super::{ResourceDraft, ResourceReader, subspan};
use crate::address::{explain_bad_ipv4, is_on_link, missing_interface_diagnostic};
use crate::lex::Word;
use crate::report::{error, warning};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use hearth_types::{AddressSpec, AgentClass, GroupSpec, ResourceKind};

/// The longest `INTERFACE:LABEL` that the kernel accepts.
const MAX_LABEL_BYTES: usize = 15;

impl ResourceReader<'_> {
    /// Builds an address from its short form, `text`.
    pub(super) fn build_address(&mut self, word: &Word<'_>, agent: &str, text: &str) -> Option<ResourceDraft> {
        let spec = match parse_address_spec(text) {
            Ok(spec) => spec,
            Err(reason) => {
                let diagnostic = error("bad-address", word.span.clone(), reason.to_string());
                let forms = "forms: IP, IP/PREFIX, IP/PREFIX/INTERFACE, IP/PREFIX/INTERFACE/BROADCAST";
                self.report.push(diagnostic.help(forms));
                return None;
            }
        };
        let remedy = format!("name the interface: {}/PREFIX/INTERFACE", spec.ip);
        self.address_draft(word, agent, [text.to_owned()].into(), spec, &remedy)
    }

    /// Validates a virtual IP from either the short syntax or an OCF agent's parameters. `remedy` explains how to name
    /// the interface in that syntax.
    pub(super) fn address_draft(
        &mut self,
        word: &Word<'_>,
        agent: &str,
        args: Vec<String>,
        spec: AddressSpec,
        remedy: &str,
    ) -> Option<ResourceDraft> {
        self.check_address_parts(word, &spec, remedy)?;
        if spec.prefix.is_some_and(|length| is_network_or_broadcast(spec.ip, length)) {
            let title = format!("{} is the network address or the broadcast address of its subnet", spec.ip);
            let diagnostic = warning("network-address", word.span.clone(), title).label("most hosts cannot reach it");
            self.report.push(diagnostic.help("write a free address of that network"));
        }

        let exclusive_objects = [self.address_key(&spec)].into();
        match spec.interface.as_deref() {
            _ if !self.runs_resources => {}
            Some(name) if !self.has_interface(name) => {
                let span = subspan(word, word.text.rfind(name), name);
                self.report.push(missing_interface_diagnostic(span, name, self.environment));
            }
            None if !is_on_link(spec.ip, self.environment) => {
                let title = format!("no interface on this node is in a network that contains {}", spec.ip);
                let diagnostic = warning("address-elsewhere", word.span.clone(), title)
                    .label("cannot start on this node at present");
                self.report.push(diagnostic.help(remedy));
            }
            _ => {}
        }

        Some(ResourceDraft {
            class: AgentClass::Native,
            agent: agent.to_owned(),
            args,
            kind: ResourceKind::Address(spec),
            exclusive_objects,
        })
    }

    /// Registers the addresses and virtual MACs of haresources before resources.crm is read.
    pub(crate) fn register_existing_groups(&mut self, groups: &[GroupSpec]) {
        for resource in groups.iter().flat_map(|group| &group.resources) {
            self.virtual_macs.extend(resource.virtual_mac());
            if let Some(address) = resource.address() {
                self.address_key(address);
            }
        }
    }

    /// Returns the key that makes an address exclusive. A link-local address is exclusive on each interface. Its first use has a
    /// key without the interface, as in earlier releases: a changed key would restart the address during an upgrade.
    fn address_key(&mut self, spec: &AddressSpec) -> String {
        let plain = format!("address:{}", spec.ip);
        if !spec.is_link_local() {
            return plain;
        }
        let is_first = !self.link_local_keys.keys().any(|(ip, _)| *ip == spec.ip);
        let key = if is_first { plain } else { format!("{plain}%{}", spec.interface.as_deref().unwrap_or_default()) };
        self.link_local_keys.entry((spec.ip, spec.interface.clone())).or_insert(key).clone()
    }

    /// Reports parts that the real agents reject or that have no effect. Returns `None` if the address could never start.
    fn check_address_parts(&mut self, word: &Word<'_>, spec: &AddressSpec, remedy: &str) -> Option<()> {
        let mut warn =
            |code, title: String, help: &str| self.report.push(warning(code, word.span.clone(), title).help(help));

        let ip = spec.ip;
        if spec.prefix == Some(0) {
            warn(
                "bad-parameter",
                format!("prefix length 0 makes every address a neighbour of {ip}"),
                "write the network's prefix length",
            );
        }

        if spec.broadcast.is_some_and(|broadcast| broadcast.is_ipv6() || ip.is_ipv6()) {
            warn(
                "ignored-parameter",
                format!("the broadcast address of {ip} has no effect: only IPv4 has broadcasts"),
                "remove it",
            );
        }

        match (ip, &spec.label) {
            (IpAddr::V6(_), Some(_)) => {
                warn(
                    "ignored-parameter",
                    format!("the label (iflabel) of {ip} has no effect: only IPv4 has labels"),
                    "remove it",
                );
            }
            (IpAddr::V4(_), Some(label))
                if spec.interface.as_ref().map_or(1, String::len) + 1 + label.len() > MAX_LABEL_BYTES =>
            {
                let title = format!(
                    "the label (iflabel) `{label}` is too long: INTERFACE:LABEL may have {MAX_LABEL_BYTES} characters"
                );
                self.report.push(error("bad-address", word.span.clone(), title).help("shorten the label"));
                return None;
            }
            _ => {}
        }

        if spec.interface.is_none() && spec.is_link_local() {
            warn("bad-parameter", format!("{ip} is link-local and cannot start without an interface"), remedy);
        }
        Some(())
    }
}

/// An invalid part of an address.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error("the address is missing")]
    Missing,
    #[error("`{0}` is not an address")]
    Ip(String),
    #[error("`{text}` is not an address: {explanation}")]
    NumericIp { text: String, explanation: String },
    #[error("`{0}` is not a prefix length or mask")]
    Prefix(String),
    #[error("too many `/` parts")]
    TooManyParts,
    #[error("`{0}` is not a broadcast address")]
    Broadcast(String),
    #[error("`broadcast={0}` is not an address, `+` or `-`")]
    BroadcastParameter(String),
    #[error("`broadcast=-` needs `cidr_netmask`")]
    BroadcastNeedsPrefix,
}

pub(super) fn parse_address_spec(text: &str) -> Result<AddressSpec, AddressError> {
    let parts: Vec<&str> = text.split('/').collect();
    if text.is_empty() {
        return Err(AddressError::Missing);
    }

    let ip: IpAddr = parts[0].parse().map_err(|_| match explain_bad_ipv4(parts[0]) {
        Some(explanation) => AddressError::NumericIp { text: parts[0].to_owned(), explanation },
        None => AddressError::Ip(parts[0].to_owned()),
    })?;
    let prefix = match parts.get(1) {
        None | Some(&"") => None,
        Some(mask) => Some(parse_prefix(mask, ip).ok_or_else(|| AddressError::Prefix((*mask).to_owned()))?),
    };

    let mut spec = AddressSpec { ip, prefix, interface: None, label: None, broadcast: None };
    let mut broadcast = parts.get(3).copied();
    match parts.get(2) {
        None | Some(&"") => {}
        Some(part) if part.starts_with(|c: char| c.is_ascii_digit()) => broadcast = Some(part),
        Some(part) => (spec.interface, spec.label) = split_label(part),
    }

    if parts.len() > 4 {
        return Err(AddressError::TooManyParts);
    }
    if let Some(part) = broadcast.filter(|part| !part.is_empty()) {
        spec.broadcast = Some(part.parse().map_err(|_| AddressError::Broadcast(part.to_owned()))?);
    }
    Ok(spec)
}

/// Splits `INTERFACE[:LABEL]`. The interface may be empty.
pub(super) fn split_label(text: &str) -> (Option<String>, Option<String>) {
    let (name, label) = text.split_once(':').map_or((text, None), |(name, label)| (name, Some(label)));
    ((!name.is_empty()).then(|| name.to_owned()), label.map(str::to_owned))
}

/// Returns true if `ip` is the first or last address of its IPv4 network, which no host can use.
fn is_network_or_broadcast(ip: IpAddr, length: u8) -> bool {
    let IpAddr::V4(ip) = ip else { return false };
    let host_mask = u32::MAX.checked_shr(u32::from(length)).unwrap_or(0);
    length < 31 && (u32::from(ip) & host_mask == 0 || u32::from(ip) & host_mask == host_mask)
}

pub(super) fn parse_prefix(mask: &str, ip: IpAddr) -> Option<u8> {
    if let Ok(dotted) = mask.parse::<Ipv4Addr>() {
        let bits = u32::from(dotted);
        return (ip.is_ipv4() && bits.count_ones() == bits.leading_ones()).then(|| bits.count_ones() as u8);
    }
    mask.parse().ok().filter(|length| *length <= if ip.is_ipv4() { 32 } else { 128 })
}

//! Converts the parameters of a replaced agent to an address or a mount.

use super::AgentUsage;
use super::table::{is_off, is_true};
use crate::haresources::addresses::{AddressError, parse_address_spec, parse_prefix, split_label};
use crate::haresources::mounts::{MountArguments, mount_keys};
use crate::haresources::{ResourceDraft, ResourceReader};
use crate::lex::Word;
use crate::report::{error, warning};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use hearth_types::{AddressSpec, MountPolicy};

impl ResourceReader<'_> {
    pub(super) fn native_address(&mut self, usage: &AgentUsage<'_>) -> Option<ResourceDraft> {
        let spec = match address_of(usage) {
            Ok(spec) => spec,
            Err((value, title)) => {
                let help = format!("example: {}=ADDRESS cidr_netmask=24 nic=eth0", usage.agent.parameters[0].name);
                self.report.push(error("bad-address", value.span, title).help(help));
                return None;
            }
        };

        let label = usage.value("iflabel");
        if usage.value("nic").text.contains(':') && !label.text.is_empty() {
            let title = "`iflabel` has no effect because `nic` already has a label";
            self.report.push(warning("ignored-parameter", label.span, title).help("remove one of the two labels"));
        }

        let remedy = "set `nic` and `cidr_netmask`";
        self.address_draft(usage.word, usage.agent.native_name?, [address_identity(usage)].into(), spec, remedy)
    }

    pub(super) fn native_filesystem(&mut self, usage: &AgentUsage<'_>) -> Option<ResourceDraft> {
        let [device, directory, fstype, options] =
            ["device", "directory", "fstype", "options"].map(|name| usage.value(name));
        let mut args: Vec<String> = [&device, &directory, &fstype, &options].map(|value| value.text.to_owned()).into();
        args.truncate(args.iter().rposition(|arg| !arg.is_empty()).map_or(0, |last| last + 1));

        let usage_help = "example: device=/dev/sdb1 directory=/srv fstype=ext4 options=noatime";
        let words = MountArguments {
            device: device.text,
            directory: directory.text,
            fstype,
            options: options.text,
            usage_help,
        };
        let draft = self.mount_draft(usage.word, args, &words)?;

        let policy = self.mount_policy(usage);
        if policy != MountPolicy::default() {
            self.mount_policies.insert(directory.text.to_owned(), policy);
        }
        Some(draft)
    }

    /// Returns the mount policy. The parameter values are interpreted as the real agent does, with a warning where the
    /// result is probably not intended.
    fn mount_policy(&mut self, usage: &AgentUsage<'_>) -> MountPolicy {
        let [force_unmount, run_fsck, fast_stop] =
            ["force_unmount", "run_fsck", "fast_stop"].map(|name| usage.value(name));
        let is_boolean = |value: &str| is_true(value) || (is_off(value) && !value.eq_ignore_ascii_case("auto"));
        let is_safe = force_unmount.text == "safe";

        let checks = [
            (
                "force_unmount",
                &force_unmount,
                is_safe || is_boolean(force_unmount.text),
                "false",
                "true, safe or false",
            ),
            ("run_fsck", &run_fsck, matches!(run_fsck.text, "" | "auto" | "no"), "auto", "auto, force or no"),
            ("fast_stop", &fast_stop, is_boolean(fast_stop.text), "false", "true or false"),
        ];
        for (name, value, _, fallback, valid) in checks.into_iter().filter(|(_, _, is_valid, ..)| !is_valid) {
            let title = format!("`{name}={}` is not valid and is treated as `{fallback}`", value.text);
            self.report.push(warning("bad-parameter", value.span.clone(), title).help(format!("write {valid}")));
        }

        MountPolicy {
            force_unmount: force_unmount.text.is_empty() || is_safe || is_true(force_unmount.text),
            run_fsck: run_fsck.text != "no",
            fast_stop: (!fast_stop.text.is_empty()).then(|| is_true(fast_stop.text)),
        }
    }
}

/// Returns the address, or the value that is wrong and why.
fn address_of<'a>(usage: &AgentUsage<'a>) -> Result<AddressSpec, (Word<'a>, String)> {
    let ip = usage.address_or_device();
    if ip.text.is_empty() {
        return Err((ip, format!("{} needs the parameter `{}`", usage.agent.name, usage.agent.parameters[0].name)));
    }

    // The real IPv6addr takes `ADDRESS/PREFIX` here, and lets `cidr_netmask` override the prefix.
    let mut spec = parse_address_spec(ip.text).map_err(|error| (ip, error.to_string()))?;
    let non_empty = |name: &str| {
        Some(usage.value(name)).filter(|value| !value.text.is_empty() && usage.agent.parameter(name).is_some())
    };
    if let Some(mask) = non_empty("cidr_netmask") {
        let title = format!("`cidr_netmask={}` is not a prefix length or mask", mask.text);
        spec.prefix = Some(parse_prefix(mask.text, spec.ip).ok_or((mask, title))?);
    }
    if let Some(nic) = non_empty("nic") {
        (spec.interface, spec.label) = split_label(nic.text);
    }
    spec.label = spec.label.take().or_else(|| non_empty("iflabel").map(|label| label.text.to_owned()));
    if let Some(value) = non_empty("broadcast") {
        spec.broadcast = parse_broadcast(value.text, &spec).map_err(|error| (value, error.to_string()))?;
    }

    Ok(spec)
}

/// Parses the `broadcast` parameter. Returns `None` for `+`, which selects the default: the last address of the
/// network.
fn parse_broadcast(value: &str, spec: &AddressSpec) -> Result<Option<IpAddr>, AddressError> {
    match (value, spec.ip, spec.prefix) {
        ("+", ..) | ("-", IpAddr::V6(_), _) => Ok(None),
        ("-", IpAddr::V4(ip), Some(length)) => {
            let host_bits = u32::MAX.checked_shr(length.into()).unwrap_or(0);
            Ok(Some(Ipv4Addr::from_bits(ip.to_bits() & !host_bits).into()))
        }
        ("-", ..) => Err(AddressError::BroadcastNeedsPrefix),
        _ => value.parse().map(Some).map_err(|_| AddressError::BroadcastParameter(value.to_owned())),
    }
}

/// Returns the text that identifies the address in the cluster state and in the digest. It is compared, never parsed.
fn address_identity(usage: &AgentUsage<'_>) -> String {
    let [mask, nic, label, broadcast] =
        ["cidr_netmask", "nic", "iflabel", "broadcast"].map(|name| usage.value(name).text);
    let colon = if label.is_empty() { "" } else { ":" };
    format!("{}/{mask}/{nic}{colon}{label}/{broadcast}", usage.address_or_device().text)
        .trim_end_matches('/')
        .to_owned()
}

/// Returns the keys that the resource would own if it ran natively.
pub(super) fn exclusive_keys(usage: &AgentUsage<'_>) -> BTreeSet<String> {
    match usage.is_filesystem() {
        true => mount_keys(usage.address_or_device().text, usage.value("directory").text),
        false => parse_address_spec(usage.address_or_device().text)
            .iter()
            .map(|spec| format!("address:{}", spec.ip))
            .collect(),
    }
}

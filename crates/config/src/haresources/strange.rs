//! Words of haresources that are no resource on any machine: what people write there, and what they mean by it.

use crate::lex::Word;
use crate::report::error;
use crate::{Complaint, Environment};
use alloc::format;
use alloc::string::{String, ToString};
use core::net::Ipv6Addr;

/// What begins a comment elsewhere.
const COMMENTS: [&str; 5] = ["//", "--", "/*", "!", "REM"];
/// What a script is told by the cluster.
const ORDERS: [&str; 5] = ["start", "stop", "status", "restart", "reload"];
/// Options of a mount that people write where its type belongs.
const OPTIONS: [&str; 20] = [
    "defaults",
    "rw",
    "ro",
    "noatime",
    "nodiratime",
    "relatime",
    "nosuid",
    "suid",
    "nodev",
    "dev",
    "noexec",
    "exec",
    "sync",
    "async",
    "noauto",
    "user",
    "_netdev",
    "discard",
    "acl",
    "nobarrier",
];
/// Types that lie on a disk of this machine.
const ON_DISKS: [&str; 6] = ["ext2", "ext3", "ext4", "xfs", "btrfs", "jfs"];

/// Whether somebody wanted to begin a comment there.
pub(super) fn is_comment(word: &str) -> bool {
    word.starts_with(';') || COMMENTS.contains(&word)
}

/// The complaint about a word that names no script here, and cannot name one anywhere; none: another machine may have it.
pub(super) fn no_resource(
    word: &Word<'_>,
    agent: &str,
    is_node: bool,
    environment: &dyn Environment,
) -> Option<Complaint> {
    let text = word.text;
    let wrong = |title: String, help: &str| Some(error("no-resource", word.span.clone(), title).help(help));
    if is_comment(text) {
        return wrong(format!("`{text}` is not a resource"), "a comment begins with `#`");
    }
    if is_node {
        let help = format!("list the nodes first, separated by commas: alpha,{agent}");
        return wrong(format!("`{agent}` is a node, not a resource"), &help);
    }
    if let Some(complaint) = no_address(word) {
        return Some(complaint);
    }
    let part_of_address = agent.trim_start_matches('/');
    if part_of_address.bytes().all(|byte| byte.is_ascii_digit()) || environment.interface(part_of_address).is_some() {
        let title = format!("`{agent}` is not a resource: is it part of the address next to it?");
        return wrong(title, "write the address without spaces: 192.0.2.50/24/eth0");
    }
    if ORDERS.contains(&agent) {
        return wrong(
            format!("`{agent}` is not a resource"),
            "write only the script's name: the cluster starts and stops it",
        );
    }
    if text.starts_with("http://") || text.starts_with("https://") {
        return wrong(format!("`{text}` is not a resource"), &format!("to check that page, write: check::{text}"));
    }
    if let Some(name) = agent.rsplit('/').next().filter(|name| !name.is_empty() && agent.starts_with('/')) {
        let is_script = agent.contains("/init.d/") || agent.contains("/resource.d/");
        return match is_script {
            true => {
                wrong(format!("`{agent}`: a script must be named without its directory"), &format!("write: {name}"))
            }
            false => wrong(
                format!("`{agent}` is not a resource"),
                "write a resource and its arguments as one word: Filesystem::/dev/sdb1::/srv::ext4",
            ),
        };
    }
    if agent.starts_with('-') || agent.contains('=') {
        let title =
            format!("`{}` is not a resource: is it an argument of the script before it?", crate::secret::head(agent));
        return wrong(title, "separate a script's arguments with `::`, without spaces: SCRIPT::ARG::ARG");
    }
    let bare = agent.trim_matches(super::addresses::SIGNS);
    if bare.len() < agent.len() || agent.contains([',', ';']) {
        let fix = text.replace([',', ';'], " ").trim().to_string();
        let title = format!("`{text}`: resources must be separated by spaces only");
        return Some(error("no-resource", word.span.clone(), title).help(format!("write: {fix}")).fix(fix));
    }
    None
}

/// The complaint about a word that looks like an address and is none.
fn no_address(word: &Word<'_>) -> Option<Complaint> {
    let address = word.text.split('/').next().unwrap_or("");
    let bare = address.trim_matches(['[', ']']);
    let wrong = |title: String| error("bad-address", word.span.clone(), title);
    if bare.parse::<Ipv6Addr>().is_ok() {
        let fix = format!("IPv6addr::{}", word.text.replace(['[', ']'], ""));
        return Some(
            wrong("an IPv6 address needs the prefix `IPv6addr::`".to_string()).help(format!("write: {fix}")).fix(fix),
        );
    }
    let is_numbers = bare.bytes().all(|byte| byte.is_ascii_digit() || b".,:-".contains(&byte));
    let signs = bare.bytes().filter(|byte| !byte.is_ascii_digit()).count();
    let is_meant = is_numbers && signs >= 3 && bare.starts_with(|letter: char| letter.is_ascii_digit());
    is_meant.then(|| {
        let help = "an address has four numbers from 0 to 255, separated by dots: 192.0.2.50/24/eth0";
        wrong(format!("`{address}` is not a valid address")).help(help)
    })
}

/// Returns why no node could mount a file system with these values.
pub(super) fn no_mount(device: &str, directory: &str, fstype: &str) -> Option<String> {
    let on_disk = ON_DISKS.contains(&fstype);
    if directory.is_empty() || (device.is_empty() && !matches!(fstype, "tmpfs" | "ramfs")) {
        return Some("Filesystem needs a device and a directory".to_string());
    }
    // Memory can be mounted below /dev.
    if directory.starts_with("/dev/") && device.starts_with('/') && !device.starts_with("/dev/") {
        return Some(format!("expected the mount point, but `{directory}` is a device"));
    }
    if !directory.starts_with('/') {
        return Some(format!("the directory `{directory}` does not begin with `/`"));
    }
    if device.starts_with(':') || (on_disk && !device.starts_with('-') && !device.contains(['/', '='])) {
        return Some(format!("`{device}` is not a valid device"));
    }
    let option = fstype.split(',').find(|name| OPTIONS.contains(name))?;
    Some(format!("expected the file system type, but `{option}` is a mount option"))
}

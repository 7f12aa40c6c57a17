//! Explains common mistakes in haresources: words that cannot be a resource on any node.

use crate::lex::{STRAY_PUNCTUATION, Word};
use crate::report::error;
use crate::{Diagnostic, Environment};
use alloc::format;
use alloc::string::{String, ToString};
use core::net::Ipv6Addr;

/// The comment markers of other file formats.
const OTHER_COMMENT_MARKERS: [&str; 5] = ["//", "--", "/*", "!", "REM"];
/// The actions that the cluster passes to a script.
const SCRIPT_ACTIONS: [&str; 5] = ["start", "stop", "status", "restart", "reload"];
/// The mount options that operators mistakenly write in place of the type.
const MOUNT_OPTIONS: [&str; 20] = [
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
/// The file system types that need a local block device.
const DISK_FILE_SYSTEMS: [&str; 6] = ["ext2", "ext3", "ext4", "xfs", "btrfs", "jfs"];

/// Returns true if `word` looks like the start of a comment in another file format.
pub(super) fn is_comment(word: &str) -> bool {
    word.starts_with(';') || OTHER_COMMENT_MARKERS.contains(&word)
}

/// Returns an error if a word that names no local script cannot name one on any node. Returns `None` if another node
/// may have the script.
pub(super) fn explain_non_resource(
    word: &Word<'_>,
    agent: &str,
    is_node: bool,
    environment: &dyn Environment,
) -> Option<Diagnostic> {
    let text = word.text;
    let reject = |title: String, help: &str| Some(error("no-resource", word.span.clone(), title).help(help));

    if is_comment(text) {
        return reject(format!("`{text}` is not a resource"), "a comment begins with `#`");
    }
    if is_node {
        let help = format!("list the nodes first, separated by commas: alpha,{agent}");
        return reject(format!("`{agent}` is a node, not a resource"), &help);
    }
    if let Some(diagnostic) = explain_bad_address(word) {
        return Some(diagnostic);
    }

    let part_of_address = agent.trim_start_matches('/');
    if part_of_address.bytes().all(|byte| byte.is_ascii_digit()) || environment.interface(part_of_address).is_some() {
        let title = format!("`{agent}` is not a resource: is it part of the address next to it?");
        return reject(title, "write the address without spaces: 192.0.2.50/24/eth0");
    }

    if SCRIPT_ACTIONS.contains(&agent) {
        return reject(
            format!("`{agent}` is not a resource"),
            "write only the script's name: the cluster starts and stops it",
        );
    }
    if text.starts_with("http://") || text.starts_with("https://") {
        return reject(format!("`{text}` is not a resource"), &format!("to check that page, write: check::{text}"));
    }

    if let Some(name) = agent.rsplit('/').next().filter(|name| !name.is_empty() && agent.starts_with('/')) {
        let is_script = agent.contains("/init.d/") || agent.contains("/resource.d/");
        return match is_script {
            true => {
                reject(format!("`{agent}`: a script must be named without its directory"), &format!("write: {name}"))
            }
            false => reject(
                format!("`{agent}` is not a resource"),
                "write a resource and its arguments as one word: Filesystem::/dev/sdb1::/srv::ext4",
            ),
        };
    }

    if agent.starts_with('-') || agent.contains('=') {
        let title = format!(
            "`{}` is not a resource: is it an argument of the script before it?",
            crate::secret::without_value(agent)
        );
        return reject(title, "separate a script's arguments with `::`, without spaces: SCRIPT::ARG::ARG");
    }

    let trimmed = agent.trim_matches(STRAY_PUNCTUATION);
    if trimmed.len() < agent.len() || agent.contains([',', ';']) {
        let fix = text.replace([',', ';'], " ").trim().to_string();
        let title = format!("`{text}`: resources must be separated by spaces only");
        return Some(error("no-resource", word.span.clone(), title).help(format!("write: {fix}")).fix(fix));
    }
    None
}

/// Returns an error if the word looks like an address but is not valid here.
fn explain_bad_address(word: &Word<'_>) -> Option<Diagnostic> {
    let address = word.text.split('/').next().unwrap_or("");
    let trimmed = address.trim_matches(['[', ']']);
    let reject = |title: String| error("bad-address", word.span.clone(), title);
    if trimmed.parse::<Ipv6Addr>().is_ok() {
        let fix = format!("IPv6addr::{}", word.text.replace(['[', ']'], ""));
        return Some(
            reject("an IPv6 address needs the prefix `IPv6addr::`".to_string()).help(format!("write: {fix}")).fix(fix),
        );
    }

    let is_numeric = trimmed.bytes().all(|byte| byte.is_ascii_digit() || b".,:-".contains(&byte));
    let separators = trimmed.bytes().filter(|byte| !byte.is_ascii_digit()).count();
    let resembles_ipv4 = is_numeric && separators >= 3 && trimmed.starts_with(|c: char| c.is_ascii_digit());
    resembles_ipv4.then(|| {
        let help = "an address has four numbers from 0 to 255, separated by dots: 192.0.2.50/24/eth0";
        reject(format!("`{address}` is not a valid address")).help(help)
    })
}

/// Returns why no node could mount a file system with these values.
pub(super) fn explain_bad_mount(device: &str, directory: &str, fstype: &str) -> Option<String> {
    let on_disk = DISK_FILE_SYSTEMS.contains(&fstype);
    if directory.is_empty() || (device.is_empty() && !matches!(fstype, "tmpfs" | "ramfs")) {
        return Some("Filesystem needs a device and a directory".to_string());
    }
    // A memory file system may be mounted below /dev.
    if directory.starts_with("/dev/") && device.starts_with('/') && !device.starts_with("/dev/") {
        return Some(format!("expected the mount point, but `{directory}` is a device"));
    }
    if !directory.starts_with('/') {
        return Some(format!("the directory `{directory}` does not begin with `/`"));
    }
    if device.starts_with(':') || (on_disk && !device.starts_with('-') && !device.contains(['/', '='])) {
        return Some(format!("`{device}` is not a valid device"));
    }

    let option = fstype.split(',').find(|name| MOUNT_OPTIONS.contains(name))?;
    Some(format!("expected the file system type, but `{option}` is a mount option"))
}

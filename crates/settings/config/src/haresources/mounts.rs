//! `Filesystem::DEVICE::DIRECTORY::TYPE::OPTIONS`.

use super::{ResourceDraft, ResourceReader, mistakes, subspan};
use crate::lex::Word;
use crate::report::{closest_match, error, similar_name, warning};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{AgentClass, ResourceKind};

/// The common types of disk, network and memory file systems.
const FILE_SYSTEMS: &[&str] = &[
    "auto",
    "ext2",
    "ext3",
    "ext4",
    "xfs",
    "btrfs",
    "bcachefs",
    "jfs",
    "reiserfs",
    "f2fs",
    "nilfs2",
    "zfs",
    "gfs2",
    "ocfs2",
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "smbfs",
    "ceph",
    "glusterfs",
    "lustre",
    "beegfs",
    "9p",
    "fuse",
    "fuseblk",
    "vfat",
    "msdos",
    "exfat",
    "ntfs",
    "ntfs3",
    "ntfs-3g",
    "hfsplus",
    "udf",
    "iso9660",
    "squashfs",
    "erofs",
    "tmpfs",
    "ramfs",
    "overlay",
    "none",
    "bind",
    "minix",
    "ufs",
    "davfs",
    "ecryptfs",
    "virtiofs",
    "gpfs",
];

/// The arguments of a mount, from either the short syntax or the OCF agent's parameters.
pub(super) struct MountArguments<'a> {
    pub(super) device: &'a str,
    pub(super) directory: &'a str,
    pub(super) fstype: Word<'a>,
    pub(super) options: &'a str,
    /// The help text that shows the syntax in which this mount is written.
    pub(super) usage_help: &'static str,
}

/// Returns the exclusive keys of a mount.
pub(super) fn mount_keys(device: &str, directory: &str) -> BTreeSet<String> {
    let mut keys = BTreeSet::from([format!("mount:{directory}")]);
    // A network share or tmpfs may be mounted twice, but a disk may not.
    if device.contains('=') || (device.starts_with('/') && !device.starts_with("//")) {
        keys.insert(format!("device:{device}"));
    }
    keys
}

impl ResourceReader<'_> {
    /// Builds a mount from its short form, `text`.
    pub(super) fn build_filesystem(&mut self, word: &Word<'_>, text: &str) -> Option<ResourceDraft> {
        let parts: Vec<&str> = text.split("::").collect();
        let [device, directory, ..] = parts[..] else {
            let diagnostic = error("bad-filesystem", word.span.clone(), "Filesystem needs a device and a directory");
            self.report.push(diagnostic.help("write: Filesystem::/dev/sdb1::/srv::ext4"));
            return None;
        };

        let part = |index: usize| parts.get(index).copied().unwrap_or_default();
        let at = word.text.match_indices("::").nth(2).map(|(at, separator)| at + separator.len());
        let fstype = Word { text: part(2), span: subspan(word, at, part(2)) };
        let usage_help =
            "write: Filesystem::DEVICE::DIRECTORY::TYPE::OPTIONS, such as Filesystem::/dev/sdb1::/srv::ext4";
        let words = MountArguments { device, directory, fstype, options: part(3), usage_help };
        let draft = self.mount_draft(word, parts.iter().map(|part| (*part).to_owned()).collect(), &words)?;

        if parts.iter().skip(4).any(|part| !part.is_empty()) {
            let title = "Filesystem takes four arguments; everything after the options has no effect";
            let help = "separate options with commas; for other parameters, or a value that contains `::`, write \
                        ocf:heartbeat:Filesystem::NAME=VALUE::NAME=VALUE";
            self.report.push(warning("ignored-parameter", word.span.clone(), title).help(help));
        }
        Some(draft)
    }

    /// Validates a mount from either the short syntax or the OCF agent's parameters, and builds its resource.
    pub(super) fn mount_draft(
        &mut self,
        word: &Word<'_>,
        args: Vec<String>,
        words: &MountArguments<'_>,
    ) -> Option<ResourceDraft> {
        let MountArguments { device, directory, fstype, options, usage_help } = words;
        if let Some(title) = mistakes::explain_bad_mount(device, directory, fstype.text) {
            self.report.push(error("bad-filesystem", word.span.clone(), title).help(usage_help));
            return None;
        }

        self.check_fstype(fstype)?;
        let exclusive_objects = mount_keys(device, directory);
        let [device, directory, fstype, options] = [*device, *directory, fstype.text, *options].map(str::to_owned);
        let kind = ResourceKind::Filesystem { device, directory, fstype, options };
        Some(ResourceDraft { class: AgentClass::Native, agent: "Filesystem".to_owned(), args, kind, exclusive_objects })
    }

    /// Checks the type, which mount receives as it is. Returns `None` after reporting an error.
    fn check_fstype(&mut self, word: &Word<'_>) -> Option<()> {
        let fstype = word.text;
        let is_supported = |name: &str| {
            let base_type = name.split('.').next().unwrap_or(name);
            name.is_empty() || FILE_SYSTEMS.contains(&base_type) || self.environment.can_mount(name)
        };
        let Some(unknown) = fstype.split(',').find(|name| !is_supported(name)) else { return Some(()) };

        // A quoted value, or one from a template, has no location of its own that a fix could replace.
        let is_verbatim = self.text.get(word.span.clone()) == Some(fstype);
        let span = subspan(word, fstype.find(unknown).filter(|_| is_verbatim), unknown);
        let title = format!("`{unknown}` is not a file system type");
        let names = || FILE_SYSTEMS.iter().copied();
        match closest_match(unknown, names()).or_else(|| similar_name(unknown, names())) {
            Some(suggestion) => {
                let diagnostic = error("unknown-fstype", span, title).label("mount would fail");
                let diagnostic = diagnostic.help(format!("did you mean `{suggestion}`?"));
                self.report.push(if is_verbatim { diagnostic.fix(suggestion) } else { diagnostic });
                None
            }
            None if !self.runs_resources => Some(()),
            None => {
                let title = format!("{title} that this node supports");
                let diagnostic = warning("unknown-fstype", span, title).label("mount would fail here");
                self.report.push(
                    diagnostic.help(
                        "install support for it; options go after the type: Filesystem::DEVICE::DIR::TYPE::OPTIONS",
                    ),
                );
                Some(())
            }
        }
    }
}

//! The operations on the files that `files::` names. Like all [`FileOperation`](crate::FileOperation)s, they are encrypted and internal.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The random key of the digests in one comparison.
pub type DigestKey = [u8; 16];

/// An operation on the shared files of one group. `hearth sync` sends the first two to its own node, which sends the others to a peer.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SharedOperation {
    /// Compares the files with those of this peer.
    Compare(String),
    /// Copies the files that differ to this peer, unless any file has changed since the comparison that has returned this number.
    Copy(String, CopyOptions, u64),
    /// Requests the digest of each bucket of files, unless their sum is this number.
    Digests(DigestKey, u64),
    /// Requests the entries of one bucket.
    Entries(DigestKey, usize),
    /// Adds to the copy with this id. The contents are hexadecimal, and belong to the latest entry.
    Stage(u64, Vec<(Option<SharedEntry>, String)>),
    /// Installs the copy with this id, and undoes that if a readiness test fails.
    Install(u64, DigestKey, CopyOptions),
}

impl fmt::Debug for SharedOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedOperation").finish_non_exhaustive()
    }
}

/// The extent of a copy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CopyOptions {
    /// The file or directory to which the copy is limited, without a slash at its end.
    pub only: Option<String>,
    /// True if files that only the receiver has are deleted.
    pub deletes: bool,
    /// True if newer files of the receiver are overwritten.
    pub is_forced: bool,
}

impl CopyOptions {
    /// Returns true for a difference within the limit of the copy, or in a directory that must be created for it.
    pub fn covers(&self, FileDifference { path, kind, .. }: &FileDifference) -> bool {
        let is_within =
            |path: &str, top: &str| path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.only
            .as_ref()
            .is_none_or(|only| is_within(path, only) || (*kind == DifferenceKind::OnlyLocal && is_within(only, path)))
    }

    /// Returns true if the copy ends a difference.
    pub fn ends(&self, difference: &FileDifference) -> bool {
        let is_possible = self.deletes || difference.kind != DifferenceKind::OnlyOnPeer;
        is_possible && difference.kind != DifferenceKind::Nowhere && self.covers(difference)
    }
}

/// The result of a [`SharedOperation`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SharedResult {
    /// The node does not run the group, or the group names no files.
    NotShared,
    /// The differences, in the order of their paths, and a number that identifies the files of both nodes.
    Differences(Vec<FileDifference>, u64),
    /// The digests of the buckets. The list is empty if they are equal to those of the requester.
    Digests(Vec<u64>),
    /// The entries of a bucket.
    Entries(Vec<SharedEntry>),
    /// The operation has succeeded. After a copy that has replaced files, this directory of the receiver holds them.
    Done(Option<String>),
}

/// A file or directory below a shared path.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SharedEntry {
    /// The absolute path.
    pub path: String,
    /// The type of the entry, after a link has been followed.
    pub kind: EntryKind,
    /// The keyed digest of the path, the kind and the contents.
    pub digest: u64,
    /// The permission bits.
    pub mode: u32,
    /// The names of the user and the group, or their numbers if they have no name.
    pub owner: (String, String),
    /// The time of the last modification in milliseconds since 1970; 0 for a directory.
    pub modified_ms: i64,
    /// The text of a link that is copied as a link.
    pub link: Option<String>,
    /// True if the path itself is a link.
    pub is_link: bool,
}

/// The type of a [`SharedEntry`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryKind {
    /// A path that a copy deletes.
    #[default]
    Deleted,
    /// A regular file, or a link to one.
    File,
    /// A directory, or a link to one that is not shared itself.
    Directory,
    /// Any other link, which is compared by its text.
    Link,
}

/// A path that differs between the local node and a peer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FileDifference {
    /// The absolute path.
    pub path: String,
    /// The way in which it differs.
    pub kind: DifferenceKind,
    /// True if the peer has the newer file, false if the local node has, and `None` if neither has.
    pub is_newer_on_peer: Option<bool>,
    /// True if a copy would put a regular file in the place of the peer's link.
    pub replaces_link: bool,
}

/// The first way in which a path differs.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// Only the local node has it.
    OnlyLocal,
    /// Only the peer has it.
    OnlyOnPeer,
    /// Neither node has this named path.
    Nowhere,
    /// Only one node has a directory there.
    Type,
    /// The contents differ.
    Contents,
    /// The permission bits differ.
    Mode,
    /// The user or the group differs.
    Owner,
}

impl FileDifference {
    /// Describes the difference as a clause.
    pub fn describe(&self, local: &str, peer: &str) -> String {
        let (path, newer) = (&self.path, self.is_newer_on_peer.map(|is_peer| if is_peer { peer } else { local }));
        let aspect = match (self.kind, newer) {
            (DifferenceKind::OnlyLocal, _) => return format!("{path} exists only on {local}"),
            (DifferenceKind::OnlyOnPeer, _) => return format!("{path} exists only on {peer}"),
            (DifferenceKind::Nowhere, _) => {
                return format!("{path} exists on neither node (check its spelling in `files::`)");
            }
            (DifferenceKind::Type, _) => "another type",
            (DifferenceKind::Contents, Some(node)) => return format!("{path} is newer on {node}"),
            (DifferenceKind::Contents, None) => "other contents",
            (DifferenceKind::Mode, _) => "another mode",
            (DifferenceKind::Owner, _) => "another owner",
        };
        format!("{path} has {aspect} on {peer} than on {local}")
    }
}

//! Lists the files below the shared paths of a group, and finds the differences between two lists.

use anyhow::{Context, Result, anyhow, ensure};
use hearth_api::{DifferenceKind, DigestKey, EntryKind, FileDifference, SharedEntry};
use nix::unistd::{Group, User};
use ring::{digest, hmac};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The most files and directories of one group.
pub(super) const MAX_FILES: usize = 10_000;
/// The most bytes in the files of one group.
pub(super) const MAX_BYTES: u64 = 64 << 20;
/// The longest path in bytes. With it, the entries of a bucket fit into one message.
const MAX_PATH_BYTES: usize = 1024;
/// The prefix of the names that a copy uses while it is in progress.
pub(super) const TEMPORARY_PREFIX: &str = ".hearth-";
/// The age from which the times of a file reveal its next change. File systems round them.
const SETTLED_AGE: Duration = Duration::from_secs(2);

/// The entries by their paths. A directory precedes its contents.
pub type Listing = BTreeMap<String, SharedEntry>;

/// The reader of the shared files of one group. It reads a file again only if the file has changed.
#[derive(Default)]
pub struct Scanner {
    /// The unkeyed digests, which never leave this type, by device, inode, size and the time of the last change.
    hashes: HashMap<(u64, u64, u64, i64, i64), digest::Digest>,
}

impl Scanner {
    /// Lists `roots` and everything below them. Blocks.
    ///
    /// # Errors
    /// A file cannot be read, or a limit is exceeded. The limits are checked before any file is opened.
    pub fn list(&mut self, roots: &[&str], key: &DigestKey) -> Result<Listing> {
        let found = walk(roots)?;
        let (key, old) = (hmac::Key::new(hmac::HMAC_SHA256, key), std::mem::take(&mut self.hashes));
        let settled_before = (SystemTime::now() - SETTLED_AGE).duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
        let (mut owners, mut listing) = (HashMap::new(), Listing::new());
        for (path, (mut entry, file)) in found {
            let mut context = hmac::Context::with_key(&key);
            context.update(path.as_bytes());
            context.update(&[0, entry.kind as u8]);
            if entry.kind == EntryKind::File {
                let stamp = (file.dev(), file.ino(), file.len(), file.ctime(), file.ctime_nsec());
                let hash = match old.get(&stamp).ok_or(()).copied().or_else(|()| hash_file(&path)) {
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    hash => hash.with_context(|| format!("cannot read {path}"))?,
                };
                self.hashes.extend((file.ctime() < settled_before as i64).then_some((stamp, hash)));
                context.update(hash.as_ref());
            }
            match &entry.link {
                Some(text) if entry.kind == EntryKind::Link => context.update(text.as_bytes()),
                _ => entry.owner = owners.entry((file.uid(), file.gid())).or_insert_with(|| owner_names(&file)).clone(),
            }
            entry.digest = first_number(context.sign().as_ref());
            listing.insert(path, entry);
        }
        Ok(listing)
    }
}

/// Returns the first 64 bits of a digest.
pub(super) fn first_number(digest: &[u8]) -> u64 {
    digest.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Reads a file up to the limit. Does not wait for a pipe that has taken its place.
pub(super) fn read_file(path: &str) -> io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    fs::File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)?
        .take(MAX_BYTES)
        .read_to_end(&mut contents)?;
    Ok(contents)
}

fn hash_file(path: &str) -> io::Result<digest::Digest> {
    Ok(digest::digest(&digest::SHA256, &read_file(path)?))
}

fn owner_names(file: &Metadata) -> (String, String) {
    let user = User::from_uid(file.uid().into()).ok().flatten().map(|user| user.name);
    let group = Group::from_gid(file.gid().into()).ok().flatten().map(|group| group.name);
    (user.unwrap_or_else(|| file.uid().to_string()), group.unwrap_or_else(|| file.gid().to_string()))
}

/// Returns the entries without their digests and owners.
fn walk(roots: &[&str]) -> Result<BTreeMap<String, (SharedEntry, Metadata)>> {
    let (mut found, mut bytes) = (BTreeMap::new(), 0);
    let mut pending = BTreeSet::from_iter(roots.iter().map(|root| root.to_string()));
    let too_much =
        |limit: String| anyhow!("files:: is for configuration, and {} holds more than {limit}", roots.join(", "));
    while let Some(path) = pending.pop_first() {
        ensure!(path.len() <= MAX_PATH_BYTES, "{path:.80}... is longer than {MAX_PATH_BYTES} bytes");
        let context = || format!("cannot read {path}");
        let Some((entry, file)) = examine(&path, roots).with_context(context)? else { continue };
        bytes += if entry.kind == EntryKind::File { file.len() } else { 0 };
        ensure!(bytes <= MAX_BYTES, too_much(format!("{} MiB", MAX_BYTES >> 20)));
        let children = (entry.kind == EntryKind::Directory).then(|| fs::read_dir(&path)).transpose();
        for child in children.with_context(context)?.into_iter().flatten() {
            let name = child.with_context(context)?.file_name().into_string();
            let name = name.map_err(|name| anyhow!("the name of {path}/{} is not valid UTF-8", name.display()))?;
            let is_swap_file = name.starts_with('.') && name.ends_with(".swp");
            pending.extend((!name.starts_with(TEMPORARY_PREFIX) && !is_swap_file).then(|| format!("{path}/{name}")));
            ensure!(found.len() + pending.len() < MAX_FILES + roots.len(), too_much(format!("{MAX_FILES} files")));
        }
        found.insert(path, (entry, file));
    }
    Ok(found)
}

/// Returns `None` if the path does not exist, or is a socket, pipe or device.
fn examine(path: &str, roots: &[&str]) -> Result<Option<(SharedEntry, Metadata)>> {
    let own = match fs::symlink_metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
        own => own?,
    };
    let is_link = own.is_symlink();
    let is_ordinary = |file: &Metadata| file.is_file() || file.is_dir();
    let describe = |file: Metadata, kind, mode, link| {
        let modified_ms = if kind == EntryKind::Directory { 0 } else { modified_ms(&file) };
        Some((
            SharedEntry { path: path.into(), kind, mode, modified_ms, link, is_link, ..SharedEntry::default() },
            file,
        ))
    };
    let kind_of = |file: &Metadata| if file.is_dir() { EntryKind::Directory } else { EntryKind::File };
    if !is_link {
        let (kind, mode) = (kind_of(&own), own.mode() & 0o7777);
        return Ok(Some(own).filter(is_ordinary).and_then(|own| describe(own, kind, mode, None)));
    }

    let text = fs::read_link(path)?.into_os_string().into_string().ok().context("its target is not valid UTF-8")?;
    let next = Path::new(path).with_file_name(&text);
    let next = match next.parent().zip(next.file_name()) {
        Some((parent, name)) => parent.canonicalize().map(|parent| parent.join(name)),
        None => next.canonicalize(),
    };
    let is_inside = next.is_ok_and(|next| roots.iter().any(|root| next.starts_with(root)));
    let is_loop = || {
        Path::new(path).canonicalize().is_ok_and(|target| {
            roots.iter().any(|root| Path::new(root).starts_with(&target) && Path::new(path) != Path::new(root))
        })
    };
    Ok(
        match fs::metadata(path).ok().filter(|target| target.is_file() || (target.is_dir() && !is_inside && !is_loop()))
        {
            Some(target) => {
                let (kind, mode) = (kind_of(&target), reachable_mode(Path::new(path), &target)?);
                describe(target, kind, mode, is_inside.then_some(text))
            }
            None => describe(own, EntryKind::Link, 0, Some(text)),
        },
    )
}

/// Returns the time of the last modification, in milliseconds since 1970.
pub(super) fn modified_ms(file: &Metadata) -> i64 {
    file.mtime().saturating_mul(1000).saturating_add(file.mtime_nsec() / 1_000_000)
}

/// Returns the mode of a link's target, without the permissions that its directories deny. A private key may be protected by its
/// directory alone, and its copy takes the place of the link.
fn reachable_mode(link: &Path, target: &Metadata) -> io::Result<u32> {
    let mut mode = target.mode() & 0o7777;
    for directory in link.canonicalize()?.ancestors().skip(1).filter(|directory| !link.starts_with(directory)) {
        let directory = fs::metadata(directory)?;
        if directory.mode() & 0o001 == 0 {
            mode &= if directory.mode() & 0o010 != 0 && directory.gid() == target.gid() { !0o007 } else { !0o077 };
        }
    }
    Ok(mode)
}

/// Returns how the entries of one path differ, or `None` if they are equal.
pub(super) fn compare_entries(local: Option<&SharedEntry>, peer: Option<&SharedEntry>) -> Option<FileDifference> {
    let kind = match (local, peer) {
        (Some(_), None) => DifferenceKind::OnlyLocal,
        (None, _) => DifferenceKind::OnlyOnPeer,
        (Some(local), Some(peer)) if (local.kind == EntryKind::Directory) != (peer.kind == EntryKind::Directory) => {
            DifferenceKind::Type
        }
        (Some(local), Some(peer)) if local.digest != peer.digest => DifferenceKind::Contents,
        (Some(local), Some(peer)) if local.mode != peer.mode => DifferenceKind::Mode,
        (Some(local), Some(peer)) if local.owner != peer.owner => DifferenceKind::Owner,
        _ => return None,
    };
    // Neither chmod nor chown changes the time.
    let times = local.zip(peer).map(|(local, peer)| (local.modified_ms, peer.modified_ms));
    let times = times.filter(|(local, peer)| kind == DifferenceKind::Contents && local != peer);
    Some(FileDifference {
        path: local.or(peer)?.path.clone(),
        kind,
        replaces_link: local.zip(peer).is_some_and(|(local, peer)| peer.is_link && local.link.is_none()),
        is_newer_on_peer: times.map(|(local, peer)| peer > local),
    })
}

/// Returns the differences between two listings, in the order of their paths.
pub fn find_differences(local: &Listing, peer: &Listing) -> Vec<FileDifference> {
    let paths = BTreeSet::from_iter(local.keys().chain(peer.keys()));
    paths.into_iter().filter_map(|path| compare_entries(local.get(path), peer.get(path))).collect()
}

/// Describes the first differences, and counts the others.
pub fn summarize_differences(differences: &[FileDifference], local: &str, peer: &str) -> String {
    let (shown, others) = differences.split_at(differences.len().min(3));
    let shown = shown.iter().map(|difference| difference.describe(local, peer));
    Vec::from_iter(shown.chain((!others.is_empty()).then(|| format!("and {} more", others.len())))).join("; ")
}

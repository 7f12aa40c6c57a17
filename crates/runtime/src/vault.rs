//! Passwords on disk: haresources makes whatever a script is told a part of its name, and names stand in the state and in
//! recordings. While one of them holds a password, both are written so that only this machine reads them.
//!
//! The key is a file beside the state. Whoever is handed a recording or the state without it learns nothing. It is used with
//! AES-SIV (RFC 5297); what an earlier form wrote is still read.

use aes_siv::siv::Aes128Siv;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const KEY: &str = "key";
/// The key of the usual daemon, for a recording that was copied elsewhere on its machine.
const USUAL: &str = "/var/lib/hearth";
/// What stands before a text, and before a file.
const TEXT: &str = "sealed 2 ";
const FILE: &[u8; 16] = b"hearth-sealed 2\n";
/// The same of the earlier form, which proved nothing of what it held.
const FORMER_TEXT: &str = "sealed ";
const FORMER_FILE: &[u8; 16] = b"hearth-sealed 1\n";
/// What makes the same content another one each time.
const SALT: usize = 16;
const TAG: usize = 16;

/// A key of 32 bytes for one text or file.
struct Seal {
    cipher: Aes128Siv,
    salt: [u8; SALT],
    /// Pieces so far: none can be left out or put elsewhere.
    pieces: u64,
}

impl Seal {
    fn new(key: &[u8], salt: [u8; SALT]) -> io::Result<Seal> {
        let key: &[u8; 32] = key.try_into().map_err(|_| io::Error::other("the key is invalid"))?;
        Ok(Seal { cipher: Aes128Siv::new(key.into()), salt, pieces: 0 })
    }

    /// The tag of the next piece, which is encrypted in its place.
    fn close(&mut self, piece: &mut [u8]) -> io::Result<[u8; TAG]> {
        let number = self.pieces.to_le_bytes();
        self.pieces += 1;
        let tag = self.cipher.encrypt_inout_detached([&self.salt[..], &number], piece.into());
        Ok(tag.map_err(|_| io::Error::other("it cannot be encrypted"))?.into())
    }

    /// The next piece as it was. None: it is damaged, or of another key.
    fn open(&mut self, tag: &[u8], piece: &[u8]) -> Option<Vec<u8>> {
        let mut plain = piece.to_vec();
        let number = self.pieces.to_le_bytes();
        let opened = self.cipher.decrypt_inout_detached(
            [&self.salt[..], &number],
            plain.as_mut_slice().into(),
            tag.try_into().ok()?,
        );
        self.pieces += 1;
        opened.is_ok().then_some(plain)
    }
}

/// Reads the earlier form: what HMAC-SHA-256 of salt and number drew was added to each byte.
fn former(key: &[u8], salt: &[u8], content: &[u8]) -> Option<Vec<u8>> {
    let mac = <Hmac<Sha256> as KeyInit>::new_from_slice(key).ok()?.chain_update(salt);
    let mut plain = content.to_vec();
    for (number, block) in plain.chunks_mut(32).enumerate() {
        let drawn = mac.clone().chain_update((number as u64).to_le_bytes()).finalize().into_bytes();
        block.iter_mut().zip(drawn.iter().rev()).for_each(|(byte, drawn)| *byte ^= drawn);
    }
    Some(plain)
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// The key in a state folder, made if there is none yet.
pub(crate) fn key(folder: &Path) -> io::Result<Vec<u8>> {
    let path = folder.join(KEY);
    match std::fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        other => return other,
    }
    // Whole or not at all, and the first one stays: somebody else may make one just now.
    let fresh = folder.join(format!("{KEY}.{:016x}", u64::from_le_bytes(random()?)));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&fresh)?;
    let linked =
        file.write_all(&random::<32>()?).and_then(|()| file.sync_all()).and_then(|()| {
            match std::fs::hard_link(&fresh, &path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
                _ => Ok(()),
            }
        });
    std::fs::remove_file(&fresh)?;
    linked?;
    File::open(folder)?.sync_all()?;
    std::fs::read(&path)
}

/// A text as it is written into a state folder.
///
/// # Errors
/// There is no key, and none can be made.
pub(crate) fn close(folder: &Path, text: &str) -> io::Result<String> {
    let salt = random()?;
    let mut bytes = text.as_bytes().to_vec();
    let tag = Seal::new(&key(folder)?, salt)?.close(&mut bytes)?;
    let digits = salt.iter().chain(&tag).chain(&bytes).flat_map(|byte| [byte >> 4, byte & 15]);
    let digits = digits.filter_map(|digit| char::from_digit(u32::from(digit), 16));
    Ok(TEXT.chars().chain(digits).collect())
}

/// Returns true if `text` is the result of [`close`], in this or the earlier form.
pub(crate) fn is_sealed(text: &str) -> bool {
    text.starts_with(TEXT) || text.starts_with(FORMER_TEXT)
}

/// The text that was written there; what was not sealed is as it is. None: it is damaged, or its key is another one, or gone.
pub(crate) fn open(folder: &Path, text: String) -> Option<String> {
    let key = || std::fs::read(folder.join(KEY)).ok();
    let plain = if let Some(digits) = text.strip_prefix(TEXT) {
        let bytes = bytes(digits)?;
        let (salt, rest) = bytes.split_first_chunk()?;
        let (tag, content) = rest.split_at_checked(TAG)?;
        Seal::new(&key()?, *salt).ok()?.open(tag, content)?
    } else if let Some(digits) = text.strip_prefix(FORMER_TEXT) {
        let bytes = bytes(digits)?;
        let (salt, content) = bytes.split_at_checked(SALT)?;
        former(&key()?, salt, content)?
    } else {
        return Some(text);
    };
    String::from_utf8(plain).ok()
}

fn bytes(digits: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> =
        digits.chars().map(|digit| digit.to_digit(16).map(|digit| digit as u8)).collect::<Option<_>>()?;
    Some(digits.chunks_exact(2).map(|pair| (pair[0] << 4) | pair[1]).collect())
}

/// A file of a recording that is being written. One that is sealed holds each write as its length, tag and content.
pub(crate) struct Paper {
    file: File,
    seal: Option<Seal>,
}

impl Paper {
    /// Begins one; `key_in` is the state folder, where it is to be sealed.
    ///
    /// # Errors
    /// Those of the file system.
    pub(crate) fn begin(mut file: File, key_in: Option<&Path>) -> io::Result<Paper> {
        let Some(folder) = key_in else { return Ok(Paper { file, seal: None }) };
        let salt = random()?;
        let seal = Seal::new(&key(folder)?, salt)?;
        file.write_all(&[&FILE[..], &salt].concat())?;
        Ok(Paper { file, seal: Some(seal) })
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.seal.is_some()
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }
}

impl Write for Paper {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(seal) = &mut self.seal else { return self.file.write(bytes) };
        let length = u32::try_from(bytes.len()).map_err(|_| io::Error::other("it is too long"))?;
        let mut content = bytes.to_vec();
        let tag = seal.close(&mut content)?;
        self.file.write_all(&[&length.to_le_bytes()[..], &tag, &content].concat())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn next_piece(from: &mut &[u8], seal: &mut Seal) -> Option<Vec<u8>> {
    let (length, rest) = from.split_first_chunk()?;
    let (tag, rest) = rest.split_at_checked(TAG)?;
    let (content, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *from = rest;
    seal.open(tag, content)
}

/// What was written into a sealed file behind its first line. None: that was with another key. From the first damage on it
/// is as it stands there, which its reader will find.
fn pieces(key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (salt, mut rest) = sealed.split_first_chunk()?;
    let (mut seal, mut plain) = (Seal::new(key, *salt).ok()?, Vec::new());
    while !rest.is_empty() {
        let before = rest;
        match next_piece(&mut rest, &mut seal) {
            Some(piece) => plain.extend(piece),
            None if plain.is_empty() => return None,
            None => {
                plain.extend(before);
                break;
            }
        }
    }
    Some(plain)
}

/// The bytes of a recording, or of several that were joined, as they were before they were sealed.
///
/// # Errors
/// It cannot be read, or was sealed on another machine.
pub fn recording(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    let marks = bytes
        .windows(FILE.len())
        .enumerate()
        .filter(|(_, window)| window[0] == FILE[0] && (*window == FILE || *window == FORMER_FILE))
        .map(|(at, _)| at);
    let mut ends: Vec<usize> = marks.collect();
    if ends.is_empty() {
        return Ok(bytes);
    }
    let beside: Vec<PathBuf> = path.ancestors().skip(1).take(2).map(Path::to_owned).collect();
    let keys =
        beside.into_iter().chain([PathBuf::from(USUAL)]).filter_map(|folder| std::fs::read(folder.join(KEY)).ok());
    let keys: Vec<Vec<u8>> = keys.collect();
    let mut plain = bytes[..ends[0]].to_vec();
    ends.push(bytes.len());
    for part in ends.windows(2) {
        let (mark, sealed) = bytes[part[0]..part[1]].split_at(FILE.len());
        // It was begun, and nothing written.
        if sealed.len() <= SALT {
            continue;
        }
        let opened = keys.iter().find_map(|key| match mark == FILE {
            true => pieces(key, sealed),
            false => {
                former(key, &sealed[..SALT], &sealed[SALT..]).filter(|plain| plain.starts_with(hearth_recording::MAGIC))
            }
        });
        let why = "it contains passwords from haresources, so only the machine that wrote it can read it";
        plain.extend(opened.ok_or_else(|| io::Error::other(why))?);
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_sealed_is_read_here_and_nowhere_else() {
        let (here, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let text = "db::--password=hidden\nzwölf";
        let closed = close(here.path(), text).unwrap();
        assert!(!closed.contains("hidden") && closed != close(here.path(), text).unwrap());
        assert_eq!(open(here.path(), closed.clone()).as_deref(), Some(text));
        assert_eq!(open(here.path(), "as before".to_owned()).as_deref(), Some("as before"));
        assert_eq!(open(elsewhere.path(), closed.clone()), None);
        close(elsewhere.path(), "makes a key").unwrap();
        assert_eq!(open(elsewhere.path(), closed.clone()), None);
        let damaged = closed.replace(char::is_numeric, "0");
        assert_eq!(open(here.path(), damaged), None);
    }

    #[test]
    fn joined_recordings_are_read_whether_sealed_or_not() {
        let state = tempfile::tempdir().unwrap();
        let folder = state.path().join("recording");
        std::fs::create_dir(&folder).unwrap();
        let write = |name: &str, sealed: bool| {
            let file = File::create(folder.join(name)).unwrap();
            let mut paper = Paper::begin(file, sealed.then_some(state.path())).unwrap();
            for piece in [hearth_recording::MAGIC, &[7; 50], b"hidden"] {
                paper.write_all(piece).unwrap();
            }
            std::fs::read(folder.join(name)).unwrap()
        };
        let (plain, sealed) = (write("a", false), write("b", true));
        assert!(!sealed.windows(6).any(|window| window == b"hidden"));
        let joined = folder.join("c");
        std::fs::write(&joined, [&plain[..], &sealed, &sealed].concat()).unwrap();
        assert_eq!(recording(&joined).unwrap(), plain.repeat(3));
        // The daemon was killed in the middle of a write: the rest is as it was.
        std::fs::write(&joined, &sealed[..sealed.len() - 3]).unwrap();
        assert!(recording(&joined).unwrap().starts_with(&plain[..plain.len() - 6]));
        let alone = tempfile::tempdir().unwrap();
        std::fs::write(alone.path().join("b"), sealed).unwrap();
        assert!(recording(&alone.path().join("b")).is_err_and(|error| error.to_string().contains("passwords")));
    }
}

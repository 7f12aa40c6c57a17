//! Encrypts the state and recordings while they contain passwords.
//!
//! In haresources, the arguments of a script are part of the resource's name, and names are stored in the state and in
//! recordings. While any name contains a password, both are encrypted so that only this node can read them.
//!
//! The key is a file in the state directory, so a copy of a recording or of the state reveals nothing without it. The
//! cipher is AES-SIV (RFC 5297). The legacy format can still be read.

use aes_siv::siv::Aes128Siv;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const KEY_FILE: &str = "key";
/// The default state directory. Its key is tried for a recording that was copied elsewhere on the same node.
const DEFAULT_STATE_DIR: &str = "/var/lib/hearth";
/// The prefixes of an encrypted text and of an encrypted file.
const TEXT_PREFIX: &str = "sealed 2 ";
const FILE_MAGIC: &[u8; 16] = b"hearth-sealed 2\n";
/// The prefixes of the legacy format, which has no authentication.
const LEGACY_TEXT_PREFIX: &str = "sealed ";
const LEGACY_FILE_MAGIC: &[u8; 16] = b"hearth-sealed 1\n";
/// The length of the random salt, which makes each encryption of the same content different.
const SALT_LEN: usize = 16;
const TAG_LEN: usize = 16;

/// The cipher for one text or file, with a key of 32 bytes.
struct ChunkCipher {
    cipher: Aes128Siv,
    salt: [u8; SALT_LEN],
    /// The number of chunks so far. Each chunk authenticates its index, so none can be omitted or reordered.
    chunk_count: u64,
}

impl ChunkCipher {
    fn new(key: &[u8], salt: [u8; SALT_LEN]) -> io::Result<ChunkCipher> {
        let key: &[u8; 32] = key.try_into().map_err(|_| io::Error::other("the key is invalid"))?;
        Ok(ChunkCipher { cipher: Aes128Siv::new(key.into()), salt, chunk_count: 0 })
    }

    /// Encrypts the next chunk in place, and returns its tag.
    fn encrypt_chunk(&mut self, chunk: &mut [u8]) -> io::Result<[u8; TAG_LEN]> {
        let number = self.chunk_count.to_le_bytes();
        self.chunk_count += 1;
        let tag = self.cipher.encrypt_inout_detached([&self.salt[..], &number], chunk.into());
        Ok(tag.map_err(|_| io::Error::other("it cannot be encrypted"))?.into())
    }

    /// Decrypts the next chunk. Returns `None` if the chunk is damaged, or was encrypted with another key.
    fn decrypt_chunk(&mut self, tag: &[u8], chunk: &[u8]) -> Option<Vec<u8>> {
        let mut plain = chunk.to_vec();
        let number = self.chunk_count.to_le_bytes();
        let result = self.cipher.decrypt_inout_detached(
            [&self.salt[..], &number],
            plain.as_mut_slice().into(),
            tag.try_into().ok()?,
        );
        self.chunk_count += 1;
        result.is_ok().then_some(plain)
    }
}

/// Decrypts the legacy format, in which each block is XORed with the HMAC-SHA-256 of the salt and the block's index.
fn decrypt_legacy(key: &[u8], salt: &[u8], content: &[u8]) -> Option<Vec<u8>> {
    let mac = <Hmac<Sha256> as KeyInit>::new_from_slice(key).ok()?.chain_update(salt);
    let mut plain = content.to_vec();
    for (number, block) in plain.chunks_mut(32).enumerate() {
        let keystream = mac.clone().chain_update((number as u64).to_le_bytes()).finalize().into_bytes();
        block.iter_mut().zip(keystream.iter().rev()).for_each(|(byte, keystream)| *byte ^= keystream);
    }
    Some(plain)
}

fn random_array<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Returns the key in a state directory, and creates one if there is none yet.
pub(crate) fn load_or_create_key(directory: &Path) -> io::Result<Vec<u8>> {
    let path = directory.join(KEY_FILE);
    match std::fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        other => return other,
    }

    // A hard link publishes the key atomically, and keeps the first key if another writer creates one at the same time.
    let temporary = directory.join(format!("{KEY_FILE}.{:016x}", u64::from_le_bytes(random_array()?)));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let linked = file.write_all(&random_array::<32>()?).and_then(|()| file.sync_all()).and_then(|()| {
        match std::fs::hard_link(&temporary, &path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    });

    std::fs::remove_file(&temporary)?;
    linked?;
    File::open(directory)?.sync_all()?;
    std::fs::read(&path)
}

/// Encrypts a text with the key in a state directory, and returns it in hexadecimal with a prefix.
///
/// # Errors
/// There is no key, and none can be created.
pub(crate) fn encrypt(directory: &Path, text: &str) -> io::Result<String> {
    let salt = random_array()?;
    let mut bytes = text.as_bytes().to_vec();
    let tag = ChunkCipher::new(&load_or_create_key(directory)?, salt)?.encrypt_chunk(&mut bytes)?;
    let digits = salt.iter().chain(&tag).chain(&bytes).flat_map(|byte| [byte >> 4, byte & 15]);
    let digits = digits.filter_map(|digit| char::from_digit(u32::from(digit), 16));
    Ok(TEXT_PREFIX.chars().chain(digits).collect())
}

/// Returns true if `text` is the result of [`encrypt`], in the current or the legacy format.
pub(crate) fn is_encrypted(text: &str) -> bool {
    text.starts_with(TEXT_PREFIX) || text.starts_with(LEGACY_TEXT_PREFIX)
}

/// Decrypts a text, or returns it unchanged if it is not encrypted. Returns `None` if it is damaged, or if the key is
/// different or missing.
pub(crate) fn decrypt(directory: &Path, text: String) -> Option<String> {
    let read_key = || std::fs::read(directory.join(KEY_FILE)).ok();
    let plain = if let Some(digits) = text.strip_prefix(TEXT_PREFIX) {
        let bytes = decode_hex(digits)?;
        let (salt, rest) = bytes.split_first_chunk()?;
        let (tag, content) = rest.split_at_checked(TAG_LEN)?;
        ChunkCipher::new(&read_key()?, *salt).ok()?.decrypt_chunk(tag, content)?
    } else if let Some(digits) = text.strip_prefix(LEGACY_TEXT_PREFIX) {
        let bytes = decode_hex(digits)?;
        let (salt, content) = bytes.split_at_checked(SALT_LEN)?;
        decrypt_legacy(&read_key()?, salt, content)?
    } else {
        return Some(text);
    };
    String::from_utf8(plain).ok()
}

fn decode_hex(digits: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> =
        digits.chars().map(|digit| digit.to_digit(16).map(|digit| digit as u8)).collect::<Option<_>>()?;
    Some(digits.as_chunks().0.iter().map(|[high, low]| (high << 4) | low).collect())
}

/// A writer for one file of a recording. If the file is encrypted, each write is stored as its length, tag and
/// ciphertext.
pub(crate) struct RecordingFile {
    file: File,
    cipher: Option<ChunkCipher>,
}

impl RecordingFile {
    /// Starts a file. If `key_dir` is given, the file is encrypted with the key in that state directory.
    ///
    /// # Errors
    /// The key cannot be read or created, or the header cannot be written.
    pub(crate) fn new(mut file: File, key_dir: Option<&Path>) -> io::Result<RecordingFile> {
        let Some(directory) = key_dir else { return Ok(RecordingFile { file, cipher: None }) };
        let salt = random_array()?;
        let cipher = ChunkCipher::new(&load_or_create_key(directory)?, salt)?;
        file.write_all(&[&FILE_MAGIC[..], &salt].concat())?;
        Ok(RecordingFile { file, cipher: Some(cipher) })
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.cipher.is_some()
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }
}

impl Write for RecordingFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(cipher) = &mut self.cipher else { return self.file.write(bytes) };
        let length = u32::try_from(bytes.len()).map_err(|_| io::Error::other("it is too long"))?;
        let mut content = bytes.to_vec();
        let tag = cipher.encrypt_chunk(&mut content)?;
        self.file.write_all(&[&length.to_le_bytes()[..], &tag, &content].concat())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn decrypt_next_chunk(from: &mut &[u8], cipher: &mut ChunkCipher) -> Option<Vec<u8>> {
    let (length, rest) = from.split_first_chunk()?;
    let (tag, rest) = rest.split_at_checked(TAG_LEN)?;
    let (content, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *from = rest;
    cipher.decrypt_chunk(tag, content)
}

/// Decrypts the part of a file that follows its magic line. Returns `None` if the first chunk fails, which indicates
/// another key.
///
/// From the first damaged chunk on, the bytes are returned unchanged, so that the reader of the recording detects the
/// damage.
fn decrypt_chunks(key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (salt, mut rest) = sealed.split_first_chunk()?;
    let (mut cipher, mut plain) = (ChunkCipher::new(key, *salt).ok()?, Vec::new());
    while !rest.is_empty() {
        let before = rest;
        match decrypt_next_chunk(&mut rest, &mut cipher) {
            Some(chunk) => plain.extend(chunk),
            None if plain.is_empty() => return None,
            None => {
                plain.extend(before);
                break;
            }
        }
    }
    Some(plain)
}

/// Reads a recording, or several concatenated ones, and decrypts the encrypted parts.
///
/// # Errors
/// The file cannot be read, or was encrypted on another node.
pub fn read_recording(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;

    let starts = bytes
        .windows(FILE_MAGIC.len())
        .enumerate()
        .filter(|(_, window)| window[0] == FILE_MAGIC[0] && (*window == FILE_MAGIC || *window == LEGACY_FILE_MAGIC))
        .map(|(at, _)| at);
    let mut boundaries: Vec<usize> = starts.collect();
    if boundaries.is_empty() {
        return Ok(bytes);
    }

    let parent_dirs: Vec<PathBuf> = path.ancestors().skip(1).take(2).map(Path::to_owned).collect();
    let keys = parent_dirs
        .into_iter()
        .chain([PathBuf::from(DEFAULT_STATE_DIR)])
        .filter_map(|directory| std::fs::read(directory.join(KEY_FILE)).ok());
    let keys: Vec<Vec<u8>> = keys.collect();

    let mut plain = bytes[..boundaries[0]].to_vec();
    boundaries.push(bytes.len());
    for part in boundaries.windows(2) {
        let (magic, sealed) = bytes[part[0]..part[1]].split_at(FILE_MAGIC.len());
        // This part has a header but no content.
        if sealed.len() <= SALT_LEN {
            continue;
        }

        let decrypted = keys.iter().find_map(|key| match magic == FILE_MAGIC {
            true => decrypt_chunks(key, sealed),
            false => decrypt_legacy(key, &sealed[..SALT_LEN], &sealed[SALT_LEN..])
                .filter(|plain| plain.starts_with(hearth_recording::MAGIC_PREFIX)),
        });
        let reason = "it contains passwords from haresources, so only the machine that wrote it can read it";
        plain.extend(decrypted.ok_or_else(|| io::Error::other(reason))?);
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encrypted_text_can_be_read_only_with_its_key() {
        let (here, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let text = "db::--password=hidden\nzwölf";
        let encrypted = encrypt(here.path(), text).unwrap();
        assert!(!encrypted.contains("hidden") && encrypted != encrypt(here.path(), text).unwrap());
        assert_eq!(decrypt(here.path(), encrypted.clone()).as_deref(), Some(text));
        assert_eq!(decrypt(here.path(), "as before".to_owned()).as_deref(), Some("as before"));
        assert_eq!(decrypt(elsewhere.path(), encrypted.clone()), None);
        encrypt(elsewhere.path(), "makes a key").unwrap();
        assert_eq!(decrypt(elsewhere.path(), encrypted.clone()), None);
        let damaged = encrypted.replace(char::is_numeric, "0");
        assert_eq!(decrypt(here.path(), damaged), None);
    }

    #[test]
    fn concatenated_recordings_are_readable_whether_encrypted_or_not() {
        let state = tempfile::tempdir().unwrap();
        let directory = state.path().join("recording");
        std::fs::create_dir(&directory).unwrap();
        let write = |name: &str, sealed: bool| {
            let file = File::create(directory.join(name)).unwrap();
            let mut output = RecordingFile::new(file, sealed.then_some(state.path())).unwrap();
            for chunk in [hearth_recording::MAGIC, &[7; 50], b"hidden"] {
                output.write_all(chunk).unwrap();
            }
            std::fs::read(directory.join(name)).unwrap()
        };
        let (plain, sealed) = (write("a", false), write("b", true));
        assert!(!sealed.windows(6).any(|window| window == b"hidden"));
        let joined = directory.join("c");
        std::fs::write(&joined, [&plain[..], &sealed, &sealed].concat()).unwrap();
        assert_eq!(read_recording(&joined).unwrap(), plain.repeat(3));
        // The daemon was killed in the middle of a write. The earlier chunks are still readable.
        std::fs::write(&joined, &sealed[..sealed.len() - 3]).unwrap();
        assert!(read_recording(&joined).unwrap().starts_with(&plain[..plain.len() - 6]));
        let without_key = tempfile::tempdir().unwrap();
        std::fs::write(without_key.path().join("b"), sealed).unwrap();
        assert!(
            read_recording(&without_key.path().join("b")).is_err_and(|error| error.to_string().contains("passwords"))
        );
    }
}

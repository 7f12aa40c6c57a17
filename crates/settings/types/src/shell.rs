//! Quotes text for a POSIX shell.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;

/// Quotes a word so that a shell reads it back unchanged. A word without special characters is returned as it is.
pub fn quote_bytes(word: &[u8]) -> Vec<u8> {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_./:@%+,".contains(byte);
    if !word.is_empty() && word.iter().all(is_plain) {
        return word.to_vec();
    }
    let parts: Vec<&[u8]> = word.split(|byte| *byte == b'\'').collect();
    [b"'", &parts.join(&br"'\''"[..])[..], b"'"].concat()
}

/// Quotes an argument of a command that a message suggests, so that the operator can paste the command.
pub fn quote(word: impl Display) -> String {
    String::from_utf8_lossy(&quote_bytes(word.to_string().as_bytes())).into_owned()
}

//! Quotes text for a POSIX shell.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

/// Quotes a word so that a shell reads it back unchanged. A word without special characters is returned as it is.
pub fn shell_quote(word: &OsStr) -> OsString {
    OsString::from_vec(hearth_types::shell::quote_bytes(word.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against shell injection, such as `hearth --node web2 why "a; reboot"` rebooting the remote node.
    #[test]
    fn words_reach_the_shell_unchanged() {
        for (word, expected) in
            [("status", "status"), ("a; reboot", "'a; reboot'"), ("it's", "'it'\\''s'"), ("a=b", "'a=b'"), ("", "''")]
        {
            assert_eq!(shell_quote(OsStr::new(word)), OsStr::new(expected));
        }
        assert_eq!(shell_quote(OsStr::from_bytes(b"f\xfcr")).as_bytes(), b"'f\xfcr'");
    }
}

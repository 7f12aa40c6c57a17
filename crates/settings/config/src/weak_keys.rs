//! Recognises publicly known keys: those from Hearth's samples, Heartbeat's manual and popular tutorials.

/// Published keys, which are compared as a whole.
const PUBLISHED_KEYS: &[&str] = &[
    // From Hearth's samples.
    "replace-this-by-a-long-random-text",
    "a-long-random-text-of-your-own",
    "the-key-of-last-year",
    // From Heartbeat's sample, and variations of it.
    "HI!",
    "Hello!",
    "hello",
    "hi",
    "heartbeat",
    // From tutorials in several languages.
    "47e9336850f1db6fa58bc470bc9b7810eb397f04",
    "d1e6557e2fcb30ff8d4d3ae65b50345fa46a2faa",
    "9c42a1346e333a770904b2a2b37fa7d3",
    "1c81b56e0878d42e95064acfe07613edd5c6c29d",
    "c4e54e54a4d6997602032a41096bb70f",
    "3a987d0f396bb9e29606148a8c1eb99f",
    "a4d20b0dd3d5e35e0f87ce4266d1dd64",
    "eb800fde8afdfe5dd9bfcf0380d94e20",
    "0832bedde820a9bcf6858c0ff6e5e82a",
    "4d5c01842f37d90651f9693783c6564279fed6f4",
    "bb77d0d3b3f239fa5db73bdf27b8d29a",
    "iMbbqSkMf4y2dctD1xlnweYO",
    "UMXyx2of32qUezRFevhLsYUW0u6Hz2QnIu8z00ta",
    "0576e27920f46d92",
    "SecureClusterKey2025LSI3",
    "SUPFileHB2024",
    "ThisIsTheGeneratedKey",
    "just-for-learning",
    "test-ha",
    "s3kr1t",
    "This",
    // The digests of no input, from a command that has failed.
    "d41d8cd98f00b204e9800998ecf8427e",
    "da39a3ee5e6b4b0d3255bfef95601890afd80709",
    "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
];

/// Substrings that indicate a placeholder, in lower case and without punctuation.
const PLACEHOLDER_WORDS: &[&str] = &[
    "secret",
    "secrete",
    "password",
    "passphrase",
    "passwort",
    "securepass",
    "random",
    "changeme",
    "changethis",
    "replacethis",
    "yourkey",
    "yourown",
    "sharedkey",
    "examplekey",
    "123456789",
    "qwerty",
];

/// Returns true if `key` is published or easy to guess.
pub(crate) fn is_guessable(key: &str) -> bool {
    let normalized: alloc::string::String =
        key.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect();
    let is_short_number = normalized.len() < 8 && normalized.bytes().all(|byte| byte.is_ascii_digit());
    is_short_number
        || normalized.starts_with("samplekey")
        // openssl prints this before a digest, and only the first word is the key.
        || key.ends_with("(stdin)=")
        || PUBLISHED_KEYS.iter().any(|published| published.eq_ignore_ascii_case(key))
        || PLACEHOLDER_WORDS.iter().any(|word| normalized.contains(word))
}

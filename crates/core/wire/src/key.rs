//! The authentication methods of authkeys, and their precomputed key state.

use aes_siv::siv::Aes256Siv;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use crc32fast::Hasher;
use hmac::{Hmac, KeyInit, Mac};
use md5::Md5;
use sha1::Sha1;
use sha2::Sha256;

/// The algorithm with which a key signs packets, ordered from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuthMethod {
    /// CRC-32, which detects corruption but authenticates nothing, because anyone can compute it.
    Crc,
    /// HMAC-MD5, for old authkeys files.
    Md5,
    /// HMAC-SHA-1, for old authkeys files.
    Sha1,
    /// HMAC-SHA-256, the default.
    Sha256,
    /// AES-256-SIV (RFC 5297), which also encrypts. It needs no random nonce, so repeated random numbers cannot weaken
    /// it.
    AesSiv,
}

impl AuthMethod {
    /// Returns the length of the tag, in bytes.
    pub const fn tag_length(self) -> usize {
        match self {
            AuthMethod::Crc => 4,
            AuthMethod::Md5 | AuthMethod::AesSiv => 16,
            AuthMethod::Sha1 => 20,
            AuthMethod::Sha256 => 32,
        }
    }

    /// Returns true if the payload cannot be read without the key.
    pub const fn encrypts(self) -> bool {
        matches!(self, AuthMethod::AesSiv)
    }

    /// Returns true if a valid tag proves that the sender knows the key.
    pub const fn authenticates(self) -> bool {
        !matches!(self, AuthMethod::Crc)
    }
}

/// The precomputed state of a key, into which the cluster name has already been hashed. The state is cloned for each
/// packet.
#[derive(Clone)]
pub(crate) enum KeyState {
    Crc(Hasher),
    Md5(Hmac<Md5>),
    Sha1(Hmac<Sha1>),
    Sha256(Hmac<Sha256>),
    AesSiv(Box<[u8; 64]>),
}

impl KeyState {
    /// Prepares `key` for the cluster `name`. The name is prefixed with its length, so that it cannot be confused with
    /// another name followed by the start of a packet.
    pub(crate) fn new(method: AuthMethod, key: &[u8], name: &[u8]) -> Option<KeyState> {
        let length = (name.len() as u64).to_be_bytes();
        Some(match method {
            AuthMethod::Crc => {
                let mut crc = Hasher::new();
                crc.update(&length);
                crc.update(name);
                KeyState::Crc(crc)
            }
            AuthMethod::Md5 => KeyState::Md5(keyed_mac(key, &length, name)?),
            AuthMethod::Sha1 => KeyState::Sha1(keyed_mac(key, &length, name)?),
            AuthMethod::Sha256 => KeyState::Sha256(keyed_mac(key, &length, name)?),
            AuthMethod::AesSiv => {
                // The encryption key also depends on the cluster name. The labels make it differ from a signing key
                // that is derived from the same secret.
                let mac: Hmac<Sha256> = keyed_mac(key, &length, name)?;
                let mut derived_key = Box::new([0; 64]);
                for (half, label) in derived_key.as_chunks_mut::<32>().0.iter_mut().zip([b"aes-siv 1", b"aes-siv 2"]) {
                    half.copy_from_slice(&mac.clone().chain_update(label).finalize().into_bytes());
                }
                KeyState::AesSiv(derived_key)
            }
        })
    }

    pub(crate) fn method(&self) -> AuthMethod {
        match self {
            KeyState::Crc(_) => AuthMethod::Crc,
            KeyState::Md5(_) => AuthMethod::Md5,
            KeyState::Sha1(_) => AuthMethod::Sha1,
            KeyState::Sha256(_) => AuthMethod::Sha256,
            KeyState::AesSiv(_) => AuthMethod::AesSiv,
        }
    }

    /// Appends the tag over all of `out`. If the method encrypts, everything after the first `header_length` bytes is
    /// encrypted.
    pub(crate) fn sign(&self, header_length: usize, out: &mut Vec<u8>) {
        match self {
            KeyState::Crc(crc) => {
                let mut crc = crc.clone();
                crc.update(out);
                out.extend_from_slice(&crc.finalize().to_be_bytes());
            }
            KeyState::Md5(mac) => append_tag(mac, out),
            KeyState::Sha1(mac) => append_tag(mac, out),
            KeyState::Sha256(mac) => append_tag(mac, out),
            KeyState::AesSiv(key) => {
                let (header, payload) = out.split_at_mut(header_length);
                let tag = Aes256Siv::new((&**key).into()).encrypt_inout_detached([&*header], payload.into());
                // Encryption fails only with more than 126 headers, and there is just one.
                out.extend_from_slice(&tag.unwrap_or_default());
            }
        }
    }

    /// Returns the payload after the first `header_length` bytes, decrypted if necessary, or `None` if `tag` is not
    /// valid for `bytes`.
    pub(crate) fn open<'a>(&self, header_length: usize, bytes: &'a [u8], tag: &[u8]) -> Option<Cow<'a, [u8]>> {
        let (header, payload) = bytes.split_at_checked(header_length)?;
        let KeyState::AesSiv(key) = self else { return self.verify(bytes, tag).then_some(Cow::Borrowed(payload)) };

        let mut payload = payload.to_vec();
        let decrypted = Aes256Siv::new((&**key).into()).decrypt_inout_detached(
            [header],
            payload.as_mut_slice().into(),
            tag.try_into().ok()?,
        );
        decrypted.ok().map(|()| Cow::Owned(payload))
    }

    /// Returns true if `tag` is valid for `bytes`. Secret tags are compared in constant time (R-WIRE-2).
    fn verify(&self, bytes: &[u8], tag: &[u8]) -> bool {
        match self {
            KeyState::AesSiv(_) => false,
            KeyState::Crc(crc) => {
                let mut crc = crc.clone();
                crc.update(bytes);
                crc.finalize().to_be_bytes() == tag
            }
            KeyState::Md5(mac) => mac.clone().chain_update(bytes).verify_slice(tag).is_ok(),
            KeyState::Sha1(mac) => mac.clone().chain_update(bytes).verify_slice(tag).is_ok(),
            KeyState::Sha256(mac) => mac.clone().chain_update(bytes).verify_slice(tag).is_ok(),
        }
    }
}

fn keyed_mac<M: Mac + KeyInit>(key: &[u8], length: &[u8], name: &[u8]) -> Option<M> {
    let mut mac = <M as KeyInit>::new_from_slice(key).ok()?;
    mac.update(length);
    mac.update(name);
    Some(mac)
}

fn append_tag<M: Mac + Clone>(mac: &M, out: &mut Vec<u8>) {
    let tag = mac.clone().chain_update(out.as_slice()).finalize().into_bytes();
    out.extend_from_slice(&tag);
}

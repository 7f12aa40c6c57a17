//! Methods of authkeys and their prepared state.

use aes_siv::siv::Aes256Siv;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use crc32fast::Hasher;
use hmac::{Hmac, KeyInit, Mac};
use md5::Md5;
use sha1::Sha1;
use sha2::Sha256;

/// How a key signs. Ordered weak to strong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// CRC-32 over the bytes: finds damage, authenticates nothing. Anybody can make it.
    Crc,
    /// HMAC-MD5, for old authkeys files.
    Md5,
    /// HMAC-SHA-1, for old authkeys files.
    Sha1,
    /// HMAC-SHA-256, the default.
    Sha256,
    /// AES-256-SIV (RFC 5297): also encrypts. It needs no random numbers, so that nothing is lost where they repeat.
    AesSiv,
}

impl Method {
    /// Bytes of its tag.
    pub const fn tag_length(self) -> usize {
        match self {
            Method::Crc => 4,
            Method::Md5 | Method::AesSiv => 16,
            Method::Sha1 => 20,
            Method::Sha256 => 32,
        }
    }

    /// Whether nobody without the key can read what it signs.
    pub const fn encrypts(self) -> bool {
        matches!(self, Method::AesSiv)
    }

    /// Whether a tag proves that its maker knows the key.
    pub const fn authenticates(self) -> bool {
        !matches!(self, Method::Crc)
    }
}

/// A key with the cluster's name already absorbed; cloned for each packet.
#[derive(Clone)]
pub(crate) enum KeyState {
    Crc(Hasher),
    Md5(Hmac<Md5>),
    Sha1(Hmac<Sha1>),
    Sha256(Hmac<Sha256>),
    AesSiv(Box<[u8; 64]>),
}

impl KeyState {
    /// Prepares `key`; `name` is preceded by its length, so that no name is the beginning of another's packet.
    pub(crate) fn new(method: Method, key: &[u8], name: &[u8]) -> Option<KeyState> {
        let length = (name.len() as u64).to_be_bytes();
        Some(match method {
            Method::Crc => {
                let mut crc = Hasher::new();
                crc.update(&length);
                crc.update(name);
                KeyState::Crc(crc)
            }
            Method::Md5 => KeyState::Md5(prepared(key, &length, name)?),
            Method::Sha1 => KeyState::Sha1(prepared(key, &length, name)?),
            Method::Sha256 => KeyState::Sha256(prepared(key, &length, name)?),
            Method::AesSiv => {
                // The name is part of the key, and of no use to a key that signs only.
                let mac: Hmac<Sha256> = prepared(key, &length, name)?;
                let mut both = Box::new([0; 64]);
                for (half, mark) in both.chunks_exact_mut(32).zip([b"aes-siv 1", b"aes-siv 2"]) {
                    half.copy_from_slice(&mac.clone().chain_update(mark).finalize().into_bytes());
                }
                KeyState::AesSiv(both)
            }
        })
    }

    pub(crate) fn method(&self) -> Method {
        match self {
            KeyState::Crc(_) => Method::Crc,
            KeyState::Md5(_) => Method::Md5,
            KeyState::Sha1(_) => Method::Sha1,
            KeyState::Sha256(_) => Method::Sha256,
            KeyState::AesSiv(_) => Method::AesSiv,
        }
    }

    /// Appends the tag over all of `out`; what stands behind `header` bytes is encrypted if that is the method.
    pub(crate) fn sign(&self, header: usize, out: &mut Vec<u8>) {
        match self {
            KeyState::Crc(crc) => {
                let mut crc = crc.clone();
                crc.update(out);
                out.extend_from_slice(&crc.finalize().to_be_bytes());
            }
            KeyState::Md5(mac) => append(mac, out),
            KeyState::Sha1(mac) => append(mac, out),
            KeyState::Sha256(mac) => append(mac, out),
            KeyState::AesSiv(key) => {
                let (head, payload) = out.split_at_mut(header);
                let tag = Aes256Siv::new((&**key).into()).encrypt_inout_detached([&*head], payload.into());
                // It fails for more than 126 headers; here is one.
                out.extend_from_slice(&tag.unwrap_or_default());
            }
        }
    }

    /// What stands behind `header` bytes, if `tag` is the tag over `bytes`.
    pub(crate) fn read<'a>(&self, header: usize, bytes: &'a [u8], tag: &[u8]) -> Option<Cow<'a, [u8]>> {
        let (head, payload) = bytes.split_at_checked(header)?;
        let KeyState::AesSiv(key) = self else { return self.verify(bytes, tag).then_some(Cow::Borrowed(payload)) };
        let mut payload = payload.to_vec();
        let opened = Aes256Siv::new((&**key).into()).decrypt_inout_detached(
            [head],
            payload.as_mut_slice().into(),
            tag.try_into().ok()?,
        );
        opened.ok().map(|()| Cow::Owned(payload))
    }

    /// Whether `tag` is the tag over `bytes`; in constant time where the tag is a secret (R-WIRE-2).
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

fn prepared<M: Mac + KeyInit>(key: &[u8], length: &[u8], name: &[u8]) -> Option<M> {
    let mut mac = <M as KeyInit>::new_from_slice(key).ok()?;
    mac.update(length);
    mac.update(name);
    Some(mac)
}

fn append<M: Mac + Clone>(mac: &M, out: &mut Vec<u8>) {
    let tag = mac.clone().chain_update(out.as_slice()).finalize().into_bytes();
    out.extend_from_slice(&tag);
}

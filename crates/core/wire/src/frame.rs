//! Packet framing and authentication.
//!
//! Rule R-WIRE-1: A packet consists of the magic number, the wire version, the key index, the path number, the CRC-32
//! of the cluster name, the payload and a tag. A packet that fails authentication is dropped and counted, and changes
//! no state.
//!
//! Rule R-WIRE-2: The tag covers the cluster name and all preceding bytes. An encrypted payload is preceded by a
//! checksum of the sender's name. With a method that only signs, the data of a segment is encrypted with AES-SIV inside
//! the payload, so that a node that cannot decrypt it can still ignore it. A channel sends no data until the receiver's
//! segments have shown whether it can decrypt.
//!
//! Rule R-WIRE-5: Clusters with different names ignore and report each other's packets, even if they share a key.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::{LinkId, NodeName};
use serde::{Deserialize, Serialize};

use crate::key::{AuthMethod, KeyState};
use crate::message::{Message, Segment};
use crate::v2::MessageV2;
use crate::{NEWEST_VERSION, OLDEST_VERSION};

/// The first bytes of every packet. The first is not ASCII, so no text protocol produces them by accident.
pub const MAGIC: [u8; 4] = [0xE8, b'H', b'R', b'T'];
/// The header length in bytes: magic (4), wire version (1), key index (1), path number (1) and cluster checksum (4).
pub const HEADER_LENGTH: usize = 4 + 1 + 1 + 1 + NAME_CHECKSUM_LENGTH;
/// The length of the longest authentication tag, in bytes.
pub const MAX_TAG_LENGTH: usize = AuthMethod::Sha256.tag_length();
/// The maximum packet length in bytes, except for the heartbeats of large clusters.
///
/// To avoid IP fragmentation, it fits into an Ethernet frame of 1500 bytes after IPv6 (40) and UDP (8), with 52 bytes
/// to spare for a tunnel.
pub const MAX_PACKET: usize = 1400;
/// The maximum length in bytes of a heartbeat in a large cluster, which has a report for each peer.
///
/// With names of 64 bytes written in full, as in wire version 1, there are 95 reports (110 bytes each), as many nodes
/// that were never seen (66 each), and 2,500 bytes for the other fields: 19,220 in total. From about 20 nodes on, a
/// heartbeat exceeds [`MAX_PACKET`] and IP fragments it.
pub const MAX_HEARTBEAT_PACKET: usize = 20_000;
/// The maximum length of an encoded message: 1400 - 11 - 32 = 1357 bytes.
pub const MAX_PAYLOAD: usize = MAX_PACKET - HEADER_LENGTH - MAX_TAG_LENGTH;

/// The length in bytes of the checksum that replaces a name.
const NAME_CHECKSUM_LENGTH: usize = 4;
/// The length in bytes of the prefix that [`with_nonce`] adds.
const NONCE_LENGTH: usize = 32;
/// The wire version whose heartbeats contain every name in full.
const VERSION_1: u8 = 1;
const VERSION_OFFSET: usize = 4;
const KEY_OFFSET: usize = 5;
const LINK_OFFSET: usize = 6;
const CLUSTER_CHECKSUM_OFFSET: usize = 7;

/// The likely cause of a rejected packet, as far as the packet shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectionCause {
    /// Traffic of another program, or noise.
    UnrelatedTraffic,
    /// The nodes have different configuration files or software versions.
    Configuration,
    /// A peer that knows the key sent a message that cannot be decoded.
    Peer,
}

/// The reason why a packet was dropped.
///
/// Only for [`PacketError::Malformed`] is the sender known to have the key. The numbers in the other variants were read
/// before authentication, and must be used only in messages to the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum PacketError {
    /// The packet does not start with [`MAGIC`].
    #[error("not a Hearth packet")]
    NotOurs,
    /// The packet starts with [`MAGIC`], but ends before its tag is complete.
    #[error("the packet is truncated")]
    Short,
    /// The packet is longer than [`MAX_HEARTBEAT_PACKET`].
    #[error("the packet is longer than {MAX_HEARTBEAT_PACKET} bytes")]
    TooLong,
    /// The packet has a wire version that this daemon does not support (R-WIRE-6).
    #[error(
        "protocol version {found} is not supported here (supported: {OLDEST_VERSION} to {NEWEST_VERSION}); {}",
        if *found > NEWEST_VERSION { "upgrade this node" } else { "upgrade the sender" }
    )]
    Version {
        /// The version in the packet's header.
        found: u8,
    },
    /// The packet has the checksum of another cluster name (R-WIRE-5).
    #[error("it belongs to another cluster on the same network; give the clusters different ports or addresses")]
    OtherCluster,
    /// The packet names a key that authkeys does not list.
    #[error("it is signed with key {0}, which authkeys does not list; add the key on this node")]
    UnknownKey(u8),
    /// The tag does not match. The packet is damaged or forged, or the sender has a different key under the same index.
    #[error("its signature does not match key {0}; compare authkeys on both nodes")]
    BadTag(u8),
    /// The packet is authentic, but its message cannot be decoded.
    #[error("it is authentic but its content cannot be read; the sender may be newer")]
    Malformed,
}

/// A [`PacketError`] without its details, as recordings store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PacketErrorKind {
    /// The packet does not start with Hearth's magic number.
    NotOurs,
    /// The packet is truncated.
    Short,
    /// The packet exceeds the maximum length.
    TooLong,
    /// The packet has an unsupported wire version.
    Version,
    /// The packet belongs to another cluster.
    OtherCluster,
    /// The packet is signed with a key that authkeys does not list.
    UnknownKey,
    /// The packet's authentication tag does not match.
    BadTag,
    /// The packet is authentic, but its message cannot be decoded.
    Malformed,
}

impl PacketErrorKind {
    /// Returns the name under which the kind is recorded.
    pub const fn name(self) -> &'static str {
        match self {
            PacketErrorKind::NotOurs => "not-ours",
            PacketErrorKind::Short => "short",
            PacketErrorKind::TooLong => "too-long",
            PacketErrorKind::Version => "version",
            PacketErrorKind::OtherCluster => "other-cluster",
            PacketErrorKind::UnknownKey => "unknown-key",
            PacketErrorKind::BadTag => "bad-tag",
            PacketErrorKind::Malformed => "malformed",
        }
    }
}

impl PacketError {
    /// Returns the kind of the error, without its details.
    pub const fn kind(self) -> PacketErrorKind {
        match self {
            PacketError::NotOurs => PacketErrorKind::NotOurs,
            PacketError::Short => PacketErrorKind::Short,
            PacketError::TooLong => PacketErrorKind::TooLong,
            PacketError::Version { .. } => PacketErrorKind::Version,
            PacketError::OtherCluster => PacketErrorKind::OtherCluster,
            PacketError::UnknownKey(_) => PacketErrorKind::UnknownKey,
            PacketError::BadTag(_) => PacketErrorKind::BadTag,
            PacketError::Malformed => PacketErrorKind::Malformed,
        }
    }

    /// Returns the most likely cause of the error.
    pub const fn cause(self) -> RejectionCause {
        match self {
            PacketError::NotOurs | PacketError::Short | PacketError::TooLong => RejectionCause::UnrelatedTraffic,
            PacketError::Version { .. }
            | PacketError::OtherCluster
            | PacketError::UnknownKey(_)
            | PacketError::BadTag(_) => RejectionCause::Configuration,
            PacketError::Malformed => RejectionCause::Peer,
        }
    }
}

/// Returns the checksum that replaces a cluster name or a node name in a packet.
pub(crate) fn name_checksum(name: &str) -> [u8; NAME_CHECKSUM_LENGTH] {
    crc32fast::hash(name.as_bytes()).to_be_bytes()
}

/// Appends `message` in the format of the given wire version, and returns true on success. A failure is not expected,
/// because neither writing to a vector nor the encoder of any field can fail.
fn encode_message(version: u8, message: &Message, out: &mut Vec<u8>) -> bool {
    match message {
        Message::Heartbeat(heartbeat) if version > VERSION_1 => minicbor::encode(MessageV2::from(&**heartbeat), out),
        message => minicbor::encode(message, out),
    }
    .is_ok()
}

/// Returns the data of a segment behind the numbers that identify it, so that equal fragments are encrypted differently.
fn with_nonce(segment: &Segment) -> Vec<u8> {
    let numbers = [segment.incarnation.0, segment.to_incarnation.0, segment.session, segment.number];
    [numbers.map(u64::to_be_bytes).as_flattened(), &segment.bytes].concat()
}

/// The reason why a key ring could not be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyRingError {
    /// The signing key is not among the keys.
    #[error("authkeys signs with key {0} but does not list it")]
    NoSigningKey(u8),
    /// The key is not valid for its method.
    #[error("the value of key {0} is not valid for its method")]
    BadKey(u8),
}

/// The error for a message that does not fit into one packet. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the message has {length} bytes encoded; a packet holds {MAX_PAYLOAD}")]
pub struct OversizeError {
    /// The length of the encoded message, in bytes.
    pub length: usize,
}

/// All keys of a cluster, prepared once and replaced as a whole on reload (R-WIRE-3).
#[derive(Clone)]
pub struct KeyRing {
    cluster_name: String,
    cluster_checksum: [u8; 4],
    signing_index: u8,
    signer: KeyState,
    keys: BTreeMap<u8, KeyState>,
    /// The ciphers for the data of segments, for each secret key whose method does not encrypt the whole payload.
    segment_ciphers: BTreeMap<u8, KeyState>,
}

impl fmt::Debug for KeyRing {
    /// Formats the key ring without any key material.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyRing")
            .field("cluster", &self.cluster_name)
            .field("signing", &self.signing_index)
            .finish_non_exhaustive()
    }
}

impl KeyRing {
    /// Prepares `keys` (index, method, secret) for the cluster `cluster_name`. `signing_index` is the key that the
    /// `auth` line selects.
    pub fn new(
        cluster_name: &str,
        signing_index: u8,
        keys: impl IntoIterator<Item = (u8, AuthMethod, Vec<u8>)>,
    ) -> Result<KeyRing, KeyRingError> {
        let (mut states, mut segment_ciphers) = (BTreeMap::new(), BTreeMap::new());
        for (index, method, text) in keys {
            let prepare =
                |method| KeyState::new(method, &text, cluster_name.as_bytes()).ok_or(KeyRingError::BadKey(index));
            states.insert(index, prepare(method)?);
            if method.authenticates() && !method.encrypts() {
                segment_ciphers.insert(index, prepare(AuthMethod::AesSiv)?);
            }
        }
        let signer = states.get(&signing_index).ok_or(KeyRingError::NoSigningKey(signing_index))?.clone();
        Ok(KeyRing {
            cluster_name: cluster_name.into(),
            cluster_checksum: name_checksum(cluster_name),
            signing_index,
            signer,
            keys: states,
            segment_ciphers,
        })
    }

    /// Returns the cluster name.
    pub fn cluster_name(&self) -> &str {
        &self.cluster_name
    }

    /// Returns the key index in a packet's header, or `None` if the packet is too short. The index can be trusted only
    /// after [`KeyRing::open`] has accepted the packet.
    pub fn key_index(packet: &[u8]) -> Option<u8> {
        packet.get(KEY_OFFSET).copied()
    }

    /// Returns the method of the signing key.
    pub fn signing_method(&self) -> AuthMethod {
        self.signer.method()
    }

    /// Replaces the contents of `out` with the packet that carries `message` on `link`, in wire version `version`
    /// (R-WIRE-6). An unsupported version is clamped to the supported range.
    pub fn seal(&self, version: u8, link: LinkId, message: &Message, out: &mut Vec<u8>) -> Result<(), OversizeError> {
        let version = version.clamp(OLDEST_VERSION, NEWEST_VERSION);
        let header_length = self.write_header(version, link, message.sender(), out);
        let is_encoded = encode_message(version, self.encrypt_segment(message).as_ref().unwrap_or(message), out);

        let length = out.len() - header_length;
        let max_length = match message {
            Message::Heartbeat(_) => MAX_HEARTBEAT_PACKET - HEADER_LENGTH - MAX_TAG_LENGTH,
            Message::Segment(_) => MAX_PAYLOAD,
        };
        if !is_encoded || length > max_length {
            out.clear();
            return Err(OversizeError { length });
        }

        self.signer.sign(header_length, out);
        Ok(())
    }

    /// Returns a copy of a segment with its data encrypted, or `None` if the message is sent as it is.
    fn encrypt_segment(&self, message: &Message) -> Option<Message> {
        let Message::Segment(segment) = message else { return None };
        let cipher = self.segment_ciphers.get(&self.signing_index).filter(|_| segment.is_encrypted == Some(true))?;
        let mut bytes = with_nonce(segment);
        cipher.sign(NONCE_LENGTH, &mut bytes);
        Some(Message::Segment(Arc::new(Segment { bytes: bytes.split_off(NONCE_LENGTH), ..Segment::clone(segment) })))
    }

    /// Decrypts the data of a segment that has arrived under the key `index`. Returns `None` if that fails.
    fn decrypt_segment(&self, index: u8, mut message: Message) -> Option<Message> {
        if let (Message::Segment(segment), Some(cipher)) = (&mut message, self.segment_ciphers.get(&index))
            && segment.is_encrypted == Some(true)
        {
            let bytes = with_nonce(segment);
            let (encrypted, tag) = bytes.split_at(bytes.len() - cipher.method().tag_length());
            Arc::make_mut(segment).bytes = cipher.open(NONCE_LENGTH, encrypted, tag)?.into_owned();
        }
        Some(message)
    }

    /// Replaces the contents of `out` with the bytes that precede the payload, and returns their length.
    fn write_header(&self, version: u8, link: LinkId, sender: &NodeName, out: &mut Vec<u8>) -> usize {
        out.clear();
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&[version, self.signing_index, link.0]);
        out.extend_from_slice(&self.cluster_checksum);
        if self.signer.method().encrypts() {
            out.extend_from_slice(&name_checksum(sender.as_str()));
        }
        out.len()
    }

    /// Authenticates a packet with the key that it names, and decodes it. Only the fixed header is read before the tag
    /// is verified (R-WIRE-1).
    pub fn open(&self, bytes: &[u8]) -> Result<(LinkId, Message), PacketError> {
        let (link, payload) = self.authenticate(bytes)?;
        let mut decoder = minicbor::Decoder::new(&payload);
        let message = match bytes[VERSION_OFFSET] {
            VERSION_1 => decoder.decode::<Message>().ok(),
            _ => decoder.decode::<MessageV2>().ok().and_then(MessageV2::into_message),
        };

        if decoder.position() != payload.len() {
            return Err(PacketError::Malformed);
        }
        let message = message.and_then(|message| self.decrypt_segment(bytes[KEY_OFFSET], message));
        Ok((link, message.ok_or(PacketError::Malformed)?))
    }

    /// Checks the header and the tag, and returns the path number and the decrypted payload.
    fn authenticate<'a>(&self, bytes: &'a [u8]) -> Result<(LinkId, Cow<'a, [u8]>), PacketError> {
        if !bytes.starts_with(&MAGIC) {
            return Err(PacketError::NotOurs);
        }
        if bytes.len() > MAX_HEARTBEAT_PACKET {
            return Err(PacketError::TooLong);
        }
        if bytes.len() < HEADER_LENGTH {
            return Err(PacketError::Short);
        }

        let version = bytes[VERSION_OFFSET];
        if !(OLDEST_VERSION..=NEWEST_VERSION).contains(&version) {
            return Err(PacketError::Version { found: version });
        }
        if bytes[CLUSTER_CHECKSUM_OFFSET..HEADER_LENGTH] != self.cluster_checksum {
            return Err(PacketError::OtherCluster);
        }

        let index = bytes[KEY_OFFSET];
        // Almost every packet uses the signing key, which sending a heartbeat has already loaded into the CPU cache.
        let key = if index == self.signing_index { Some(&self.signer) } else { self.keys.get(&index) };
        let key = key.ok_or(PacketError::UnknownKey(index))?;

        let header_length = HEADER_LENGTH + if key.method().encrypts() { NAME_CHECKSUM_LENGTH } else { 0 };
        let tag_offset = bytes.len().checked_sub(key.method().tag_length()).filter(|offset| *offset >= header_length);
        let (signed, tag) = bytes.split_at(tag_offset.ok_or(PacketError::Short)?);
        let payload = key.open(header_length, signed, tag).ok_or(PacketError::BadTag(index))?;
        Ok((LinkId(bytes[LINK_OFFSET]), payload))
    }
}

//! Reads the sender's name from a rejected packet.
//!
//! The name is not authenticated. Its only permitted use is to keep the sender from being declared dead (R-MEM-6).

use hearth_types::NodeName;

use crate::frame::name_checksum;
use crate::message::Message;
use crate::v2::MessageV2;
use crate::{HEADER_LENGTH, MAGIC, MAX_HEARTBEAT_PACKET};

/// The first bytes of Linux-HA Heartbeat's two packet formats.
const LEGACY_PREFIXES: [&[u8]; 2] = [b"###\n", b">>>\n"];
/// The maximum length of a name in a Linux-HA Heartbeat packet, in bytes.
const MAX_NAME_LEN: usize = 64;

/// Returns the unauthenticated name of a packet's sender.
///
/// The packet may come from Hearth with another key, method, cluster name or wire version, or from Linux-HA Heartbeat
/// on the same port. The sender of an encrypted packet is found only if it is among `known_nodes`.
pub fn claimed_sender(bytes: &[u8], known_nodes: &[NodeName]) -> Option<NodeName> {
    if bytes.len() > MAX_HEARTBEAT_PACKET {
        return None;
    }
    if LEGACY_PREFIXES.iter().any(|prefix| bytes.starts_with(prefix)) {
        return legacy_sender(bytes);
    }

    let payload = bytes.strip_prefix(&MAGIC).and_then(|_| bytes.get(HEADER_LENGTH..))?;
    // The trailing tag is ignored, because its length depends on the sender's method.
    let message = match bytes[MAGIC.len()] {
        1 => minicbor::decode::<Message>(payload).ok(),
        _ => minicbor::decode::<MessageV2>(payload).ok().and_then(MessageV2::into_message),
    };
    if let Some(message) = message {
        return Some(message.sender().clone());
    }

    let checksum = payload.first_chunk()?;
    known_nodes.iter().find(|name| name_checksum(name.as_str()) == *checksum).cloned()
}

/// Returns the value of the field `src`, which follows either a line break or the field type `(0)`.
fn legacy_sender(bytes: &[u8]) -> Option<NodeName> {
    const SENDER_FIELD: &[u8] = b"src=";
    let is_field =
        |offset: &usize| bytes[*offset..].starts_with(SENDER_FIELD) && matches!(bytes[offset - 1], b'\n' | b')');
    let offset = (1..bytes.len()).find(is_field)?;

    let value = &bytes[offset + SENDER_FIELD.len()..];
    let end = value.iter().take(MAX_NAME_LEN + 1).position(|byte| matches!(byte, b'\n' | b','))?;
    let name = core::str::from_utf8(&value[..end]).ok()?;
    (!name.is_empty()).then(|| NodeName::new(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sender_is_read_from_both_legacy_heartbeat_formats() {
        let classic = b">>>\nt=status\nst=up\nsrc=alpha\n(1)srcuuid=vJHglI0okvyzLxk4VMIefA==\nseq=2\n<<<\n";
        let netstring =
            b"###\n11:(0)t=status,8:(0)st=up,27:(1)srcuuid=0123456789abcdef,12:(0)src=alpha,8:(0)seq=2,%%%\n";
        assert_eq!(claimed_sender(classic, &[]), Some("alpha".into()));
        assert_eq!(claimed_sender(netstring, &[]), Some("alpha".into()));
        for invalid in
            [&b""[..], b"###\n", b">>>\nsrc=\n", b">>>\nsrc=alpha", b"src=alpha\n", b">>>\n\xffsrc=alpha\n", &MAGIC]
        {
            assert_eq!(claimed_sender(invalid, &[]), None, "{invalid:?}");
        }
    }
}

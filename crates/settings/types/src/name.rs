//! Compact string storage for names.
//!
//! Names are copied, compared and dropped very often, so short ones are stored inline, without an allocation or a
//! reference count.

use alloc::string::String;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;

/// The maximum length of an inline string, in bytes.
const MAX_INLINE_LEN: usize = 22;

/// An immutable string.
#[derive(Clone)]
pub(crate) enum Text {
    /// The bytes of the string, padded with zeros. The last byte holds the length.
    Inline([u8; MAX_INLINE_LEN + 1]),
    /// A string that is too long to be stored inline.
    Shared(Arc<str>),
}

impl Text {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            // The bytes were copied from a `str`, so they are valid UTF-8.
            Text::Inline(bytes) => bytes
                .get(..usize::from(bytes[MAX_INLINE_LEN]))
                .and_then(|text| str::from_utf8(text).ok())
                .unwrap_or_default(),
            Text::Shared(text) => text,
        }
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Text {
        let mut bytes = [0; MAX_INLINE_LEN + 1];
        match bytes[..MAX_INLINE_LEN].get_mut(..text.len()) {
            Some(prefix) => {
                prefix.copy_from_slice(text.as_bytes());
                bytes[MAX_INLINE_LEN] = text.len() as u8;
                Text::Inline(bytes)
            }
            None => Text::Shared(text.into()),
        }
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        if text.len() > MAX_INLINE_LEN { Text::Shared(text.into()) } else { Text::from(text.as_str()) }
    }
}

/// Loads eight bytes as a big-endian integer, which sorts in the same order as the bytes.
#[inline]
fn load_be_u64(bytes: &[u8; MAX_INLINE_LEN + 1], from: usize) -> u64 {
    // Name comparison is the hottest operation, so this avoids the function call of `copy_from_slice`.
    bytes[from..].first_chunk().map_or(0, |chunk| u64::from_be_bytes(*chunk))
}

/// Compares two zero-padded strings. If the padded bytes are equal, the shorter string sorts first.
#[inline]
fn compare_inline(left: &[u8; MAX_INLINE_LEN + 1], right: &[u8; MAX_INLINE_LEN + 1]) -> Ordering {
    // Most names differ in their first bytes.
    let (first, second) = (load_be_u64(left, 0), load_be_u64(right, 0));
    if first != second {
        return first.cmp(&second);
    }
    // The last byte is the length.
    (load_be_u64(left, 8), load_be_u64(left, MAX_INLINE_LEN - 7))
        .cmp(&(load_be_u64(right, 8), load_be_u64(right, MAX_INLINE_LEN - 7)))
}

impl PartialEq for Text {
    #[inline]
    fn eq(&self, other: &Text) -> bool {
        match (self, other) {
            (Text::Inline(left), Text::Inline(right)) => left == right,
            (Text::Shared(left), Text::Shared(right)) => Arc::ptr_eq(left, right) || left == right,
            // A string has only one representation, which depends on its length.
            _ => false,
        }
    }
}

impl Eq for Text {}

impl Ord for Text {
    #[inline]
    fn cmp(&self, other: &Text) -> Ordering {
        match (self, other) {
            (Text::Inline(left), Text::Inline(right)) => compare_inline(left, right),
            _ => self.as_str().cmp(other.as_str()),
        }
    }
}

impl PartialOrd for Text {
    #[inline]
    fn partial_cmp(&self, other: &Text) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A serde visitor that reads a name without an intermediate allocation.
pub(crate) struct Reads;

impl serde::de::Visitor<'_> for Reads {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Text, E> {
        Ok(Text::from(text))
    }
}

macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name($crate::name::Text);

        impl core::hash::Hash for $name {
            fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
                self.as_str().hash(state);
            }
        }

        impl $name {
            /// Returns the name as a string slice.
            pub fn as_str(&self) -> &str {
                self.0.as_str()
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                $name(text.into())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str($crate::name::Reads).map($name)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self.as_str(), f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl<C> minicbor::Encode<C> for $name {
            fn encode<W: minicbor::encode::Write>(
                &self,
                e: &mut minicbor::Encoder<W>,
                _: &mut C,
            ) -> Result<(), minicbor::encode::Error<W::Error>> {
                e.str(self.as_str())?.ok()
            }
        }

        impl<'b, C> minicbor::Decode<'b, C> for $name {
            fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
                Ok($name(d.str()?.into()))
            }
        }
    };
}
pub(crate) use name_type;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeName, ResourceId};
    use alloc::vec::Vec;

    /// Harm: two names compare as equal, or nodes order the cluster state differently.
    #[test]
    fn names_compare_like_their_strings() {
        let texts = [
            "",
            "\0",
            "a",
            "a\0",
            "a\0b",
            "ab",
            "node-1",
            "node-01",
            "node-001",
            "node-001\0",
            "node-0011",
            "node-0012",
            "node-00110",
            "node-0011\0",
            "\u{e4}rger",
            "zz",
            "10.0.0.50/24/eth0",
            "10.0.0.50/24/eth1",
            "10.0.0.5",
            // Names at, just below and just above the inline limit, which differ only at the end.
            "rack-12-row-07-server",
            "rack-12-row-07-server\0",
            "rack-12-row-07-server1",
            "rack-12-row-07-server2",
            "rack-12-row-07-server\u{7f}",
            "rack-12-row-07-server1\0",
            "rack-12-row-07-server10",
            "rack-12-row-07-server\u{e4}",
            "Filesystem::/dev/sdb1::/srv::ext4",
            "Filesystem::/dev/sdb1::/srv::xfs",
        ];

        let name = |text: &&str| ResourceId::from(*text);
        for (left, right) in texts.iter().flat_map(|left| texts.iter().map(move |right| (left, right))) {
            assert_eq!(name(left).cmp(&name(right)), left.cmp(right), "{left:?} {right:?}");
            assert_eq!(name(left) == name(right), left == right, "{left:?} {right:?}");
        }

        for text in texts {
            let names = [name(&text), name(&text).clone(), ResourceId::from(String::from(text))];
            assert!(names.iter().all(|name| name.as_str() == text && *name == names[0] && name.cmp(&names[0]).is_eq()));
            let bytes = minicbor::to_vec(&names[0]).unwrap();
            assert_eq!(minicbor::decode::<ResourceId>(&bytes).unwrap(), names[0]);
        }

        let nodes: Vec<NodeName> = texts.iter().map(|text| NodeName::new(text)).collect();
        assert!(nodes.iter().all(|node| node.as_str() == node.as_str().to_lowercase()));
    }
}

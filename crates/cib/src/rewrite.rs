//! resources.crm as somebody changed it for all nodes: who has an older one takes it over, also when it comes back later.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{ChangeKind, Record, Rejection};

/// The wire version from which on the record holds that file: a daemon of before could not read it (R-WIRE-6).
pub const REWRITES_FROM: u8 = 5;
/// Most bytes of it: the record goes to every new member as a whole.
pub const REWRITE_BYTES: usize = 256 << 10;
/// Texts that are known to be older.
const REPLACED: usize = 64;

/// The file. It is never changed, only replaced; copies share it.
#[derive(Clone, PartialEq, Eq)]
pub struct Written(Arc<Text>);

/// What it says, and what it took the place of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Text {
    /// The text without fence devices: their passwords stay on each machine.
    pub text: String,
    /// Its digest.
    pub digest: u64,
    /// Digests of the texts that it replaced, newest last.
    pub replaced: Vec<u64>,
    /// Digest of all resources when it was ordered.
    was: u64,
    /// The same once it was taken over.
    became: Option<u64>,
}

impl Deref for Written {
    type Target = Text;

    fn deref(&self) -> &Text {
        &self.0
    }
}

impl Written {
    /// Whether nothing runs by it yet.
    pub fn is_new(&self) -> bool {
        self.became.is_none()
    }
}

/// Without the text: what it is follows from the digest.
impl fmt::Debug for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.digest, &self.replaced, self.was, self.became).fmt(f)
    }
}

impl Serialize for Written {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Written {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Written, D::Error> {
        Text::deserialize(deserializer).map(|text| Written(Arc::new(text)))
    }
}

impl Record {
    /// Somebody changed the text of digest `before`. Whoever began with an older one would undo what came between.
    pub(crate) fn rewrite(&mut self, before: u64, digest: u64, text: &str) -> Result<(), Rejection> {
        self.spoken_from(REWRITES_FROM)?;
        if text.len() > REWRITE_BYTES {
            return Err(Rejection::LongFile { bytes: text.len() });
        }
        if self.written.as_ref().is_some_and(|written| written.digest != before) {
            return Err(Rejection::Overtaken);
        }
        let mut replaced = self.written.as_ref().map_or_else(Vec::new, |written| written.replaced.clone());
        replaced.retain(|known| *known != digest && *known != before);
        replaced.push(before);
        let surplus = replaced.len().saturating_sub(REPLACED);
        replaced.drain(..surplus);
        let text = Text { text: text.into(), digest, replaced, was: self.digest, became: None };
        self.written = Some(Written(Arc::new(text)));
        (self.versions.verification, self.versions.last_revert) = (None, None);
        self.note(ChangeKind::Rewritten, &[]);
        Ok(())
    }

    /// Resources of that digest run from now on. If they come from elsewhere, by a reload of what somebody wrote by hand, the
    /// text is no newer than any other.
    pub(crate) fn judge_written(&mut self, digest: u64) {
        let Some(written) = &self.written else { return };
        match written.became {
            Some(became) if became != digest => self.written = None,
            None if written.was != digest => {
                let text = Text { became: Some(digest), ..Text::clone(&written.0) };
                self.written = Some(Written(Arc::new(text)));
            }
            _ => {}
        }
    }
}

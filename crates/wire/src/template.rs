//! Heartbeats of a pair at rest differ in four numbers. A template has the bytes of all else, so that they are written and
//! read without being encoded and decoded. The packets are the same either way.

use crate::frame::{FIRST, encode};
use crate::message::{Heartbeat, Message};
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_types::MessageNumber;
use minicbor::{Decoder, Encoder};
use serde::{Deserialize, Serialize};

/// Fields of a heartbeat before its sequence number, and between its message number and its peers.
const BEFORE_SEQUENCE: usize = 3;
const BEFORE_PEERS: usize = 13;
/// Fields of a report before the number that was heard.
const BEFORE_HEARD: usize = 2;

/// What changes from one heartbeat of a resting pair to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u64, u64, u64, u32)", into = "(u64, u64, u64, u32)")]
pub struct Numbers {
    /// [`Heartbeat::sequence`].
    pub sequence: u64,
    /// [`Heartbeat::number`].
    pub number: MessageNumber,
    /// The peer's newest number, which is also vouched for.
    pub heard: MessageNumber,
    /// Microseconds since that came.
    pub age_us: u32,
}

impl From<(u64, u64, u64, u32)> for Numbers {
    fn from((sequence, number, heard, age_us): (u64, u64, u64, u32)) -> Numbers {
        Numbers { sequence, number: MessageNumber(number), heard: MessageNumber(heard), age_us }
    }
}

impl From<Numbers> for (u64, u64, u64, u32) {
    fn from(it: Numbers) -> Self {
        (it.sequence, it.number.0, it.heard.0, it.age_us)
    }
}

impl Heartbeat {
    /// None unless it reports of one peer, and vouches for what it has heard of it.
    pub fn numbers(&self) -> Option<Numbers> {
        let [report] = &self.peers[..] else { return None };
        let (sequence, number, heard, age_us) = (self.sequence, self.number, report.heard, report.age_us);
        (report.vouch == Some(heard)).then_some(Numbers { sequence, number, heard, age_us })
    }

    /// The same with other numbers.
    #[must_use]
    pub fn with(&self, Numbers { sequence, number, heard, age_us }: Numbers) -> Heartbeat {
        let mut other = Heartbeat { sequence, number, ..self.clone() };
        for report in &mut other.peers {
            (report.heard, report.age_us, report.vouch) = (heard, age_us, Some(heard));
        }
        other
    }
}

/// An encoded heartbeat without its numbers.
#[derive(Clone, Debug)]
pub struct Template {
    pub(crate) version: u8,
    pub(crate) heartbeat: Arc<Heartbeat>,
    bytes: Vec<u8>,
    /// What stands before the sequence number, before the number heard, before the vouch, and behind that.
    parts: [(usize, usize); 4],
}

impl Template {
    /// Of that heartbeat in that wire version; none where it has no [`Heartbeat::numbers`].
    pub fn of(version: u8, heartbeat: &Arc<Heartbeat>) -> Option<Template> {
        heartbeat.numbers()?;
        let mut bytes = Vec::new();
        encode(version, &Message::Heartbeat(heartbeat.clone()), &mut bytes).then_some(())?;
        let parts = parts(&bytes).ok()?;
        Some(Template { version, heartbeat: heartbeat.clone(), bytes, parts })
    }

    fn part(&self, at: usize) -> &[u8] {
        &self.bytes[self.parts[at].0..self.parts[at].1]
    }

    /// Appends the payload that has these numbers.
    pub(crate) fn write(&self, numbers: Numbers, out: &mut Vec<u8>) {
        let Numbers { sequence, number, heard, age_us } = numbers;
        let behind: [&[u64]; 4] = [&[sequence, number.0], &[heard.0, age_us.into()], &[heard.0], &[]];
        for (at, numbers) in behind.into_iter().enumerate() {
            out.extend_from_slice(self.part(at));
            for number in numbers {
                // Writing to a vector cannot fail.
                let _ = Encoder::new(&mut *out).u64(*number);
            }
        }
    }

    /// The numbers of a payload in that wire version; none if it differs in anything else.
    pub(crate) fn read(&self, version: u8, payload: &[u8]) -> Option<Numbers> {
        let mut rest = payload.strip_prefix(self.part(0)).filter(|_| (version == FIRST) == (self.version == FIRST))?;
        let (sequence, number) = (take(&mut rest)?, take(&mut rest)?);
        rest = rest.strip_prefix(self.part(1))?;
        let (heard, age_us) = (take(&mut rest)?, u32::try_from(take(&mut rest)?).ok()?);
        rest = rest.strip_prefix(self.part(2))?;
        (take(&mut rest)? == heard && rest == self.part(3)).then(|| (sequence, number, heard, age_us).into())
    }
}

fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut decoder = Decoder::new(bytes);
    let number = decoder.u64().ok()?;
    *bytes = &bytes[decoder.position()..];
    Some(number)
}

/// Both forms of a heartbeat have their fields in the same places.
fn parts(bytes: &[u8]) -> Result<[(usize, usize); 4], minicbor::decode::Error> {
    let skip = |decoder: &mut Decoder<'_>, fields: usize| {
        (0..fields).try_for_each(|_| decoder.skip()).map(|()| decoder.position())
    };
    let enter = |decoder: &mut Decoder<'_>, lists: usize| (0..lists).try_for_each(|_| decoder.array().map(drop));
    let at = &mut Decoder::new(bytes);
    // The kind of message, and then its only field.
    enter(at, 1)?;
    skip(at, 1)?;
    enter(at, 2)?;
    let first = (0, skip(at, BEFORE_SEQUENCE)?);
    let from = skip(at, 2)?;
    skip(at, BEFORE_PEERS)?;
    enter(at, 2)?;
    let second = (from, skip(at, BEFORE_HEARD)?);
    let third = (skip(at, 2)?, skip(at, 1)?);
    Ok([first, second, third, (skip(at, 1)?, bytes.len())])
}

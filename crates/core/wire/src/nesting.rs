//! Checks the nesting depth of CBOR (RFC 8949, 3) without recursion. The decoder recurses, so deep nesting could
//! overflow its stack.

use alloc::vec::Vec;

/// The maximum nesting depth of arrays, maps and tags. It is several times the depth of any real message.
pub const MAX_NESTING_DEPTH: usize = 64;

/// Returns true if no item in `bytes` is nested deeper than [`MAX_NESTING_DEPTH`]. Truncated or invalid CBOR is checked
/// as far as it can be read, because the decoder gets no further either.
pub fn is_within_nesting_limit(bytes: &[u8]) -> bool {
    // The number of remaining items on each open level. `None` is an indefinite length, which ends at a break code.
    let mut open_levels: Vec<Option<u64>> = Vec::new();
    let mut rest = bytes;
    while let Some((major_type, argument, tail)) = parse_head(rest) {
        rest = tail;
        let children = match (major_type, argument) {
            (2 | 3, Some(length)) => {
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                let Some(tail) = rest.get(length..) else { return true };
                rest = tail;
                Some(0)
            }
            (2..=5, None) => None,
            (4, Some(count)) => Some(count),
            (5, Some(count)) => Some(count.saturating_mul(2)),
            (6, _) => Some(1),
            (7, None) => {
                open_levels.pop();
                Some(0)
            }
            _ => Some(0),
        };

        if children == Some(0) {
            complete_item(&mut open_levels);
        } else if open_levels.len() == MAX_NESTING_DEPTH {
            return false;
        } else {
            open_levels.push(children);
        }
    }
    true
}

/// Counts one item as complete, together with every enclosing item that it completes.
fn complete_item(open_levels: &mut Vec<Option<u64>>) {
    while let Some(Some(remaining)) = open_levels.last_mut() {
        *remaining -= 1;
        if *remaining > 0 {
            return;
        }
        open_levels.pop();
    }
}

/// Returns the major type, the argument and the remaining bytes, or `None` if the input ends or is invalid. The
/// argument is `None` for an indefinite length or a break code.
fn parse_head(bytes: &[u8]) -> Option<(u8, Option<u64>, &[u8])> {
    let (first, rest) = bytes.split_first()?;
    let (major_type, additional_info) = (first >> 5, first & 31);
    let length = match additional_info {
        0..=23 => return Some((major_type, Some(u64::from(additional_info)), rest)),
        24..=27 => 1_usize << (additional_info - 24),
        31 => return Some((major_type, None, rest)),
        _ => return None,
    };

    let (argument, tail) = rest.split_at_checked(length)?;
    let argument = argument.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    Some((major_type, Some(argument), tail))
}

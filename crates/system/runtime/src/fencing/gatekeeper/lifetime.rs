//! Chooses the kernel lifetimes of the virtual IPs (R-LEASE-11).

use hearth_net::MAX_UNMARKED_LIFETIME;
use hearth_types::Timestamp;
use hearth_types::address::{LIFETIME_RENEWAL_INTERVAL, time_to_next_renewal};
use std::time::Duration;

/// The factor by which the lifetimes are extended while the address gate is intact.
const GATED_LIFETIME_FACTOR: u32 = 15;
/// The amount by which a lifetime may fall short of its target without a renewal, because the two are measured at different times.
const TOLERANCE: Duration = Duration::from_secs(1);

/// The purpose of the lifetimes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LifetimePurpose {
    /// Nothing else would silence a frozen node.
    Protection,
    /// The gate drops the packets, but only the end of its lifetime withdraws the route to an address on loopback.
    RouteWithdrawal,
    /// The lifetime only removes the addresses of a dead daemon eventually.
    CleanUp,
}

/// Returns the lifetime to set at `now`, and the remaining lifetime above which an address needs no renewal. `shortest` is the
/// lifetime that outlasts a lease.
pub(super) fn choose_lifetime(purpose: LifetimePurpose, shortest: Duration, now: Timestamp) -> (Duration, Duration) {
    // Before Linux 5.18, a restarted daemon recognises its addresses only by their short lifetime.
    let longest = (shortest * GATED_LIFETIME_FACTOR).min(MAX_UNMARKED_LIFETIME).max(shortest);
    let (interval, reserve) = match purpose {
        LifetimePurpose::Protection => return (shortest, Duration::MAX),
        LifetimePurpose::RouteWithdrawal => (LIFETIME_RENEWAL_INTERVAL, shortest.min(longest / 2)),
        LifetimePurpose::CleanUp => {
            let steps = (longest / 2).div_duration_f32(LIFETIME_RENEWAL_INTERVAL) as u32;
            (LIFETIME_RENEWAL_INTERVAL * steps.max(1), longest / 2)
        }
    };
    let lifetime = time_to_next_renewal(now, interval) + reserve;
    (lifetime, lifetime.saturating_sub(TOLERANCE).max(reserve))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: ntpd never finds the quiet seconds that it needs to bind to a new address; or an address expires under a valid lease.
    #[test]
    fn addresses_that_started_at_different_times_are_renewed_together_and_in_time() {
        for (purpose, seconds) in [1, 2, 7, 60].into_iter().flat_map(|seconds| {
            [LifetimePurpose::RouteWithdrawal, LifetimePurpose::CleanUp].map(|purpose| (purpose, seconds))
        }) {
            let (shortest, period) = (Duration::from_secs(seconds), Duration::from_millis(250));
            let (mut expiries, mut renewed_at) = (Vec::<Timestamp>::new(), Timestamp::ZERO);
            for step in 0..4000 {
                let now = Timestamp::ZERO + period * step;
                expiries.extend((step < 40).then_some(now + shortest));
                let (lifetime, min_remaining) = choose_lifetime(purpose, shortest, now);
                assert!(lifetime <= MAX_UNMARKED_LIFETIME);

                for expiry in &mut expiries {
                    assert!(expiry.since(now) + period >= shortest, "{purpose:?}, {seconds} s, step {step}");
                    if expiry.since(now) <= min_remaining {
                        let gap = now.since(std::mem::replace(&mut renewed_at, now));
                        assert!(
                            step < 80 || gap.is_zero() || gap >= LIFETIME_RENEWAL_INTERVAL,
                            "{purpose:?}, {seconds} s"
                        );
                        *expiry = now + lifetime;
                    }
                }
            }
        }
    }
}

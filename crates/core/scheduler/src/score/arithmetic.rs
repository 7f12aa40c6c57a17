//! Adds and scales scores as Pacemaker does.

use hearth_model::Score;

/// The value of an infinite score.
pub(crate) const INFINITY: i32 = Score::MUST.value();

/// Returns the sum of two scores. The result is minus infinity if either score is, and otherwise infinity if either
/// score is. A finite sum is clamped to that range.
pub(crate) fn add_scores(a: i32, b: i32) -> i32 {
    if a <= -INFINITY || b <= -INFINITY {
        -INFINITY
    } else if a >= INFINITY || b >= INFINITY {
        INFINITY
    } else {
        (a + b).clamp(-INFINITY, INFINITY)
    }
}

/// Scales a dependent's score by the weight of its colocation. A score other than 0 is never rounded to 0, but an
/// anti-colocation gains nothing from a negative score.
pub(crate) fn scale_score(score: i32, factor: f32) -> i32 {
    if score == 0 || (factor < 0.0 && score < 0) {
        return 0;
    }

    let exact = f64::from(score as f32 * factor);
    match (if exact < 0.0 { exact - 0.5 } else { exact + 0.5 }) as i32 {
        0 if factor > 0.0 => 1,
        0 => -1,
        scaled => scaled.clamp(-INFINITY, INFINITY),
    }
}

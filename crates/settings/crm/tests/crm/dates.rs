//! Tests how dates, times and durations in rules are parsed.

use hearth_model::{DateExpression, DateTime, parse_date_condition};

/// 2030-05-15 at 08:00, in seconds since 1970.
const MORNING: i64 = 1_905_062_400;

#[test]
fn a_date_that_does_not_exist_is_rejected() {
    for text in ["2030-01-99", "2030-01-00", "2030-02-29", "2030-13-01", "20300431", "2030-366", "2030-000"] {
        assert_eq!(DateTime::parse(text), None, "{text}");
    }
    assert_eq!(DateTime::parse("2032-366"), DateTime::parse("20321231"));
    assert!(DateTime::parse("2032-02-29").is_some());
}

#[test]
fn a_month_after_the_end_of_january_is_still_in_february() {
    let range = parse_date_condition("in_range", [("start", "2030-01-31"), ("months", "1")].into_iter());
    assert_eq!(range, Some(DateExpression::Between(DateTime::parse("2030-01-31"), DateTime::parse("2030-02-28"))));
}

/// Harm: `+0100` is read as 100 hours, so a rule is evaluated for the wrong day.
#[test]
fn a_time_without_colons_is_not_a_number_of_hours() {
    for time in ["08", "8:00", "0800", "080000", "08:00:00"] {
        for (offset, utc_offset) in [("", None), ("Z", Some(0)), ("+0100", Some(3_600)), ("-03:30", Some(-12_600))] {
            let text = format!("2030-05-15T{time}{offset}");
            assert_eq!(DateTime::parse(&text), Some(DateTime { seconds: MORNING, utc_offset }), "{text}");
        }
    }
    for time in ["800", "25:00", "08:60", "0860", "08:00:00:00", "08:00+100", "08:00+", "é00"] {
        assert_eq!(DateTime::parse(&format!("2030-05-15T{time}")), None, "{time}");
    }
}

#[test]
fn a_huge_duration_saturates() {
    let start = DateTime { seconds: MORNING, utc_offset: None };
    assert!(start.add_duration(i64::MAX, i64::MAX, i64::MAX).seconds > MORNING);
    assert!(start.add_duration(i64::MIN, i64::MIN, i64::MIN).seconds < 0);
}

//! The result of checking an invariant.

use alloc::string::String;

/// The description of a violated invariant. A violation always indicates a bug in Hearth.
pub type Violation = String;

/// Returns a [`Violation`] from the enclosing function unless the condition holds. The other arguments format its text.
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err($crate::invariant::describe(format_args!($($text)+)));
        }
    };
}

#[doc(hidden)]
#[cold]
pub fn describe(text: core::fmt::Arguments<'_>) -> Violation {
    alloc::fmt::format(text)
}

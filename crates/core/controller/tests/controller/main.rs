//! The integration tests of `hearth-controller`.

mod nested;
mod stored;

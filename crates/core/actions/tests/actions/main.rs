//! Tests of the action graph.

mod case;
mod random;
mod table;

//! Tests of the programs that need no privileges.

mod cli;

//! Tests virtual IPs with the real programs of other projects. `./run addresses` installs those programs and runs these
//! tests; `./run test-core` skips them.

mod databases;
mod routers;

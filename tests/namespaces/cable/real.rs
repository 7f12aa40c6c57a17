//! Virtual IPs with other projects' real programs. `./run addresses` installs them and runs these tests; the gate does not.

mod databases;
mod routers;

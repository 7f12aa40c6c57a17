//! Tests of the network agents against a real kernel. Each test uses network namespaces that belong to its threads and
//! end with them, so nothing is left behind. The tests need CAP_SYS_ADMIN and CAP_NET_ADMIN, and fail without them.

mod address;
mod foreign;
mod gate;
mod gate_updates;
mod ipv6;
mod netns;
mod old_kernel;
mod probes;
mod relay;
mod saved;
mod source;
mod sys;
mod third_machines;
mod traffic_block;
mod virtual_mac;
mod watch;

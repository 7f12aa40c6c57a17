//! The network agents against a real kernel, each test in network namespaces of its own threads: they end with the
//! threads, so nothing is left behind. Needs CAP_SYS_ADMIN and CAP_NET_ADMIN, and fails without them.

mod address;
mod cut;
mod gate;
mod ipv6;
mod old_kernel;
mod own;
mod relay;
mod saved;
mod source;
mod space;
mod virtual_mac;
mod watch;
mod wire;

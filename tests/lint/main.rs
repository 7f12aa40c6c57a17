//! Checks that only read the repository. They depend on no crate of the product, so they build in seconds.

mod ceiling;
mod crates;
mod events;
mod gate;
mod licences;
mod model;
mod rules;
mod source;
mod tidy;

fn root() -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

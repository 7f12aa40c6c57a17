//! Checks that only read the repository. They depend on no crate of the product, so they build in seconds.

mod ceiling;
mod commands;
mod crates;
mod events;
mod gate;
mod items;
mod json;
mod licences;
mod model;
mod page;
mod rules;
mod source;
mod tidy;

fn root() -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

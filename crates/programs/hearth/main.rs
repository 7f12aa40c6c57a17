//! The `hearth` executable. It belongs to the root package, whose build script determines the commit. The
//! implementation is in `hearth-cli`.

fn main() -> std::process::ExitCode {
    hearth_cli::main(env!("HEARTH_BUILD_VERSION"))
}

//! The program `hearth`. It belongs to the root package, which knows the commit; `hearth-cli` does the work.

fn main() -> std::process::ExitCode {
    hearth_cli::main(env!("HEARTH_BUILD_VERSION"))
}

//! `hearthd`, the daemon that runs on every node.
//!
//! This crate only parses the command line and chooses the role of the process, such as the daemon itself, its supervisor or
//! the director of virtual servers. `hearth-runtime` implements each role.

mod options;

use clap::Parser;
use hearth_runtime::{
    DaemonError, Directories, exit, load_config, load_start_config, print_error, raise_startup_priority, run, supervise,
};
use options::Options;
use std::process::{Command, ExitCode};
use std::time::Instant;

const EXIT_USAGE: u8 = 3;

fn version() -> &'static str {
    env!("HEARTH_BUILD_VERSION")
}

fn main() -> ExitCode {
    let options = match Options::try_parse() {
        Ok(options) => options,
        Err(error) => {
            // If stderr is closed, the error cannot be reported anywhere.
            let _ = error.print();
            return if error.use_stderr() { EXIT_USAGE.into() } else { ExitCode::SUCCESS };
        }
    };
    if !options.replica_driver.is_empty() {
        hearth_runtime::reset_to_service_defaults();
        let result = hearth_postgres::run_driver(&options.node.unwrap_or_default(), options.replica_driver);
        return result.map_or_else(|error| report_failure(&format!("{error:#}")), |()| ExitCode::SUCCESS);
    }
    if options.supervise { run_supervisor() } else { run_daemon(options) }
}

fn run_supervisor() -> ExitCode {
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return report_failure(&format!("the program's own path cannot be read: {error}")),
    };

    let arguments: Vec<_> = std::env::args_os().skip(1).filter(|argument| argument != "--supervise").collect();
    let command = || {
        let mut command = Command::new(&program);
        command.arg("--supervised").args(&arguments);
        command
    };

    match supervise(command) {
        Ok(code) => code.into(),
        Err(error) => report_failure(&format!("the daemon cannot be supervised: {error}")),
    }
}

fn run_daemon(options: Options) -> ExitCode {
    let started_at = Instant::now();
    exit::exit_on_panic(started_at, options.supervised);
    let dirs = Directories { config: options.directory, state: options.state, run: options.run };

    if let Some(file) = &options.director {
        return match hearth_runtime::director::run_director(&dirs, options.node.as_deref(), file) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => report_failure(&format!("cannot manage the virtual servers of {file}: {error}")),
        };
    }

    if !options.check {
        raise_startup_priority();
        hearth_runtime::stop_marker::clear(&dirs.run);
    }

    let node = options.node.as_deref();
    let loaded = if options.check { load_config(&dirs, node) } else { load_start_config(&dirs, node) };
    let loaded = match loaded {
        Ok(loaded) => {
            print_error(&loaded.notes);
            loaded
        }
        Err(DaemonError::Diagnostics(text)) => {
            print_error(&text);
            return exit::EXIT_CONFIG.into();
        }
        Err(error) => return exit::report_exit(started_at, options.supervised, Err(error)).into(),
    };

    if options.check {
        return ExitCode::SUCCESS;
    }

    if let Err(error) = hearth_runtime::director::install_backend(&dirs, &loaded.config.cluster.local) {
        return report_failure(&format!("cannot manage virtual servers: {error}"));
    }
    let commit = Some(env!("HEARTH_BUILD_COMMIT")).filter(|commit| !commit.is_empty());
    let result = run(loaded, dirs, options.node, env!("CARGO_PKG_VERSION"), commit, options.adopt);
    exit::report_exit(started_at, options.supervised, result).into()
}

fn report_failure(text: &str) -> ExitCode {
    print_error(&format!("hearthd: {text}\n"));
    exit::EXIT_FAILED.into()
}

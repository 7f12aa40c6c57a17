//! `hearthd`, the daemon that runs on every node.
//!
//! This crate only parses the command line and chooses the role of the process, such as the daemon itself, its supervisor or
//! the director of virtual servers. `hearth-runtime` implements each role.

mod options;

use clap::Parser;
use hearth_runtime::{Folders, configuration, hurry, print_error, run, supervise, wait_for_names};
use options::Options;
use std::process::{Command, ExitCode};
use std::time::Instant;

const USAGE: u8 = 3;

fn version() -> &'static str {
    env!("HEARTH_BUILD_VERSION")
}

fn main() -> ExitCode {
    let options = match Options::try_parse() {
        Ok(options) => options,
        Err(error) => {
            // Nobody is left to tell if stderr is closed.
            let _ = error.print();
            return if error.use_stderr() { USAGE.into() } else { ExitCode::SUCCESS };
        }
    };
    if options.supervise { parent() } else { daemon(options) }
}

fn parent() -> ExitCode {
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return trouble(&format!("the program's own path cannot be read: {error}")),
    };
    let arguments: Vec<_> = std::env::args_os().skip(1).filter(|argument| argument != "--supervise").collect();
    let command = || {
        let mut command = Command::new(&program);
        command.arg("--supervised").args(&arguments);
        command
    };
    match supervise::supervise(command) {
        Ok(code) => code.into(),
        Err(error) => trouble(&format!("the daemon cannot be supervised: {error}")),
    }
}

fn daemon(options: Options) -> ExitCode {
    let began = Instant::now();
    let folders = Folders { config: options.directory, state: options.state, run: options.run };
    if let Some(file) = &options.director {
        return match hearth_runtime::director::run(&folders, options.node.as_deref(), file) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => trouble(&format!("cannot manage the virtual servers of {file}: {error}")),
        };
    }
    if !options.check {
        hurry();
        hearth_runtime::stop_marker::clear(&folders.run);
    }
    let node = options.node.as_deref();
    let read = if options.check { configuration(&folders, node).map(Some) } else { wait_for_names(&folders, node) };
    let config = match read {
        Ok(None) => {
            return supervise::end(began, options.supervised, Ok("a signal ended the wait for host names".into()))
                .into();
        }
        Ok(Some((config, notes))) => {
            print_error(&notes);
            config
        }
        Err(error) => {
            print_error(&error.to_string());
            return supervise::CONFIGURATION.into();
        }
    };
    if options.check {
        return ExitCode::SUCCESS;
    }
    if let Err(error) = hearth_runtime::director::begin(&folders, &config.cluster.local) {
        return trouble(&format!("cannot manage virtual servers: {error}"));
    }
    let commit = Some(env!("HEARTH_BUILD_COMMIT")).filter(|commit| !commit.is_empty());
    let ended = run(config, folders, options.node, env!("CARGO_PKG_VERSION"), commit, options.adopt);
    supervise::end(began, options.supervised, ended).into()
}

fn trouble(text: &str) -> ExitCode {
    print_error(&format!("hearthd: {text}\n"));
    supervise::FAILED.into()
}

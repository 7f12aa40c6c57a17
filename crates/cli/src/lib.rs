//! `hearth`, the command-line tool.
//!
//! Most commands send a request to the local daemon over its control socket (`hearth-control`) and format the response.
//! The tool makes no cluster decisions. Some commands need no daemon, such as `check`, `simulate`, `import` and
//! `replay`; `setup` and `migrate` work on other nodes over ssh. Called as `cl_status`, `hb_standby`, `hb_takeover` or
//! `crm_mon`, it behaves like that program.
//!
//! The tool reads its arguments, `HEARTH_SOCKET`, `NO_COLOR` and `TZ`. It prints text or JSON on stdout and errors on stderr,
//! and exits with a code from docs/cli.md. Every error names a remedy. A closed pipe is not an error. Control
//! characters from scripts and peers never reach the terminal.
#![forbid(unsafe_code)]

mod agents;
mod apply;
mod args;
mod catalog;
mod check;
mod clock;
mod configure;
mod connection;
mod crm;
mod crm_file;
mod demo;
mod disk;
mod drain;
mod drill;
mod earlier;
mod generate;
mod habits;
#[path = "../../daemon/options.rs"]
mod hearthd;
mod hearthd_check;
mod import;
mod labels;
mod list;
mod lvs;
mod migrate;
mod monitor;
mod moves;
mod node_list;
mod old;
mod page;
mod planned;
mod printable;
mod remote;
mod replay;
mod report;
mod roll;
mod setup;
mod simulate;
mod status;
mod table;
mod tar;
mod timeline;
mod trouble;
mod view;
mod web;
mod why;

#[doc(hidden)]
pub use import::in_memory::{translate_corosync, translate_keepalived};

use args::{Cli, Command};
use clap::Parser;
use clap::error::ErrorKind;
use page::Look;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::OnceLock;
use trouble::{Exit, Trouble};

/// The generator that systemd calls at boot, with three directories for its output.
fn generator(folders: &[String]) -> ExitCode {
    let Some(folder) = folders.first() else { return ExitCode::from(3) };
    match hearth_runtime::files::hold_back(Path::new("/etc/ha.d"), Path::new(folder)) {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("hearth-generator: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The version and the commit. The program passes them in, so that a new commit does not recompile this library.
static VERSION: OnceLock<&str> = OnceLock::new();

fn version() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}

/// Runs the command in the arguments of this process. `version` is the text for `--version`.
pub fn main(version: &'static str) -> ExitCode {
    VERSION.get_or_init(|| version);
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let called =
        arguments.first().map(|name| Path::new(name).file_name().unwrap_or(name).to_string_lossy().into_owned());
    let socket =
        std::env::var_os("HEARTH_SOCKET").map_or_else(|| PathBuf::from(connection::DEFAULT_SOCKET), PathBuf::from);
    let rest = || arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>();
    if arguments.get(1).is_some_and(|word| word == demo::stage::LAB_HELPER) {
        return hearth_lab::host::main(arguments.into_iter().skip(2).collect());
    }
    if let Some(code) = called.as_deref().and_then(|name| agents::run(name, &socket, &rest())) {
        return ExitCode::from(code);
    }
    match called.as_deref() {
        Some("cl_status") => ExitCode::from(old::cl_status::run(&socket, &rest())),
        Some("hb_standby") => ExitCode::from(old::hand_over::standby(&socket, &rest())),
        Some("hb_takeover") => ExitCode::from(old::hand_over::takeover(&socket, &rest())),
        Some("hearth-generator") => generator(&rest()),
        Some("crm_mon") => ExitCode::from(old::crm_mon::run(&socket, &rest())),
        Some(name) if habits::PROGRAMS.contains(&name) => match crm::translated(name, &rest()) {
            Some(line) => match crm::ban_removal(name, &rest(), &line).map(|first| hearth(first, socket.clone())) {
                Some(code) if code != ExitCode::SUCCESS => code,
                _ => hearth(line, socket),
            },
            None => habits::answer_as(name, &rest()),
        },
        _ => hearth(arguments, socket),
    }
}

/// Runs under the new name.
fn hearth(arguments: Vec<OsString>, default_socket: PathBuf) -> ExitCode {
    let arguments = args::hoist_trailing_options(arguments);
    let words: Vec<String> = arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let cli = match Cli::try_parse_from(arguments.iter()) {
        Ok(cli) => cli,
        Err(refusal) => {
            let meant = match refusal.kind() {
                ErrorKind::InvalidSubcommand => habits::trouble(&words),
                ErrorKind::UnknownArgument => habits::surplus(&words),
                _ => None,
            };
            if let Some(trouble) = meant {
                trouble.print("hearth");
                return ExitCode::from(trouble.exit as u8);
            }
            // A closed pipe is no failure, and the text is clap's own: help and version on stdout, the rest on stderr.
            let _ = refusal.print();
            return ExitCode::from(if refusal.use_stderr() { Exit::Usage } else { Exit::Done } as u8);
        }
    };
    let socket = cli.socket.unwrap_or(default_socket);
    let ended = match cli.host {
        Some(host) => remote::as_hearth_of(&host, &args::without_host(arguments)[1..]),
        None => run(cli.command, &socket),
    };
    match ended {
        Ok(exit) => ExitCode::from(exit as u8),
        Err(trouble) => {
            trouble.print("hearth");
            ExitCode::from(trouble.exit as u8)
        }
    }
}

fn run(command: Command, socket: &Path) -> Result<Exit, Trouble> {
    let look = Look::of_stdout();
    match command {
        Command::Status(options) => status::run(socket, &options, &look),
        Command::List(options) => list::run(socket, &options, &look),
        Command::Monitor => monitor::run(socket, &look),
        Command::Web(options) => web::run(socket, options),
        Command::Standby(options) => moves::standby(socket, &options),
        Command::Takeover(options) => moves::takeover(socket, &options),
        Command::Move(options) => moves::move_to(socket, options),
        Command::Failback(options) => moves::failback(socket, &options),
        Command::Timeline(options) => timeline::run(socket, &options, &look),
        Command::Why(options) => why::run(socket, &options, &look),
        Command::Simulate(options) => simulate::run(&options, &look),
        Command::WhyNot(options) => simulate::why_not(socket, &options, &look),
        Command::Configure(command) => configure::run(socket, &command),
        Command::Replay(options) => replay::run(&options, &look),
        Command::Clear(options) => moves::clear(socket, options.resource),
        Command::Lvs(options) => lvs::run(socket, &options),
        Command::Realserver(command) => lvs::real(&command),
        Command::Release(options) => moves::release(socket, options.name),
        Command::Agents(options) => catalog::run(&options, &look),
        Command::Check(options) => check::run(&options, &look),
        Command::Apply(options) => apply::apply(socket, &options),
        Command::Rollback(options) => apply::rollback(socket, &options),
        Command::History(options) => apply::history(socket, &options, &look),
        Command::Key(command) => apply::key(socket, &command),
        Command::Reload { force } => moves::reload(socket, force),
        Command::Maintenance(options) => moves::maintenance(socket, &options, &look),
        Command::Fence(options) => moves::fence(socket, &options),
        Command::Disk(command) => disk::run(&command),
        Command::Alert(args::AlertCommand::Test(options)) => moves::alert_test(socket, &options),
        Command::Resource(command) => moves::resource(socket, command),
        Command::Node(args::NodeCommand::Standby(options)) => moves::node_standby(socket, options),
        Command::Node(args::NodeCommand::Online { node }) => moves::node_online(socket, node),
        Command::Node(args::NodeCommand::Add(options)) => node_list::add(socket, &options),
        Command::Node(args::NodeCommand::Remove(options)) => node_list::remove(socket, &options),
        Command::Node(args::NodeCommand::ConfirmOff(options)) => moves::confirm_off(socket, &options),
        Command::Drill(options) => drill::run(socket, &options, &look),
        Command::Withdraw(options) => drill::withdraw(socket, &options),
        Command::Report(options) => report::run(socket, &options),
        Command::Import(command) => import::run(&command),
        Command::Migrate(options) => migrate::run(&options),
        Command::MigrateNode => migrate::serve(socket),
        Command::Setup(options) => setup::run(&options),
        Command::Stop(options) => moves::stop(socket, &options),
        Command::Demo(options) => demo::run(&options, &look),
        Command::Completions { shell } => generate::completions(shell),
        Command::Man { directory } => generate::man(directory.as_deref()),
    }
}

//! `hearth`, the command-line tool.
//!
//! Most commands send a request to the local daemon over its control socket (`hearth-api`) and format the response.
//! The tool makes no cluster decisions. Some commands need no daemon, such as `check`, `simulate`, `import` and
//! `replay`; `setup` and `migrate` work on other nodes over ssh. Called as `cl_status`, `hb_standby`, `hb_takeover` or
//! `crm_mon`, it behaves like that program.
//!
//! The tool reads its arguments, `HEARTH_SOCKET`, `NO_COLOR` and `TZ`. It prints text or JSON on stdout and errors on stderr,
//! and exits with a code from docs/reference/cli.md. Every error names a remedy. A closed pipe is not an error. Control
//! characters from scripts and peers never reach the terminal.
#![forbid(unsafe_code)]

mod agents;
mod apply;
mod args;
mod catalog;
mod check;
mod commands;
mod compat;
mod configure;
mod connection;
mod crm;
mod crm_file;
mod demo;
mod disk;
mod drain;
mod drill;
mod error;
mod generate;
#[path = "../../hearthd/options.rs"]
mod hearthd;
mod hearthd_check;
mod help;
mod import;
mod list;
mod lvs;
mod migrate;
mod monitor;
mod node_list;
mod output;
mod past_events;
mod plan;
mod remote;
mod replay;
mod replication;
mod report;
mod roll;
mod setup;
mod simulate;
mod status;
mod suggestions;
mod sync;
mod tar;
mod timeline;
mod web;
mod why;

use args::{Cli, Command};
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches};
use error::{CliError, Exit};
use hearth_display::OutputStyle;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::OnceLock;

/// Runs the systemd generator. systemd calls it at boot and passes three output directories, of which the second
/// takes precedence over the units of other generators.
fn run_generator(directories: &[String]) -> ExitCode {
    let Some(directory) = directories.first() else { return ExitCode::from(3) };
    let early_dir = Path::new(directories.get(1).unwrap_or(directory));
    match hearth_runtime::files::hold_back_units(Path::new("/etc/ha.d"), Path::new(directory), early_dir) {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("hearth-generator: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a Pacemaker tool that resource agents call, and returns its exit code. Returns `None` for any other command line.
fn run_agent_tool(program: &str, socket: &Path, arguments: &[String]) -> Option<u8> {
    let result = match program {
        "cibadmin" => compat::cibadmin::run(socket, arguments),
        _ => agents::run(program, socket, arguments),
    };
    Some(agents::print_result(program, result?))
}

/// The text for `--version`, with the version number and the commit. The executable passes the text in at run time, so
/// that a new commit does not recompile this library.
static VERSION: OnceLock<&str> = OnceLock::new();

fn version() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}

/// Runs the command in the arguments of this process. `version` is the text for `--version`.
pub fn main(version: &'static str) -> ExitCode {
    VERSION.get_or_init(|| version);

    let arguments: Vec<OsString> = std::env::args_os().collect();
    let program =
        arguments.first().map(|name| Path::new(name).file_name().unwrap_or(name).to_string_lossy().into_owned());
    let socket =
        std::env::var_os("HEARTH_SOCKET").map_or_else(|| PathBuf::from(connection::DEFAULT_SOCKET), PathBuf::from);
    let program_arguments =
        || arguments.iter().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect::<Vec<_>>();

    if arguments.get(1).is_some_and(|argument| argument == demo::runner::LAB_HELPER_ARGUMENT) {
        return hearth_lab::host::main(arguments.into_iter().skip(2).collect());
    }
    let is_emulated = program.as_deref().is_some_and(|name| name != "hearth" && name != "hearth-generator");
    if let Some(position) = arguments.iter().position(|argument| is_emulated && argument.to_str().is_none()) {
        return report_result(Err(CliError::new(Exit::Usage, format!("argument {position} is not valid UTF-8"))));
    }
    if let Some(code) = program.as_deref().and_then(|name| run_agent_tool(name, &socket, &program_arguments())) {
        return ExitCode::from(code);
    }

    match program.as_deref() {
        Some("cl_status") => ExitCode::from(compat::cl_status::run(&socket, &program_arguments())),
        Some("hb_standby") => ExitCode::from(compat::handover::run_hb_standby(&socket, &program_arguments())),
        Some("hb_takeover") => ExitCode::from(compat::handover::run_hb_takeover(&socket, &program_arguments())),
        Some("heartbeat") => ExitCode::from(compat::heartbeat::run(&program_arguments())),
        Some("hearth-generator") => run_generator(&program_arguments()),
        Some("crm_mon") => ExitCode::from(compat::crm_mon::run(&socket, &program_arguments())),
        Some(name) if suggestions::PACEMAKER_PROGRAMS.contains(&name) => {
            let crm_arguments = program_arguments();
            let Some(line) = crm::translate_to_hearth(name, &crm_arguments) else {
                return suggestions::print_advice_as(name, &crm_arguments);
            };

            if let Some(ban_removal) = crm::ban_removal_command(name, &crm_arguments, &line) {
                let code = run_hearth(ban_removal, socket.clone());
                if code != ExitCode::SUCCESS {
                    return code;
                }
            }
            run_hearth(line, socket)
        }
        _ => run_hearth(arguments, socket),
    }
}

/// Parses and runs a `hearth` command line, as opposed to that of an emulated program.
fn run_hearth(arguments: Vec<OsString>, default_socket: PathBuf) -> ExitCode {
    let arguments = args::hoist_trailing_options(arguments);
    let words: Vec<String> = arguments.iter().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect();
    if words == ["help", "--all"] {
        return report_result(output::write_stdout(&help::full_help(&Cli::command())).map(|_| Exit::Success));
    }

    let matches = help::command_with_help().try_get_matches_from(arguments.iter());
    let cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(parse_error) => {
            let hint = match parse_error.kind() {
                ErrorKind::InvalidSubcommand => suggestions::unknown_command_error(&words, &parse_error),
                ErrorKind::UnknownArgument => suggestions::extra_argument_error(&words),
                _ => None,
            };
            if let Some(error) = hint {
                error.print("hearth");
                return ExitCode::from(error.exit as u8);
            }

            // clap prints help and the version on stdout, and everything else on stderr. A closed pipe is not an error.
            let _ = parse_error.print();
            let mut remark = "an argument has an unusual character".to_owned();
            hearth_config::name_odd_character(&mut remark, &parse_error.to_string());
            if parse_error.use_stderr() && remark.ends_with(')') {
                CliError::new(Exit::Usage, remark).print("hearth");
            }
            let exit = if parse_error.use_stderr() { Exit::Usage } else { Exit::Success };
            return ExitCode::from(exit as u8);
        }
    };

    let socket = cli.socket.unwrap_or(default_socket);
    report_result(match cli.host {
        Some(host) => remote::exec_on_host(&host, &args::strip_host_option(arguments)[1..]),
        None => dispatch_command(cli.command, &socket),
    })
}

/// Prints the error of a command, if there is one, and returns the exit code.
fn report_result(result: Result<Exit, CliError>) -> ExitCode {
    match result {
        Ok(exit) => ExitCode::from(exit as u8),
        Err(error) => {
            error.print("hearth");
            ExitCode::from(error.exit as u8)
        }
    }
}

fn dispatch_command(command: Command, socket: &Path) -> Result<Exit, CliError> {
    let style = OutputStyle::for_stdout();
    match command {
        Command::Status(options) => status::run(socket, &options, &style),
        Command::List(options) => list::run(socket, &options, &style),
        Command::Monitor => monitor::run(socket, &style),
        Command::Web(options) => web::run(socket, options),
        Command::Move(options) => commands::run_move(socket, options),
        Command::Timeline(options) => timeline::run(socket, &options, &style),
        Command::Owns(options) => status::run_owns(socket, &options),
        Command::Why(options) => why::run(socket, &options, &style),
        Command::Simulate(options) => simulate::run(&options, &style),
        Command::Configure(command) => configure::run(socket, &command),
        Command::Replay(options) => replay::run(&options, &style),
        Command::Clear(options) => commands::clear_failures(socket, options.resource),
        Command::Lvs(options) => lvs::run(socket, &options),
        Command::Realserver(command) => lvs::run_real_server(&command),
        Command::Agents(options) => catalog::run(&options, &style),
        Command::Check(options) => check::run(&options, &style),
        Command::Apply(options) => apply::apply_config(socket, &options),
        Command::Promote(options) => replication::promote(socket, &options),
        Command::Rebuild(options) => replication::rebuild(socket, &options),
        Command::Sync(options) => sync::run(socket, &options),
        Command::Rollback(options) => apply::roll_back_config(socket, &options),
        Command::History(options) => apply::show_history(socket, &options, &style),
        Command::Key(command) => apply::rotate_key(socket, &command),
        Command::Reload { force } => commands::reload_config(socket, force),
        Command::Maintenance(options) => commands::set_maintenance(socket, &options, &style),
        Command::Fence(options) => commands::fence_node(socket, &options),
        Command::Disk(command) => disk::run(&command),
        Command::Alert(commands::AlertCommand::Test(options)) => commands::alert_test(socket, &options),
        Command::Resource(command) => commands::run_resource_command(socket, command),
        Command::Node(args::NodeCommand::Standby(options)) => commands::node_standby(socket, options),
        Command::Node(args::NodeCommand::Online { node }) => commands::node_online(socket, node),
        Command::Node(args::NodeCommand::Add(options)) => node_list::add_node(socket, &options),
        Command::Node(args::NodeCommand::Remove(options)) => node_list::remove_node(socket, &options),
        Command::Node(args::NodeCommand::ConfirmOff(options)) => commands::confirm_off(socket, &options),
        Command::Drill(options) => drill::run(socket, &options, &style),
        Command::Withdraw(options) => drill::disconnect_interface(socket, &options),
        Command::Report(options) => report::run(socket, &options),
        Command::Import(command) => import::run(&command),
        Command::Migrate(options) => migrate::run(&options),
        Command::MigrateNode => migrate::serve_requests(socket),
        Command::ProbePaths { token, sender, targets } => setup::paths::exchange_probes(&token, &sender, &targets),
        Command::ListFiles { paths } => setup::shared_files::print_listing(&paths),
        Command::Setup(options) => setup::run(&options),
        Command::Stop(options) => commands::stop_daemon(socket, &options),
        Command::Demo(options) => demo::run(&options, &style),
        Command::Completions { shell } => generate::print_completions(shell),
        Command::Man { directory } => generate::generate_man_pages(directory.as_deref()),
    }
}

//! Locates secrets in command lines, where an option announces the password that follows it.

use super::{SECRET_OPTION_NAMES, is_identifier, is_secret, is_secret_name, is_secret_option};
use crate::lex::Word;
use alloc::vec::Vec;
use core::ops::Range;

/// Parts of program names, each with the one-letter options of those programs that take a password.
const PASSWORD_OPTIONS: [(&[&str], &str); 9] = [
    (&["redis", "valkey", "keydb", "check_http"], "a"),
    (&["mysql", "mariadb", "mongo", "cqlsh", "rabbitmqadmin", "sshpass", "check_pgsql", "check_radius", "fence_"], "p"),
    (&["mosquitto", "sqlcmd", "check_ldap", "ipmitool"], "P"),
    (&["ipmitool"], "ky"),
    (&["ldap"], "w"),
    (&["snmp"], "cAX"),
    (&["check_snmp"], "C"),
    (&["curl"], "b"),
    (&["nsupdate"], "y"),
];
/// Programs whose one-letter options are commonly combined, as in `curl -fsu`.
const OPTION_COMBINING_PROGRAMS: [&str; 2] = ["curl", "ldap"];
/// Long options that take `USER:PASSWORD`.
const LOGIN_OPTIONS: [&str; 4] = ["--user", "--username", "--proxy-user", "--login"];
/// The words that precede the credential in an HTTP header `Authorization`.
const AUTH_SCHEMES: [&str; 3] = ["Bearer", "Basic", "Token"];

/// The programs that a command line has named so far. A wrapper such as `timeout` or `sudo` may precede the real one.
#[derive(Default)]
struct CommandContext {
    password_options: Vec<char>,
    combines_options: bool,
    is_sqlplus: bool,
}

impl CommandContext {
    fn add_program(&mut self, path: &str) {
        let name = path.rsplit('/').next().unwrap_or_default();
        let is_among = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        for option in
            PASSWORD_OPTIONS.iter().filter(|(parts, _)| is_among(parts)).flat_map(|(_, options)| options.chars())
        {
            if !self.password_options.contains(&option) {
                self.password_options.push(option);
            }
        }
        self.combines_options |= is_among(&OPTION_COMBINING_PROGRAMS);
        self.is_sqlplus |= name == "sqlplus";
    }

    /// Returns the value of a one-letter option: the rest of `argument`, or else the next argument.
    fn short_value<'a>(&self, options: &[char], argument: &Word<'a>, next: Option<&Word<'a>>) -> Option<Word<'a>> {
        let letters = argument.text.strip_prefix('-').filter(|letters| !letters.starts_with('-'))?;
        let is_combined = self.combines_options && letters.bytes().all(|byte| byte.is_ascii_alphabetic());
        match letters.strip_prefix(options) {
            Some("") => next.cloned(),
            Some(_) => Some(skip_prefix(argument, 2)),
            None => next.filter(|_| is_combined && letters.ends_with(options)).cloned(),
        }
    }
}

/// Finds the passwords among the arguments of a command. The spans are in the coordinates of the arguments.
pub(super) fn find_in_command(arguments: &[Word<'_>]) -> Vec<Range<usize>> {
    let (mut found, mut context) = (Vec::<Range<usize>>::new(), CommandContext::default());
    let has_user = arguments.iter().any(|word| word.text.starts_with("-u") || word.text.starts_with("--user"));
    for (index, argument) in arguments.iter().enumerate() {
        if found.last().is_some_and(|secret| secret.start == argument.span.start) {
            continue;
        }

        let next = arguments.get(index + 1);
        if !argument.text.starts_with('-') {
            let is_named =
                index > 0 && (SECRET_OPTION_NAMES.contains(&argument.text) || argument.text == AUTH_SCHEMES[0]);
            found.extend(next.filter(|_| is_named).map(|word| word.span.clone()));
            found.extend(context.is_sqlplus.then(|| oracle_password(argument)).flatten());
            context.add_program(argument.text);
            continue;
        }

        let is_port = |value: &Word<'_>| argument.text.starts_with("-p") && value.text.parse::<u16>().is_ok();
        let by_known_option = context.short_value(&context.password_options, argument, next);
        let by_known_option = by_known_option.filter(|value| argument.text.len() > 2 || !is_port(value));

        // Database clients and their wrappers take `-u NAME -pSECRET`.
        let guessed = || context.short_value(&['p'], argument, next).filter(|word| has_user && !is_port(word));
        let guessed = || guessed().filter(|_| !context.combines_options);
        let password = by_known_option
            .or_else(guessed)
            .or_else(|| next.filter(|word| names_secret(argument.text, word.text)).cloned());

        let login =
            || context.short_value(&['u', 'U'], argument, next).or_else(|| long_value(&LOGIN_OPTIONS, argument, next));
        let header =
            || context.short_value(&['H'], argument, next).or_else(|| long_value(&["--header"], argument, next));
        let span =
            password.map(|word| word.span).or_else(|| find_in_login(&login()?)).or_else(|| find_in_header(&header()?));
        found.extend(span.filter(|span| !span.is_empty()));
    }
    found
}

/// Finds the passwords in a shell command, and in the commands that it quotes.
pub(super) fn find_in_shell(text: &str, offset: usize) -> Vec<Range<usize>> {
    let arguments = shell_words(text, offset);
    let quoted =
        arguments.iter().filter(|word| word.text.len() < text.len() && word.text.contains(char::is_whitespace));
    let mut found: Vec<Range<usize>> = quoted.flat_map(|word| find_in_shell(word.text, word.span.start)).collect();

    // In ordinary prose, a word such as "password" does not mean that the next word is a secret.
    let is_prose = |span: &Range<usize>| {
        SECRET_OPTION_NAMES.contains(&text[..span.start - offset].split_whitespace().last().unwrap_or(""))
    };
    found.extend(find_in_command(&arguments).into_iter().filter(|span| !is_prose(span)));
    found
}

/// Splits a text at white space outside of quotes. A word that is quoted as a whole is returned without its quotes.
fn shell_words(text: &str, offset: usize) -> Vec<Word<'_>> {
    let (mut words, mut end) = (Vec::new(), 0);
    while let Some(start) = text[end..].find(|c: char| !c.is_whitespace()).map(|at| end + at) {
        end = start;
        while let Some(character) = text[end..].chars().next().filter(|c| !c.is_whitespace()) {
            end += character.len_utf8();
            if matches!(character, '"' | '\'') {
                end += text[end..].find(character).map_or(0, |length| length + 1);
            }
        }
        let span = super::without_quotes(text, start..end);
        words.push(Word { text: &text[span.clone()], span: offset + span.start..offset + span.end });
    }
    words
}

fn skip_prefix<'a>(word: &Word<'a>, length: usize) -> Word<'a> {
    Word { text: &word.text[length..], span: word.span.start + length..word.span.end }
}

/// Returns the value of `--name=VALUE` or `--name VALUE`.
fn long_value<'a>(names: &[&str], argument: &Word<'a>, next: Option<&Word<'a>>) -> Option<Word<'a>> {
    match argument.text.split_once('=') {
        Some((name, _)) => names.contains(&name).then(|| skip_prefix(argument, name.len() + 1)),
        None => next.filter(|_| names.contains(&argument.text)).cloned(),
    }
}

/// Returns true if the name of an option says that the next argument is a secret. `--no-password` takes no value.
fn names_secret(option: &str, next: &str) -> bool {
    let takes_value = is_identifier(option) && !option.starts_with("--no-") && !next.starts_with('-');
    is_secret_option(option) || (takes_value && is_secret(option, next))
}

/// Finds the password of `USER:PASSWORD`, or of Samba's `USER%PASSWORD`. Two numbers are a user and a group.
fn find_in_login(login: &Word<'_>) -> Option<Range<usize>> {
    let (user, password) = login.text.split_once([':', '%'])?;
    let is_not_password =
        password.starts_with("//") || (user.parse::<u32>().is_ok() && password.parse::<u32>().is_ok());
    (!is_not_password).then(|| skip_prefix(login, user.len() + 1).span)
}

/// Finds the credential in an HTTP header.
fn find_in_header(header: &Word<'_>) -> Option<Range<usize>> {
    let (name, value) = header.text.split_once(':')?;
    let value = value.trim_start();
    let value = AUTH_SCHEMES.iter().find_map(|scheme| value.strip_prefix(scheme)?.strip_prefix(' ')).unwrap_or(value);
    let is_credential = is_secret_name(name) || name.eq_ignore_ascii_case("cookie");
    is_credential.then(|| header.span.end - value.len()..header.span.end)
}

/// Finds the password of `USER/PASSWORD[@DATABASE]`.
fn oracle_password(argument: &Word<'_>) -> Option<Range<usize>> {
    let (user, rest) = argument.text.split_once('/').filter(|(user, _)| is_identifier(user))?;
    let start = argument.span.start + user.len() + 1;
    Some(start..start + rest.find('@').unwrap_or(rest.len()))
}

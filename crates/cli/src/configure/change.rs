//! `hearth configure load`, `edit` and `diff`: a changed text is checked, told with what it will do, and given to all nodes at
//! once. Who was slower than somebody else has only the own change put into the other's text.

use super::masks::{masked, restored};
use super::merge::{Difference, How, differences, merged};
use super::text::{Key, lines_of, updated, with};
use super::{ChangeOptions, Plan, read};
use crate::apply::{Observer, recorded};
use crate::connection::{Connection, Heard, said};
use crate::page::{clean, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_config::{Complaint, Config, FileKind, Level, Sources, crm_digest, other_device, parse, without_devices};
use hearth_control::{Reply, Request};
use hearth_runtime::files;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{BufRead, IsTerminal, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long the nodes may take to write and read their files.
const WRITTEN_WITHIN: Duration = Duration::from_secs(60);
/// How long the command waits for the groups that the change restarts. The cluster continues to verify it afterwards.
const VERIFIED_WITHIN: Duration = Duration::from_secs(300);
/// How long the change of somebody else may take to arrive in the file here.
const ARRIVES_WITHIN: Duration = Duration::from_secs(5);
/// Others who were faster, one after the other.
const ROUNDS: usize = 10;
/// What hearthd leaves undone is told each time.
const NOT_YET: &str = "not-yet";
const CHANGED: &str = "resources.crm was changed by someone else in the meantime";

/// A change of the files in a folder.
struct Change<'a> {
    socket: &'a Path,
    directory: &'a Path,
    /// Whose places are named in complaints.
    name: String,
    /// The file as it was read.
    old: String,
    new: String,
}

/// What the files say with the new text.
struct Checked {
    config: Config,
    /// What to tell of the new one.
    warnings: Vec<String>,
}

/// The text of a file in crm syntax; of XML its translation.
fn text_of(path: &Path) -> Result<(String, String), Trouble> {
    let (name, text) = crate::crm_file::text_of(path)?;
    match hearth_crm::is_xml(&text) {
        true => Ok((name, crate::crm_file::translated(path, &text)?)),
        false => Ok((name, text)),
    }
}

pub(super) fn load(socket: &Path, file: &Path, update: bool, how: &ChangeOptions) -> Result<Exit, Trouble> {
    let change = Change::from_file(socket, file, update, &how.directory)?;
    change.make(how, file != Path::new("-"))
}

pub(super) fn diff(socket: &Path, file: &Path, update: bool, directory: &Path) -> Result<Exit, Trouble> {
    let change = Change::from_file(socket, file, update, directory)?;
    let checked = change.checked()?;
    if change.tells(&checked)?.is_none() {
        write_out("nothing differs\n")?;
    }
    Ok(Exit::Done)
}

/// Adds a definition, or puts it in the place of the one with its name.
pub(super) fn add(socket: &Path, words: &[String], how: &ChangeOptions) -> Result<Exit, Trouble> {
    let text = super::text::line_of(words) + "\n";
    Change::from_text(socket, ("definition".to_owned(), text), true, &how.directory)?.make(how, true)
}

/// Takes definitions out, and the constraints that name them.
pub(super) fn remove(socket: &Path, ids: &[String], how: &ChangeOptions) -> Result<Exit, Trouble> {
    let old = read(&how.directory)?.crm.unwrap_or_default();
    let gone = super::text::naming(&old, ids).map_err(|id| {
        Trouble::new(Exit::False, format!("resources.crm does not define {}", clean(id)))
            .help("`hearth configure show` lists the definitions")
    })?;
    let new = with(&old, gone.into_iter().map(|key| (key, None)).collect(), &[]);
    let name = "resources.crm after the removal".to_owned();
    Change { socket, directory: &how.directory, name, old, new }.make(how, true)
}

/// Sets the target-role of a resource, group or clone.
pub(super) fn role(socket: &Path, id: &str, role: &str, directory: &Path) -> Result<Exit, Trouble> {
    let old = read(directory)?.crm.unwrap_or_default();
    let (model, _) = hearth_crm::read(&old);
    let unit = model.units.iter().find(|unit| unit.names().any(|name| name.text == id));
    if matches!(role, "Promoted" | "Unpromoted")
        && unit.is_some_and(|unit| unit.meta(&model.defaults).promotable != Some(true))
    {
        return Err(Trouble::new(Exit::False, format!("{} is not a promotable clone", clean(id)))
            .help(format!("to define one: hearth configure add ms {0}-clone {0}", clean(id))));
    }
    let new = super::text::with_role(&old, id, role).ok_or_else(|| {
        let text = format!("resources.crm does not define a resource {}", clean(id));
        Trouble::new(Exit::False, text)
            .help("resources in haresources have no target-role; use `hearth resource stop` or `hearth resource start`")
    })?;
    let change = Change { socket, directory, name: "resources.crm".to_owned(), old, new };
    change.make(&ChangeOptions { directory: directory.to_owned(), yes: true, force: false, no_revert: false }, true)
}

/// Lets somebody edit the text, or some definitions of it.
pub(super) fn edit(socket: &Path, ids: &[String], how: &ChangeOptions) -> Result<Exit, Trouble> {
    let old = read(&how.directory)?.crm.unwrap_or_default();
    let keys: Vec<Key> = super::text::objects(&old).into_iter().map(|(key, _)| key).collect();
    let is_named = |key: &&Key| ids.iter().any(|id| key.rsplit(' ').next() == Some(id.as_str()));
    let chosen: Vec<Key> = keys.iter().filter(is_named).cloned().collect();
    if let Some(id) = ids.iter().find(|id| !chosen.iter().any(|key| key.rsplit(' ').next() == Some(id.as_str()))) {
        return Err(Trouble::new(Exit::False, format!("resources.crm does not define {}", clean(id))));
    }
    let part: String = chosen.iter().map(|key| lines_of(&old, key)).collect();
    let (edited, path) = edited(if ids.is_empty() { &old } else { &part })?;
    let is_other = edited != if ids.is_empty() { &*old } else { &*part };
    let new = if ids.is_empty() {
        edited
    } else {
        // What was taken out of the part goes; what came in is added.
        let gone: BTreeMap<Key, Option<String>> = chosen.into_iter().map(|key| (key, None)).collect();
        let kept = super::text::objects(&edited);
        let gone = gone.into_iter().filter(|(key, _)| !kept.iter().any(|(known, _)| known == key)).collect();
        updated(&with(&old, gone, &[]), &edited)
    };
    let mut change = Change { socket, directory: &how.directory, name: "resources.crm".to_owned(), old, new };
    let made = change.restore_masks().and_then(|()| change.make(how, true));
    if made.is_err() && is_other {
        // Else an hour's work is gone for one wrong letter.
        let update = if ids.is_empty() { "" } else { "--update " };
        let way = format!(
            "your edits are saved in {0}; correct them, then run `hearth configure load {update}{0}`",
            path.display()
        );
        return made.map_err(|trouble| trouble.help(way));
    }
    let _ = std::fs::remove_file(&path);
    made
}

/// What an editor makes of a text, and the file that holds it.
fn edited(text: &str) -> Result<(String, PathBuf), Trouble> {
    let path = std::env::temp_dir().join(format!("resources-{}.crm", std::process::id()));
    let failed = |error: std::io::Error| Trouble::new(Exit::Error, format!("cannot edit {}: {error}", path.display()));
    // Nobody else reads it, and a file or link that somebody left there is not written to.
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).map_err(failed)?;
    file.write_all(text.as_bytes()).map_err(failed)?;
    let editor = ["VISUAL", "EDITOR"].iter().filter_map(std::env::var_os).find(|editor| !editor.is_empty());
    let editor = editor.unwrap_or_else(|| "vi".into());
    // An editor may be written with options: `code --wait`.
    let mut shell = std::process::Command::new("/bin/sh");
    shell.arg("-c").arg(format!("{} \"$1\"", editor.to_string_lossy())).arg("sh").arg(&path);
    let ended = shell.status();
    let edited = std::fs::read(&path).and_then(|bytes| files::letters(&bytes).map_err(std::io::Error::other));
    if !ended.as_ref().is_ok_and(|ended| ended.success()) {
        let _ = std::fs::remove_file(&path);
        ended.map_err(failed)?;
        let trouble = Trouble::new(Exit::False, "the editor failed: nothing was changed");
        return Err(trouble.help("set EDITOR to another editor"));
    }
    Ok((edited.map_err(failed)?, path))
}

impl<'a> Change<'a> {
    fn from_file(socket: &'a Path, file: &Path, update: bool, directory: &'a Path) -> Result<Change<'a>, Trouble> {
        Change::from_text(socket, text_of(file)?, update, directory)
    }

    /// Of a text with its name.
    fn from_text(
        socket: &'a Path,
        (name, text): (String, String),
        update: bool,
        directory: &'a Path,
    ) -> Result<Change<'a>, Trouble> {
        let old = read(directory)?.crm.unwrap_or_default();
        crate::crm_file::collect_secrets(&text);
        let mut change = Change { socket, directory, name, old, new: text };
        change.restore_masks()?;
        if update {
            // Wrong lines are named as they stand in the file, as far as they are wrong by themselves.
            change.refuse_syntax()?;
            change.new = updated(&change.old, &change.new);
            change.name = "resources.crm after the change".to_owned();
        }
        Ok(change)
    }

    /// Puts the current values in place of the masks that `hearth configure show` printed.
    fn restore_masks(&mut self) -> Result<(), Trouble> {
        self.new = restored(&self.new, &self.old).map_err(|unknown| {
            let places = hearth_crm::Places::new(&self.new);
            for mask in &unknown {
                let title = format!(
                    "`{}` of {} is masked with stars, and resources.crm has no matching value to keep",
                    mask.parameter, mask.object
                );
                let help = "replace the stars with the real value, or use `hearth configure edit`, which masks nothing";
                self.complain(places.of(mask.offset), &title, help);
            }
            self.refused(unknown.len())
        })?;
        Ok(())
    }

    fn sources(&self) -> Result<Sources, Trouble> {
        Ok(Sources { crm: Some(self.new.clone()), ..read(self.directory)? })
    }

    /// Complains about what is wrong whatever stands beside it.
    fn refuse_syntax(&self) -> Result<(), Trouble> {
        let (_, complaints) = hearth_crm::read(&self.new);
        let of_others = ["no-resource", "no-template"];
        let wrong = complaints.iter().filter(|it| it.level == hearth_crm::Level::Error);
        let wrong: Vec<_> = wrong.filter(|it| !of_others.contains(&it.code)).collect();
        let places = hearth_crm::Places::new(&self.new);
        for complaint in &wrong {
            self.complain(places.of(complaint.at.start), &complaint.title, &complaint.help);
        }
        if wrong.is_empty() { Ok(()) } else { Err(self.refused(wrong.len())) }
    }

    fn complain(&self, (line, column): (usize, usize), title: &str, help: &str) {
        let mut trouble = Trouble::new(Exit::Configuration, title);
        if !help.is_empty() {
            trouble = trouble.help(help);
        }
        trouble.print(&format!("{}:{line}:{column}", self.name));
    }

    fn refused(&self, errors: usize) -> Trouble {
        let errors = crate::view::counted(errors, "error");
        Trouble::new(Exit::Configuration, format!("{errors} in {}: nothing was changed", self.name))
    }

    /// Reads the files with the new text; tells each error with its place.
    fn checked(&self) -> Result<Checked, Trouble> {
        if let Some((at, id)) = other_device(&self.new, &self.old) {
            let place = hearth_crm::Places::new(&self.new).of(at);
            let title = format!("the fence device {id} differs from its definition in this node's resources.crm");
            let help = "fence devices contain passwords, so edit resources.crm directly and run `hearth apply`";
            self.complain(place, &title, help);
            return Err(self.refused(1));
        }
        let sources = self.sources()?;
        let parsed = parse(&sources, &files::System::new(self.directory));
        let errors = parsed.complaints.iter().filter(|it| it.level == Level::Error || it.blocks_changes());
        let (ours, others): (Vec<_>, Vec<_>) = errors.partition(|it| it.file == FileKind::Crm);
        for complaint in &ours {
            let place = files::place(&sources, complaint).unwrap_or((1, 1));
            self.complain(place, &complaint.title, complaint.help.as_deref().unwrap_or_default());
        }
        let old = Sources { crm: Some(self.old.clone()), ..read(self.directory)? };
        let old = parse(&old, &files::System::new(self.directory));
        let is_known = |it: &&Complaint| old.complaints.iter().any(|known| known.title == it.title);
        let warnings = parsed.complaints.iter().filter(|it| it.level != Level::Error && it.file == FileKind::Crm);
        let warnings: Vec<_> = warnings.filter(|it| it.code == NOT_YET || !is_known(it)).collect();
        // This machine lacks the agent, and has one of nearly that name.
        let slips: Vec<_> = warnings.iter().filter(|it| it.code == "unknown-script" && it.fix.is_some()).collect();
        for slip in &slips {
            let place = files::place(&sources, slip).unwrap_or((1, 1));
            let help = slip.help.as_deref().unwrap_or_default();
            self.complain(
                place,
                &slip.title,
                &format!("{help}; if only another node has this device, run the command there"),
            );
        }
        match parsed.config {
            Some(_) if !slips.is_empty() || !ours.is_empty() => Err(self.refused(slips.len() + ours.len())),
            Some(config) => {
                let warnings = warnings.iter().map(|it| it.title.clone()).collect();
                Ok(Checked { config, warnings })
            }
            None if ours.is_empty() => {
                let text = format!("{} errors in other files of {}", others.len(), self.directory.display());
                Err(Trouble::new(Exit::Configuration, text).help("`hearth check` shows them"))
            }
            None => Err(self.refused(ours.len())),
        }
    }

    /// Shows the differences and returns their plan, or `None` if nothing differs.
    fn tells(&self, checked: &Checked) -> Result<Option<Plan>, Trouble> {
        let differences = differences(&self.old, &self.new);
        if differences.is_empty() {
            return Ok(None);
        }
        let plan = Plan::of(self.socket, self.directory, &checked.config)?;
        let told: Vec<String> = differences.iter().map(told).collect();
        let mut text = format!("changes   {}\n", told.join("\n          "));
        text.push_str(&plan.text());
        for (at, warning) in checked.warnings.iter().enumerate() {
            text.push_str(&format!("{} {}\n", if at == 0 { "note     " } else { "         " }, clean(warning)));
        }
        write_out(&text)?;
        Ok(Some(plan))
    }

    /// Checks, shows and carries out the change, and waits until the cluster has kept or reverted it.
    fn make(mut self, how: &ChangeOptions, can_ask: bool) -> Result<Exit, Trouble> {
        let Some(plan) = self.tells(&self.checked()?)? else {
            write_out("nothing differs: nothing was changed\n")?;
            return Ok(Exit::Done);
        };
        plan.refuse_stranded(how.force).map_err(|trouble| trouble.help("nothing was changed"))?;
        if !how.yes && !confirmed(can_ask)? {
            return Err(Trouble::new(Exit::False, "not confirmed: nothing was changed").help("in a script, add --yes"));
        }

        // An older daemon has no history, and reverts nothing.
        let observer = Observer::before_change(self.socket).ok().filter(|_| !how.force && !how.no_revert);
        recorded(self.socket, "hearth configure", || {
            let exit = self.submit(observer.is_some())?;
            match observer.as_ref().map(|observer| observer.wait(None, VERIFIED_WITHIN, true)).transpose()? {
                Some(outcome) if outcome.is_reverted => {
                    write_out(&format!("The change was reverted on all nodes.\n{}\n", clean(&outcome.summary)))?;
                    Err(Trouble::new(Exit::Error, outcome.problem.unwrap_or_default())
                        .help("to keep it, add --no-revert"))
                }
                _ => Ok(exit),
            }
        })
    }

    /// Submits the new text to the cluster, merged with the changes that others have made meanwhile.
    fn submit(&mut self, may_revert: bool) -> Result<Exit, Trouble> {
        for _ in 0..ROUNDS {
            if crm_digest(&self.old) == crm_digest(&self.new) {
                write_out("only comments differ, and `hearth configure` does not distribute comments\n")?;
                return Ok(Exit::Done);
            }
            let (text, previous) = (without_devices(&self.new), may_revert.then(|| without_devices(&self.old)));
            let request = Request::Rewrite { before: crm_digest(&self.old), text, previous };
            let reply = match Connection::open(self.socket, &request)?.hear(Some(WRITTEN_WITHIN))? {
                Heard::Reply(reply) => reply,
                _ => {
                    let text = "hearthd did not respond in time; the change may still take effect";
                    return Err(Trouble::new(Exit::Error, text).help("check with `hearth configure diff FILE`"));
                }
            };
            match reply {
                Reply::Overtaken => self.take_over_theirs()?,
                reply => return said(reply),
            }
        }
        Err(Trouble::new(
            Exit::Error,
            "resources.crm keeps being changed by someone else, so your change was not applied",
        )
        .help("try again"))
    }

    /// Somebody was faster: the own change goes into what that one made.
    fn take_over_theirs(&mut self) -> Result<(), Trouble> {
        let begun = Instant::now();
        let theirs = loop {
            let theirs = read(self.directory)?.crm.unwrap_or_default();
            if crm_digest(&theirs) != crm_digest(&self.old) {
                break theirs;
            }
            if begun.elapsed() >= ARRIVES_WITHIN {
                let text = format!("{CHANGED}, and that change has not reached this node yet");
                return Err(Trouble::new(Exit::Error, text).help("see `hearth status`, and try again"));
            }
            std::thread::sleep(Duration::from_millis(50));
        };
        let merged = merged(&self.old, &self.new, &theirs).map_err(|keys| {
            let mut text = format!("{CHANGED}; the changes conflict, so yours was not applied");
            for key in &keys {
                text.push_str(&format!("\ntheirs: {}", masked(&lines_of(&theirs, key)).trim_end()));
                text.push_str(&format!("\nyours:  {}", masked(&lines_of(&self.new, key)).trim_end()));
            }
            Trouble::new(Exit::False, text).help("merge the two versions, and load the result")
        })?;
        write_out("someone else changed resources.crm in the meantime; both changes are kept\n")?;
        (self.old, self.new) = (theirs, merged);
        self.name = "resources.crm merged with the other change".to_owned();
        self.checked().map(drop)
    }
}

fn told(difference: &Difference) -> String {
    let key = clean(&difference.key);
    match &difference.how {
        How::New => format!("{key} is new"),
        How::Gone => format!("{key} is removed"),
        How::Changed(names) if names.is_empty() => format!("{key} is changed"),
        How::Changed(names) => format!("{key} ({})", clean(&names.join(", "))),
    }
}

/// Asks on the terminal whether to go ahead. Returns false where nobody can be asked.
pub(crate) fn confirmed(can_ask: bool) -> Result<bool, Trouble> {
    if !can_ask || !std::io::stdin().is_terminal() {
        return Ok(false);
    }
    write_out("apply? [y/N] ")?;
    let mut answer = String::new();
    let read = std::io::stdin().lock().read_line(&mut answer);
    Ok(read.is_ok() && matches!(answer.trim(), "y" | "Y" | "yes"))
}

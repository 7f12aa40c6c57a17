//! Pages of docs/ as manual pages: a machine on which Hearth is installed has no docs folder.

use roff::{Inline, Roff, bold, roman};

/// A manual page that is made from a page of docs/, or from one of its sections.
#[derive(Debug)]
pub(crate) struct Manual {
    pub(crate) name: &'static str,
    pub(crate) section: u8,
    line: &'static str,
    /// The section's heading; none: the whole page.
    part: Option<&'static str>,
    text: &'static str,
}

const fn format(name: &'static str, line: &'static str) -> Manual {
    Manual { name, section: 5, line, part: Some(name), text: include_str!("../../../docs/configuration.md") }
}

const fn guide(name: &'static str, line: &'static str, text: &'static str) -> Manual {
    Manual { name, section: 7, line, part: None, text }
}

/// All of them. A guide is called `hearth-` and the name of its file.
pub(crate) const MANUALS: &[Manual] = &[
    format("ha.cf", "nodes, heartbeats and failover of a Hearth cluster"),
    format("haresources", "what a Hearth cluster runs"),
    format("authkeys", "keys of a Hearth cluster"),
    format("resources.crm", "fence devices of a Hearth cluster in crm syntax"),
    guide("hearth-install", "requirements and files", include_str!("../../../docs/install.md")),
    guide("hearth-split-brain", "what nodes do that lose each other", include_str!("../../../docs/split-brain.md")),
    guide("hearth-fencing", "switching lost nodes off", include_str!("../../../docs/fencing.md")),
    guide("hearth-watchdog", "nodes that reset themselves", include_str!("../../../docs/watchdog.md")),
    guide("hearth-shared-disk", "poison pill and disk tiebreaker", include_str!("../../../docs/shared-disk.md")),
    guide("hearth-services", "databases and web servers", include_str!("../../../docs/services.md")),
    guide("hearth-load-balancing", "virtual servers (LVS)", include_str!("../../../docs/load-balancing.md")),
    guide("hearth-operations", "moves, changes, upgrades, backups", include_str!("../../../docs/operations.md")),
    guide("hearth-troubleshooting", "symptoms, events, remedies", include_str!("../../../docs/troubleshooting.md")),
    guide("hearth-test-your-cluster", "five tests", include_str!("../../../docs/test-your-cluster.md")),
    guide(
        "hearth-watching",
        "terminal, browser, Prometheus, load balancers",
        include_str!("../../../docs/watching.md"),
    ),
    guide("hearth-alerts", "programs that are called", include_str!("../../../docs/alerts.md")),
    guide("hearth-crm", "configurations of Pacemaker", include_str!("../../../docs/crm.md")),
    guide("hearth-native-agents", "addresses and file systems", include_str!("../../../docs/native-agents.md")),
    guide("hearth-cli", "commands, exit codes, JSON", include_str!("../../../docs/cli.md")),
];

/// Columns that say what the row is about: their cells need no name in front.
const PLAIN: &[&str] = &["", "meaning", "does", "says", "holds", "form", "value", "do"];

impl Manual {
    /// The page for man(1).
    pub(crate) fn render(&self) -> String {
        let mut page = Roff::new();
        page.control("TH", [self.name, &self.section.to_string()]);
        page.control("SH", ["NAME"]).text([roman(format!("{} - {}", self.name, self.line))]);
        page.control("SH", ["DESCRIPTION"]);
        let (text, top) = match self.part {
            Some(part) => (section(self.text, part), 2),
            None => (self.text, 1),
        };
        let lines: Vec<&str> = text.lines().collect();
        let mut at = 0;
        while at < lines.len() {
            at += self.block(&lines[at..], top, &mut page);
        }
        let others = MANUALS.iter().filter(|other| other.name != self.name);
        let others = others.map(|other| format!(", {}({})", other.name, other.section)).collect::<String>();
        page.control("SH", ["SEE ALSO"]).text([roman(format!("hearth(1), hearthd(8){others}"))]);
        page.render()
    }

    /// Writes the block that begins with the first line; gives the number of its lines.
    fn block(&self, lines: &[&str], top: usize, page: &mut Roff) -> usize {
        let first = lines[0];
        let run = |belongs: fn(&str) -> bool| lines.iter().take_while(|line| belongs(line)).count();
        if first.trim().is_empty() {
            return 1;
        }
        if let Some(title) = first.strip_prefix('#') {
            let level = 1 + title.chars().take_while(|c| *c == '#').count();
            let title = title.trim_start_matches('#').trim();
            match level.saturating_sub(top) {
                0 => {}
                1 => _ = page.control("SH", [title.to_uppercase().as_str()]),
                _ => _ = page.control("SS", [title]),
            }
            return 1;
        }
        if first.starts_with("    ") {
            let mut count = run(|line| line.starts_with("    ") || line.trim().is_empty());
            while lines[count - 1].trim().is_empty() {
                count -= 1;
            }
            page.control("PP", []).control("RS", ["4"]).control("nf", []);
            for line in &lines[..count] {
                page.text([roman(line.strip_prefix("    ").unwrap_or_default())]);
            }
            page.control("fi", []).control("RE", []);
            return count;
        }
        if first.starts_with('|') {
            let count = run(|line| line.starts_with('|'));
            self.table(&lines[..count], page);
            return count;
        }
        let number = first.split_once(". ").filter(|(number, _)| number.parse::<u8>().is_ok());
        let (mark, begin) = match (first.strip_prefix("* "), number) {
            (Some(rest), _) => (Some("\\(bu".to_owned()), rest),
            (_, Some((number, rest))) => (Some(format!("{number}.")), rest),
            // Behind the example of an item.
            _ if first.starts_with("  ") => (Some("\"\"".to_owned()), first.trim_start()),
            _ => (None, first),
        };
        match mark {
            Some(mark) => page.control("IP", [mark.as_str(), "4"]),
            None => page.control("PP", []),
        };
        let more = lines[1..].iter().take_while(|line| goes_on(line)).count();
        let text: Vec<&str> = std::iter::once(begin).chain(lines[1..=more].iter().map(|line| line.trim())).collect();
        page.text(self.inlines(&text.join(" ")));
        1 + more
    }

    /// One entry a row: its first cell, then the others, with the names of their columns where these say something.
    fn table(&self, rows: &[&str], page: &mut Roff) {
        let heads = cells(rows[0]);
        for row in rows.iter().skip(2).map(|row| cells(row)) {
            let (first, rest) = row.split_first().expect("a row has a cell");
            page.control("TP", []).text(self.inlines(first));
            let told: Vec<(&String, &String)> =
                heads.iter().skip(1).zip(rest).filter(|(_, cell)| !cell.is_empty()).collect();
            for (index, (head, cell)) in told.into_iter().enumerate() {
                if index > 0 {
                    page.control("br", []);
                }
                let named = rest.len() > 1 && !PLAIN.contains(&head.as_str());
                page.text(self.inlines(&if named { format!("{head}: {cell}") } else { cell.clone() }));
            }
        }
    }

    /// Code and what is strong in bold; links by the manual page that they lead to.
    fn inlines(&self, text: &str) -> Vec<Inline> {
        let (mut done, mut piece, mut code, mut strong) = (Vec::new(), String::new(), false, false);
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            let marks = if letter == '`' { 1 } else { usize::from(!code && rest.starts_with("**")) * 2 };
            if marks > 0 {
                let part = std::mem::take(&mut piece);
                done.extend((!part.is_empty()).then(|| if code || strong { bold(part) } else { roman(part) }));
                (code, strong) = if marks == 1 { (!code, strong) } else { (code, !strong) };
                rest = &rest[marks..];
                continue;
            }
            if let Some((shown, target, behind)) = (!code).then(|| link(rest)).flatten() {
                // What a link shows may be code itself.
                piece.push_str(&shown.replace('`', ""));
                piece.extend(self.leads_to(target).map(|page| format!(" [{page}]")));
                rest = behind;
                continue;
            }
            piece.push(letter);
            rest = &rest[letter.len_utf8()..];
        }
        done.extend((!piece.is_empty()).then(|| roman(piece)));
        done
    }

    /// The manual page of a link's target, unless it is this one.
    fn leads_to(&self, target: &str) -> Option<String> {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let stem = file.strip_suffix(".md")?;
        let page = MANUALS.iter().find(|page| match page.part {
            Some(part) => stem == "configuration" && (anchor.is_empty() || part.replace('.', "") == anchor),
            None => page.name.strip_prefix("hearth-") == Some(stem),
        })?;
        (page.name != self.name).then(|| format!("{}({})", page.name, page.section))
    }
}

/// The text below a heading of the second level.
fn section<'a>(text: &'a str, title: &str) -> &'a str {
    let head = format!("\n## {title}\n");
    let begin = text.find(&head).map_or(text.len(), |at| at + head.len());
    let rest = &text[begin..];
    rest.find("\n## ").map_or(rest, |end| &rest[..end])
}

/// Whether a line goes on with the paragraph or the item above it.
fn goes_on(line: &str) -> bool {
    let numbered = line.split_once(". ").is_some_and(|(number, _)| number.parse::<u8>().is_ok());
    !(line.trim().is_empty() || numbered || line.starts_with(['#', '|']) || line.starts_with("* "))
}

/// Cells of a row, in which `\|` is a letter.
fn cells(row: &str) -> Vec<String> {
    let row = row.trim().trim_start_matches('|').replace("\\|", "\u{1}");
    let row = row.strip_suffix('|').unwrap_or(&row);
    row.split('|').map(|cell| cell.trim().replace('\u{1}', "|")).collect()
}

/// What a link shows and leads to, and the text behind it.
fn link(text: &str) -> Option<(&str, &str, &str)> {
    let (shown, rest) = text.strip_prefix('[')?.split_once("](")?;
    let (target, behind) = rest.split_once(')')?;
    (!shown.contains('[')).then_some((shown, target, behind))
}

//! Tables with aligned columns.

use crate::page::{Page, Tone, clean};

/// The text of a cell, and its tone if it has one.
pub(crate) type Cell = (String, Option<Tone>);

/// Appends a table to a page. Columns are as wide as their widest cell, and no line ends with a space.
pub(crate) fn draw<const N: usize>(page: &mut Page, header: [&str; N], rows: Vec<[Cell; N]>) {
    let header = header.map(|title| (title.to_owned(), Some(Tone::Head)));
    let rows: Vec<[Cell; N]> = std::iter::once(header).chain(rows).collect();
    let length = |text: &str| clean(text).chars().count();
    let widths: [usize; N] = std::array::from_fn(|at| rows.iter().map(|row| length(&row[at].0)).max().unwrap_or(0));
    for row in &rows {
        let mut padding = 0;
        for ((text, tone), width) in row.iter().zip(widths) {
            if !text.is_empty() {
                page.put(&" ".repeat(std::mem::take(&mut padding)));
                match tone {
                    Some(tone) => page.tone(*tone, text),
                    None => page.put(text),
                };
            }
            padding += width - length(text) + 2;
        }
        page.end();
    }
}

//! Tables with aligned columns.

use crate::page::{Page, Tone};
use crate::printable::sanitize;

/// The text of a table cell, and its optional highlighting.
pub type Cell = (String, Option<Tone>);

/// Appends a table to a page. Columns are as wide as their widest cell, and no line ends with a space.
pub fn draw_table<const N: usize>(page: &mut Page, header: [&str; N], rows: Vec<[Cell; N]>) {
    let header = header.map(|title| (title.to_owned(), Some(Tone::Heading)));
    let rows: Vec<[Cell; N]> = std::iter::once(header).chain(rows).collect();

    let length = |text: &str| sanitize(text).chars().count();
    let column_width = |column: usize| rows.iter().map(|row| length(&row[column].0)).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(column_width);

    for row in &rows {
        let mut padding = 0;
        for ((text, tone), width) in row.iter().zip(widths) {
            if !text.is_empty() {
                page.push(&" ".repeat(std::mem::take(&mut padding)));
                match tone {
                    Some(tone) => page.push_styled(*tone, text),
                    None => page.push(text),
                };
            }
            padding += width - length(text) + 2;
        }
        page.end_line();
    }
}

//! Human-readable output: headings, name-value lists, aligned tables and notes.

use anstyle::{AnsiColor, Style};
use unicode_width::UnicodeWidthStr;

const COLUMN_GAP: &str = "  ";
const DIM: Style = Style::new().dimmed();
const STRONG: Style = Style::new().bold();

/// One line of styled text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    text: String,
    style: Style,
}

impl Cell {
    pub(crate) fn plain(text: impl ToString) -> Self {
        Cell::of(text, Style::new())
    }

    /// Green text, for a healthy state.
    pub(crate) fn good(text: impl ToString) -> Self {
        Cell::of(text, AnsiColor::Green.on_default())
    }

    /// Red text, for a problem.
    pub(crate) fn bad(text: impl ToString) -> Self {
        Cell::of(text, AnsiColor::Red.on_default())
    }

    pub(crate) fn dim(text: impl ToString) -> Self {
        Cell::of(text, DIM)
    }

    /// Bold text.
    pub(crate) fn strong(text: impl ToString) -> Self {
        Cell::of(text, STRONG)
    }

    /// The value, or `-` if it is `None`.
    pub(crate) fn or_dash(value: Option<impl ToString>) -> Self {
        value.map_or_else(|| Cell::dim("-"), Cell::plain)
    }

    pub(crate) fn dash_if_empty(text: &str) -> Self {
        Cell::or_dash(Some(text).filter(|text| !text.is_empty()))
    }

    /// A count that should be zero.
    pub(crate) fn problem_count(count: u64) -> Self {
        if count == 0 { Cell::good(0) } else { Cell::bad(count) }
    }

    fn of(text: impl ToString, style: Style) -> Self {
        // Escape control characters, so that data can neither break the line nor inject terminal escape sequences.
        let safe = |letter: char| {
            if letter.is_control() {
                letter.escape_default().to_string()
            } else {
                letter.into()
            }
        };
        Cell {
            text: text.to_string().chars().map(safe).collect(),
            style,
        }
    }
}

/// The lines of a command's human-readable output.
#[derive(Debug, Default)]
pub(crate) struct Page {
    lines: Vec<String>,
}

impl Page {
    /// Adds a heading, after a blank line unless it is at the top.
    pub(crate) fn heading(&mut self, text: &str) {
        if !self.lines.is_empty() {
            self.lines.push(String::new());
        }
        self.lines.push(paint(text, STRONG));
    }

    /// Adds aligned name-value pairs, one per line.
    pub(crate) fn fields(&mut self, fields: impl IntoIterator<Item = (&'static str, Cell)>) {
        let fields: Vec<_> = fields.into_iter().collect();
        let width = fields.iter().map(|(name, _)| name.width()).max().unwrap_or(0);
        for (name, cell) in fields {
            let name = paint(&format!("{name:width$}"), DIM);
            self.lines
                .push(format!("{name}{COLUMN_GAP}{}", paint(&cell.text, cell.style)));
        }
    }

    /// Adds a table, unless it has no rows. A column whose name starts with `>` is right-aligned.
    pub(crate) fn table(&mut self, columns: &[&str], rows: Vec<Vec<Cell>>) {
        if rows.is_empty() {
            return;
        }
        let names: Vec<&str> = columns.iter().map(|name| name.trim_start_matches('>')).collect();
        let widths: Vec<usize> = (names.iter().enumerate())
            .map(|(index, name)| {
                let cells = rows.iter().filter_map(|row| row.get(index));
                cells.map(|cell| cell.text.width()).max().unwrap_or(0).max(name.width())
            })
            .collect();
        let head = names.iter().map(|name| Cell::of(name.to_uppercase(), STRONG)).collect();
        for row in std::iter::once(head).chain(rows) {
            let mut line = String::new();
            for (index, cell) in row.iter().enumerate() {
                let width = widths.get(index).copied().unwrap_or(0);
                let pad = " ".repeat(width.saturating_sub(cell.text.width()));
                let text = paint(&cell.text, cell.style);
                let is_last = index + 1 == row.len();
                match columns.get(index).is_some_and(|name| name.starts_with('>')) {
                    true => line += &format!("{pad}{text}"),
                    false if is_last => line += &text,
                    false => line += &format!("{text}{pad}"),
                }
                if !is_last {
                    line += COLUMN_GAP;
                }
            }
            self.lines.push(line);
        }
    }

    pub(crate) fn line(&mut self, cell: Cell) {
        self.lines.push(paint(&cell.text, cell.style));
    }

    /// Adds a heading and its lines, unless there are no lines.
    pub(crate) fn section(&mut self, heading: &str, lines: &[String], cell: fn(String) -> Cell) {
        if !lines.is_empty() {
            self.heading(heading);
        }
        lines.iter().for_each(|line| self.line(cell(line.clone())));
    }

    pub(super) fn render(self) -> String {
        self.lines.into_iter().map(|line| line + "\n").collect()
    }
}

fn paint(text: &str, style: Style) -> String {
    // The default style writes no escape sequences.
    format!("{style}{text}{style:#}")
}

/// Builds a [`Page::table`] column by column, with one row per item.
#[must_use]
pub(crate) struct Table<'a, T> {
    items: &'a [T],
    columns: Vec<&'static str>,
    rows: Vec<Vec<Cell>>,
}

impl<'a, T> Table<'a, T> {
    pub(crate) fn of(items: &'a [T]) -> Self {
        let (columns, rows) = (Vec::new(), vec![Vec::new(); items.len()]);
        Table { items, columns, rows }
    }

    /// A `name` that starts with `>` aligns the column to the right.
    pub(crate) fn column(mut self, name: &'static str, cell: impl Fn(&T) -> Cell) -> Self {
        self.columns.push(name);
        for (row, item) in self.rows.iter_mut().zip(self.items) {
            row.push(cell(item));
        }
        self
    }

    pub(crate) fn draw(self, page: &mut Page) {
        page.table(&self.columns, self.rows);
    }
}

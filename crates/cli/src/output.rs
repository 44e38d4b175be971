//! Output: tables for people, JSON for programs. Data goes to stdout, messages to the person go to stderr.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use serde::Serialize;
use ticketrail_client::command_line::is_control;

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Format {
    /// A table, for people
    #[default]
    Table,
    /// One JSON document; lists are an array
    Json,
    /// One JSON document on each line
    Jsonl,
}

/// One row of a list.
pub trait Row: Serialize {
    /// The headings of the columns.
    const COLUMNS: &'static [&'static str];
    /// The cells of the row, one for each column.
    fn cells(&self) -> Vec<String>;
}

/// One object with all its fields.
pub trait Card: Serialize {
    /// The names and values, in the order in which they are printed.
    fn fields(&self) -> Vec<(&'static str, String)>;
}

/// Prints a list. On a terminal, long text in the last column of a table is cut to the width of the terminal.
pub fn list<R: Row>(format: Format, rows: &[R]) -> io::Result<()> {
    let text = list_text(format, rows)?;
    match terminal_width().filter(|_| format == Format::Table && R::COLUMNS.last() == Some(&"BODY")) {
        Some(width) => print(&without_overhang(&text, width)),
        None => print(&text),
    }
}

/// A list that is printed part by part, so that it may have any length. It reads as [`list`] prints it.
pub struct Listing {
    format: Format,
    has_begun: bool,
}

impl Listing {
    /// A list of which nothing is printed yet.
    pub fn new(format: Format) -> Self {
        Self { format, has_begun: false }
    }

    /// The text for the next rows.
    pub fn part<R: Row>(&mut self, rows: &[R]) -> io::Result<String> {
        if rows.is_empty() {
            return Ok(String::new());
        }
        let text = list_text(self.format, rows)?;
        let open = text.trim_end_matches("\n]\n");
        Ok(match (self.format, std::mem::replace(&mut self.has_begun, true)) {
            (Format::Table, true) => text.split_once('\n').unwrap_or_default().1.to_owned(),
            (Format::Json, true) => open.replacen('[', ",", 1),
            (Format::Json, false) => open.to_owned(),
            (Format::Table, false) | (Format::Jsonl, _) => text,
        })
    }

    /// The text after the last row.
    pub fn end<R: Row>(self) -> io::Result<String> {
        match (self.format, self.has_begun) {
            (_, false) => list_text::<R>(self.format, &[]),
            (Format::Json, true) => Ok("\n]\n".to_owned()),
            (Format::Table | Format::Jsonl, true) => Ok(String::new()),
        }
    }
}

/// The width of the terminal on stdout. `None`: stdout is not a terminal.
fn terminal_width() -> Option<usize> {
    let (width, _) = io::stdout().is_terminal().then(crossterm::terminal::size)?.ok()?;
    Some(width.into()).filter(|width| *width > 0)
}

/// Cuts lines to `width`, but only in the last column. Tokens and ids stay complete, so that they can be copied.
fn without_overhang(table: &str, width: usize) -> String {
    let last = table.lines().next().and_then(|heads| heads.rfind("  ")).map_or(0, |gap| gap + 2);
    table.lines().map(|line| cut(line, width.max(last + BODY_LEAST)) + "\n").collect()
}

/// How many characters of a body the narrowest terminal shows.
const BODY_LEAST: usize = 8;

/// Prints one object.
pub fn card<C: Card>(format: Format, card: &C) -> io::Result<()> {
    print(&card_text(format, card)?)
}

/// The text of a whole list.
pub fn list_text<R: Row>(format: Format, rows: &[R]) -> io::Result<String> {
    Ok(match format {
        Format::Table => table(R::COLUMNS.iter().map(|head| (*head).to_owned()), rows.iter().map(Row::cells)),
        Format::Json => json(format, &rows)?,
        Format::Jsonl => rows.iter().map(|row| json(format, row)).collect::<io::Result<_>>()?,
    })
}

fn card_text<C: Card>(format: Format, card: &C) -> io::Result<String> {
    Ok(match format {
        Format::Table => {
            let fields = card.fields();
            let width = fields.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
            fields.iter().map(|(name, value)| format!("{name:width$}  {}\n", one_line(value))).collect()
        }
        Format::Json | Format::Jsonl => json(format, card)?,
    })
}

/// Formats columns with two spaces between them and no borders, so that they are easy to read and to cut.
fn table(heads: impl Iterator<Item = String>, rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut table = comfy_table::Table::new();
    table.load_style(comfy_table::presets::NOTHING).set_header(heads);
    for row in rows {
        // A line end in a cell would look like a row of its own.
        let shown = |cell: String| if cell.is_empty() { "-".to_owned() } else { cut(&cell, usize::MAX - 1) };
        table.add_row(row.into_iter().map(shown));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// Writes to stdout. It is no failure if the reader is gone, as with `head`.
pub fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        done => done,
    }
}

/// Prints a message to the person, on stderr. It may hold the text of others.
pub fn say(text: impl std::fmt::Display) {
    say_lines(&continued(&text.to_string()));
}

/// The same for a message whose line ends are all our own.
pub fn say_lines(text: &str) {
    // stderr may be closed.
    let _ = writeln!(io::stderr().lock(), "{}", harmless(text));
}

/// Marks the further lines of a text, so that none of them can pose as a message of its own.
pub(crate) fn continued(text: &str) -> String {
    text.replace('\n', "\n  | ")
}

/// A duration as text for people, in its two largest units: `1h 5m`, `12s`, `350ms`.
pub fn short(duration: Duration) -> String {
    let rounded = match duration {
        d if d >= Duration::from_secs(3_600) => Duration::from_secs(d.as_secs() / 60 * 60),
        d if d >= Duration::from_secs(10) => Duration::from_secs(d.as_secs()),
        d => Duration::from_millis(u64::try_from(d.as_millis()).unwrap_or(u64::MAX)),
    };
    humantime::format_duration(rounded).to_string()
}

/// The last millisecond of the year 9999, after which RFC 3339 has no time.
const LAST: Duration = Duration::from_millis(253_402_300_799_999);

/// A time as RFC 3339 in UTC, to the millisecond.
pub fn timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time.clamp(SystemTime::UNIX_EPOCH, SystemTime::UNIX_EPOCH + LAST)).to_string()
}

/// Milliseconds, for JSON.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A JSON document with its line end; on one line for [`Format::Jsonl`].
pub fn json(format: Format, value: &impl Serialize) -> io::Result<String> {
    let text = match format {
        Format::Table | Format::Json => serde_json::to_string_pretty(value)?,
        Format::Jsonl => serde_json::to_string(value)?,
    };
    Ok(with_escapes(&text) + "\n")
}

/// Escapes the control characters that JSON and TOML allow between double quotes. Tabs and line ends stay.
pub fn with_escapes(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match is_control(c) && !matches!(c, '\n' | '\r' | '\t') {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => escaped.push(c),
        }
    }
    escaped
}

/// Makes text from other people safe for a terminal. Escape sequences in it could move the cursor, or do worse.
pub fn harmless(text: &str) -> String {
    let shown = |c: char| if is_control(c) && !matches!(c, '\n' | '\t') { '\u{fffd}' } else { c };
    text.chars().map(shown).collect()
}

/// The same for a value that has its own line. What would change how the lines look is shown as in a program: `\n`, `\u{202e}`.
pub fn one_line(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if is_control(c) { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}

/// Cuts text to `width` characters, and shows line ends as spaces.
pub fn cut(text: &str, width: usize) -> String {
    let shown = |c: char| {
        if c.is_control() {
            ' '
        } else if is_control(c) {
            '\u{fffd}'
        } else {
            c
        }
    };
    let clean: String = text.chars().map(shown).take(width + 1).collect();
    if clean.chars().count() <= width {
        return clean;
    }
    clean.chars().take(width.saturating_sub(1)).collect::<String>() + "…"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_cut_to_the_terminal_and_a_token_is_not() {
        let table = "ID   TOKEN       BODY\n1.1  AQAAAAEAAA  a long story of a table\n";
        assert_eq!(without_overhang(table, 30), "ID   TOKEN       BODY\n1.1  AQAAAAEAAA  a long story…\n");
        assert_eq!(without_overhang(table, 10), "ID   TOKEN       BODY\n1.1  AQAAAAEAAA  a long …\n");
    }

    #[derive(Serialize)]
    struct Pair {
        name: &'static str,
        ready: u64,
    }

    impl Row for Pair {
        const COLUMNS: &'static [&'static str] = &["NAME", "READY"];
        fn cells(&self) -> Vec<String> {
            vec![self.name.to_owned(), self.ready.to_string()]
        }
    }

    impl Card for Pair {
        fn fields(&self) -> Vec<(&'static str, String)> {
            vec![("name", self.name.to_owned()), ("messages ready", self.ready.to_string())]
        }
    }

    const PAIRS: [Pair; 2] = [Pair { name: "orders", ready: 12 }, Pair { name: "", ready: 0 }];

    #[test]
    fn a_table_is_as_short_as_it_can_be() {
        let text = list_text(Format::Table, &PAIRS).expect("text");
        assert_eq!(text, "NAME    READY\norders  12\n-       0\n");
    }

    #[test]
    fn an_empty_list_is_its_heads_or_an_empty_array() {
        assert_eq!(list_text::<Pair>(Format::Table, &[]).expect("text"), "NAME  READY\n");
        assert_eq!(list_text::<Pair>(Format::Json, &[]).expect("text"), "[]\n");
        assert_eq!(list_text::<Pair>(Format::Jsonl, &[]).expect("text"), "");
    }

    #[test]
    fn json_and_jsonl_hold_the_same() {
        let json: serde_json::Value =
            serde_json::from_str(&list_text(Format::Json, &PAIRS).expect("text")).expect("json");
        let jsonl = list_text(Format::Jsonl, &PAIRS).expect("text");
        let lines: Vec<serde_json::Value> =
            jsonl.lines().map(|line| serde_json::from_str(line).expect("json")).collect();
        assert_eq!(json, serde_json::Value::Array(lines));
        assert_eq!(jsonl.lines().next(), Some(r#"{"name":"orders","ready":12}"#));
    }

    #[test]
    fn a_list_in_parts_reads_as_a_whole_one() {
        let rows = [Pair { name: "orders", ready: 12 }, Pair { name: "emails", ready: 0 }];
        for format in [Format::Table, Format::Json, Format::Jsonl] {
            let mut listing = Listing::new(format);
            let parts = [&rows[..0], &rows[..1], &rows[1..]].map(|part| listing.part(part).expect("text")).concat();
            assert_eq!(parts + &listing.end::<Pair>().expect("text"), list_text(format, &rows).expect("text"));
            assert_eq!(Listing::new(format).end::<Pair>().ok(), list_text::<Pair>(format, &[]).ok());
        }
    }

    #[test]
    fn a_card_lines_its_values_up() {
        let text = card_text(Format::Table, &PAIRS[0]).expect("text");
        assert_eq!(text, "name            orders\nmessages ready  12\n");
        let json = card_text(Format::Json, &PAIRS[0]).expect("text");
        assert!(json.starts_with("{\n"), "an object and no array: {json}");
    }

    #[test]
    fn text_of_others_cannot_look_like_a_line_or_turn_it_round() {
        let status = "PAID\nphase  completed\u{202e}\u{1b}[2J";
        assert_eq!(one_line(status), r"PAID\nphase  completed\u{202e}\u{1b}[2J");
        assert_eq!(harmless(status), "PAID\nphase  completed\u{fffd}\u{fffd}[2J");
        assert_eq!(cut(status, 100), "PAID phase  completed\u{fffd} [2J");
        assert_eq!(one_line("Bestellung 7/ä|€"), "Bestellung 7/ä|€");
    }

    #[test]
    fn durations_and_texts_are_cut_for_people() {
        assert_eq!(short(Duration::from_millis(350)), "350ms");
        assert_eq!(short(Duration::from_millis(12_345)), "12s");
        assert_eq!(short(Duration::from_secs(3_905)), "1h 5m");
        assert_eq!(cut("short", 5), "short");
        assert_eq!(cut("longer", 5), "long…");
        assert_eq!(cut("a\nb", 5), "a b");
        assert_eq!(timestamp(SystemTime::UNIX_EPOCH), "1970-01-01T00:00:00.000Z");
    }
}

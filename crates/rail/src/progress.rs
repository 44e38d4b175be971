//! A progress bar on stderr. It is drawn only on a terminal, and leaves nothing behind.

use std::io::{self, IsTerminal as _, Write as _};

/// The width of the bar, in characters.
const WIDTH: usize = 24;

/// Returns to the start of the line, and erases it.
const ERASE: &str = "\r\x1b[K";

/// A line that is drawn again and again. Drop it before anything else is printed.
pub(crate) struct Progress {
    is_shown: bool,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self { is_shown: io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb") }
    }

    /// Shows work whose end is known.
    pub(crate) fn bar(&self, what: &str, done: usize, total: usize) {
        self.draw(&bar(what, done, total));
    }

    /// Shows work whose end is not known.
    pub(crate) fn count(&self, what: &str, done: usize) {
        self.draw(&format!("{what} {done}"));
    }

    fn draw(&self, line: &str) {
        if self.is_shown {
            // stderr may be closed.
            let _ = io::stderr().write_all(format!("{ERASE}{line}").as_bytes());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.draw("");
    }
}

fn bar(what: &str, done: usize, total: usize) -> String {
    let filled = (done.min(total) * WIDTH).checked_div(total).unwrap_or(WIDTH);
    format!("{what} [{:WIDTH$}] {done}/{total}", "=".repeat(filled))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_full_only_at_the_end() {
        assert_eq!(bar("moving", 0, 200), "moving [                        ] 0/200");
        assert_eq!(bar("moving", 199, 200), "moving [======================= ] 199/200");
        assert_eq!(bar("moving", 200, 200), "moving [========================] 200/200");
        assert_eq!(bar("moving", 0, 0), "moving [========================] 0/0");
    }
}

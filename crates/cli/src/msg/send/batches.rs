//! Reads the messages of `--lines` and `--jsonl` from an input of any length, and gives them out in batches as they arrive.

use std::fs::File;
use std::io::{Read, Seek as _, SeekFrom};
use std::time::Duration;

use ticketrail_client::NewMessage;
use ticketrail_input::{Lines, Mistake, limits};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::Send;
use crate::msg::line as json_line;

/// Messages in one batch. This and the size are well below the server's limits of 1,000 and 4 MiB.
const MESSAGES: usize = 500;
const BYTES: usize = 2 << 20;
/// How long a line waits for others to fill its batch.
const LINGER: Duration = Duration::from_millis(250);
/// How many lines are read ahead. Each may have 4 MiB.
const AHEAD: usize = 16;

/// A message, with its line's number and size.
pub(super) struct Line {
    pub(super) number: u64,
    pub(super) bytes: usize,
    pub(super) message: NewMessage,
}

/// The messages of an input.
pub(super) fn lines<'a>(input: impl Read + 'a, args: &'a Send) -> impl Iterator<Item = Result<Line, Mistake>> {
    let read = |line: ticketrail_input::Line| {
        let (number, bytes) = (line.number, line.bytes.len());
        let message = if args.jsonl {
            let message = json_line::parse(&line.bytes, &args.queue).map_err(|what| Mistake::new(number, what))?;
            if args.without_dedup { message.without_dedup() } else { message }
        } else {
            NewMessage::new(line.bytes)
        };
        Ok(Line { number, bytes, message: args.message(message) })
    };
    Lines::new(input, if args.jsonl { limits::JSON_LINE } else { limits::BODY })
        .filter(|line| !(args.jsonl && line.as_ref().is_ok_and(|line| json_line::is_blank(&line.bytes))))
        .map(move |line| line.and_then(read))
}

/// Reads all of a file that can be read twice, so that a mistake in its last line is found before the first one is sent.
fn check(mut file: &File, args: &Send) -> Result<(), Mistake> {
    let is_regular = file.metadata().is_ok_and(|it| it.is_file());
    let Some(start) = file.stream_position().ok().filter(|_| is_regular) else { return Ok(()) };
    lines(file, args).try_for_each(|line| line.map(drop))?;
    let again = file.seek(SeekFrom::Start(start));
    again
        .map(drop)
        .map_err(|error| Mistake::new(0, format!("expected to read it a second time, but that failed: {error}")))
}

/// The batches of an input.
pub(super) struct Batches {
    lines: mpsc::Receiver<Result<Line, Mistake>>,
    /// The line that did not fit into the last batch.
    held: Option<Line>,
    has_ended: bool,
}

impl Batches {
    pub(super) fn read(file: File, args: Send) -> Self {
        let (tell, told) = mpsc::channel(AHEAD);
        // A read cannot be interrupted, so this thread ends with its input or with the program.
        std::thread::spawn(move || match check(&file, &args) {
            Ok(()) => lines(&file, &args).try_for_each(|line| tell.blocking_send(line).ok()),
            Err(mistake) => tell.blocking_send(Err(mistake)).ok(),
        });
        Self { lines: told, held: None, has_ended: false }
    }

    /// Whether the last batch has been given out.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// The next batch, which is empty only at the end. After a mistake, nothing of its batch is given out.
    pub(super) async fn next(&mut self) -> Result<Vec<Line>, Mistake> {
        let first = match self.held.take() {
            Some(held) => Some(held),
            None => self.lines.recv().await.transpose()?,
        };
        let deadline = Instant::now() + LINGER;
        let (mut batch, mut bytes, mut next) = (Vec::new(), 0, first);
        while let Some(line) = next {
            bytes += line.bytes;
            if batch.len() == MESSAGES || (bytes > BYTES && !batch.is_empty()) {
                self.held = Some(line);
                return Ok(batch);
            }
            batch.push(line);
            let Ok(arrived) = timeout_at(deadline, self.lines.recv()).await else { return Ok(batch) };
            next = arrived.transpose()?;
        }
        self.has_ended = true;
        Ok(batch)
    }
}

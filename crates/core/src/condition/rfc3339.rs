//! The `date-time` of RFC 3339, such as `2030-01-31T09:30:00.25+01:00`.

#![expect(clippy::arithmetic_side_effects, reason = "no field has more than four digits, so all fits into 50 bits")]

/// Milliseconds since 1970, rounded up, and 0 for an earlier time. A leap second counts as the second after it.
pub(super) fn milliseconds(text: &[u8]) -> Option<u64> {
    let mut text = Text(text);
    let year = text.number(4, 9999)?;
    let month = text.after(b"-")?.number(2, 12).filter(|month| *month > 0)?;
    let day = text.after(b"-")?.number(2, days_in(year, month)).filter(|day| *day > 0)?;
    let minutes = text.after(b"Tt")?.hours_and_minutes()?;
    let seconds = text.after(b":")?.number(2, 60)?;
    let fraction = if text.after(b".").is_some() { text.fraction_ms()? } else { 0 };
    let offset = if text.after(b"Zz").is_some() {
        0
    } else if text.after(b"+").is_some() {
        text.hours_and_minutes()?
    } else {
        -text.after(b"-")?.hours_and_minutes()?
    };
    let days = days_since_1970(year, month, day);
    let since_1970 = ((days * 24 * 60 + minutes - offset) * 60 + seconds) * 1000 + fraction;
    text.0.is_empty().then(|| u64::try_from(since_1970).unwrap_or(0))
}

pub(super) fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    days_before(year) - days_before(1970) + (1..month).map(|month| days_in(year, month)).sum::<i64>() + day - 1
}

/// From the start of the year 0, which is a leap year.
fn days_before(year: i64) -> i64 {
    year * 365 + (year + 3) / 4 - (year + 99) / 100 + (year + 399) / 400
}

pub(super) fn days_in(year: i64, month: i64) -> i64 {
    match month {
        2 => days_before(year + 1) - days_before(year) - (365 - 28),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// What is still to be read.
pub(super) struct Text<'a>(pub(super) &'a [u8]);

impl Text<'_> {
    /// Takes one byte, if it is among `signs`.
    pub(super) fn after(&mut self, signs: &[u8]) -> Option<&mut Self> {
        (_, self.0) = self.0.split_first().filter(|(first, _)| signs.contains(first))?;
        Some(self)
    }

    pub(super) fn number(&mut self, width: usize, most: i64) -> Option<i64> {
        let (digits, rest) = self.0.split_at_checked(width)?;
        self.0 = rest;
        digits.iter().all(u8::is_ascii_digit).then(|| value(digits.iter())).filter(|number| *number <= most)
    }

    /// In minutes.
    fn hours_and_minutes(&mut self) -> Option<i64> {
        Some(self.number(2, 23)? * 60 + self.after(b":")?.number(2, 59)?)
    }

    pub(super) fn fraction_ms(&mut self) -> Option<i64> {
        let (digits, rest) = self.0.split_at_checked(self.0.iter().take_while(|byte| byte.is_ascii_digit()).count())?;
        self.0 = rest;
        let has_more = digits.iter().skip(3).any(|digit| *digit != b'0');
        (!digits.is_empty()).then(|| value(digits.iter().chain(b"00").take(3)) + i64::from(has_more))
    }
}

fn value<'a>(digits: impl Iterator<Item = &'a u8>) -> i64 {
    digits.fold(0, |value, digit| value * 10 + i64::from(digit - b'0'))
}

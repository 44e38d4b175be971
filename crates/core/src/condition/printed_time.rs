//! A point in time as PostgreSQL and the SDKs' languages print it. It needs an offset, since `core` knows no time zones.
//!
//! | Form | Printed by |
//! |---|---|
//! | `2030-01-31T09:30:00.25+01:00`, `2030-01-31T09:30Z`, with or without `[Europe/Paris]` | RFC 3339, Java, jiff |
//! | `2030-01-31 09:30:00+01`, `2030-01-31 09:30:00 +0100`, `2030-01-31 9:30:00.0 +01:00:00` | PostgreSQL, Python, `time` |
//! | `2030-01-31 09:30:00 +0100 CET m=+0.25`, `2030-01-31 09:30:00 UTC` | Go, chrono |
//! | `Thu Jan 31 2030 09:30:00 GMT+0100 (Central European Standard Time)`, `Thu, 31 Jan 2030 09:30:00 GMT` | JavaScript |
//! | `Thu Jan 31 09:30:00 UTC 2030` | Java's `Date` |

#![expect(clippy::arithmetic_side_effects, reason = "no field has more than four digits, so all fits into 50 bits")]

use super::rfc3339::{Text, days_in, days_since_1970};

/// What is wrong with a text, as a clause. It never quotes the text.
type Read<T> = Result<T, &'static str>;

const NO_DATE: &str = "it does not begin with a date as year-month-day";
const NO_TIME: &str = "it has no time of day as hours:minutes after its date";
const BAD_OFFSET: &str = "its offset is not one such as +01:00, +0100 or +01";

const WEEKDAYS_FROM_1970: [&[u8]; 7] = [b"Thu", b"Fri", b"Sat", b"Sun", b"Mon", b"Tue", b"Wed"];
const MONTHS: [&[u8]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];

/// Milliseconds since 1970, rounded up, and 0 for an earlier time. A leap second counts as the second after it.
pub(super) fn milliseconds(text: &[u8]) -> Read<u64> {
    let mut text = Text(text.trim_ascii());
    let (days, time_ms) = match text.one_of(&WEEKDAYS_FROM_1970) {
        Some(weekday) => {
            let (days, time_ms) = text.in_words()?;
            if days.rem_euclid(7) != weekday {
                return Err("its day of the week is not that of its date");
            }
            (days, time_ms)
        }
        None => text.in_digits()?,
    };
    if !text.0.is_empty() {
        return Err("other text follows its offset");
    }
    Ok(u64::try_from(days * 86_400_000 + time_ms).unwrap_or(0))
}

/// Days since 1970.
fn date(year: i64, month: i64, day: i64) -> Read<i64> {
    if !(1..=12).contains(&month) {
        return Err("its month is not 1 to 12");
    }
    if !(1..=days_in(year, month)).contains(&day) {
        return Err("its month has no such day");
    }
    Ok(days_since_1970(year, month, day))
}

impl Text<'_> {
    /// The date, and the milliseconds from its midnight in UTC.
    fn in_digits(&mut self) -> Read<(i64, i64)> {
        let year = self.number(4, 9999).ok_or(NO_DATE)?;
        let month = self.after(b"-").and_then(|text| text.number(2, 99)).ok_or(NO_DATE)?;
        let day = self.after(b"-").and_then(|text| text.number(2, 99)).ok_or(NO_DATE)?;
        let days = date(year, month, day)?;
        let time_ms = self.after(b"Tt ").ok_or(NO_TIME)?.time()?;
        self.skip_zone_names();
        Ok((days, time_ms))
    }

    /// What [`Self::in_digits`] returns, from the text after a day of the week.
    fn in_words(&mut self) -> Read<(i64, i64)> {
        self.after(b",");
        let (month, day) = self.month_and_day().ok_or(NO_DATE)?;
        let year = |text: &mut Self| text.after(b" ")?.number(4, 9999);
        let early_year = self.attempt(year);
        let time_ms = self.after(b" ").ok_or(NO_TIME)?.time()?;
        let year = early_year.or_else(|| year(self)).ok_or("it has no year")?;
        self.skip_zone_names();
        Ok((date(year, month, day)?, time_ms))
    }

    fn month_and_day(&mut self) -> Option<(i64, i64)> {
        self.after(b" ")?;
        Some(match self.one_of(&MONTHS) {
            Some(month) => (month + 1, self.after(b" ")?.short_number()?),
            None => {
                let day = self.short_number()?;
                (self.after(b" ")?.one_of(&MONTHS)? + 1, day)
            }
        })
    }

    /// A time of day with its offset, in milliseconds from midnight in UTC.
    fn time(&mut self) -> Read<i64> {
        let hours = self.short_number().ok_or(NO_TIME)?;
        let minutes = self.after(b":").and_then(|text| text.number(2, 99)).ok_or(NO_TIME)?;
        let (mut seconds, mut fraction) = (0, 0);
        if self.after(b":").is_some() {
            seconds = self.number(2, 99).ok_or("its seconds do not have two digits")?;
            if self.after(b".,").is_some() {
                fraction = self.fraction_ms().ok_or("it has no digits after the decimal point")?;
            }
        }
        if hours > 23 || minutes > 59 || seconds > 60 {
            return Err("its time of day is past 23:59:60");
        }
        Ok(((hours * 60 + minutes) * 60 + seconds - self.offset_seconds()?) * 1000 + fraction)
    }

    fn offset_seconds(&mut self) -> Read<i64> {
        self.after(b" ");
        let is_utc = self.one_of(&[b"UTC", b"GMT"]).is_some();
        let sign = match self.0 {
            [b'+', ..] => 1,
            [b'-', ..] => -1,
            _ if is_utc => return Ok(0),
            [b'Z' | b'z', rest @ ..] if !rest.first().is_some_and(u8::is_ascii_alphabetic) => {
                self.0 = rest;
                return Ok(0);
            }
            [] => return Err("it has no offset, so its time zone is unknown; add Z for UTC, or one such as +01:00"),
            [first, ..] if first.is_ascii_alphabetic() || *first == b'[' => {
                return Err("it has a name in place of an offset; print the offset, such as +01:00");
            }
            _ => return Err(BAD_OFFSET),
        };
        let hours = self.after(b"+-").and_then(|text| text.number(2, 23)).ok_or(BAD_OFFSET)?;
        let mut seconds = hours * 3600;
        for unit in [60, 1] {
            if self.after(b":").is_some() || self.0.first().is_some_and(u8::is_ascii_digit) {
                seconds += unit * self.number(2, 59).ok_or(BAD_OFFSET)?;
            }
        }
        Ok(sign * seconds)
    }

    /// Passes over what follows an offset and adds nothing to it.
    fn skip_zone_names(&mut self) {
        while self.attempt(|text| text.after(b"[")?.through(b']')).is_some() {}
        self.attempt(|text| text.after(b" ")?.after(b"(")?.through(b')'));
        // Go's name of the zone, which is its offset again if it has none, and Go's monotonic clock.
        self.attempt(|text| (text.after(b" ")?.skip(u8::is_ascii_alphabetic) >= 3).then_some(()));
        self.attempt(|text| (text.after(b" ")?.after(b"+-")?.skip(u8::is_ascii_digit) > 0).then_some(()));
        self.attempt(|text| {
            text.one_of(&[b" m=+", b" m=-"])?;
            (text.skip(|byte| byte.is_ascii_digit() || *byte == b'.') > 0).then_some(())
        });
    }

    /// Takes nothing unless `read` succeeds.
    fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let before = self.0;
        let found = read(self);
        if found.is_none() {
            self.0 = before;
        }
        found
    }

    /// Takes one of `words`, and returns its index.
    fn one_of(&mut self, words: &[&[u8]]) -> Option<i64> {
        let (index, rest) = (0..).zip(words).find_map(|(index, word)| Some((index, self.0.strip_prefix(*word)?)))?;
        self.0 = rest;
        Some(index)
    }

    /// One or two digits.
    fn short_number(&mut self) -> Option<i64> {
        self.attempt(|text| text.number(2, 99)).or_else(|| self.number(1, 9))
    }

    /// Takes the bytes that belong, and counts them.
    fn skip(&mut self, belongs: impl Fn(&u8) -> bool) -> usize {
        let count = self.0.iter().take_while(|byte| belongs(byte)).count();
        self.0 = self.0.get(count..).unwrap_or_default();
        count
    }

    fn through(&mut self, end: u8) -> Option<()> {
        self.skip(|byte| *byte != end);
        self.after(&[end]).map(drop)
    }
}

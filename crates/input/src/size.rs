//! Sizes: `4096`, `64KiB`, `2 MB`, `1.5Gi`.

use crate::quoted;

const BINARY: [(&str, u64); 4] = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// Parses a size in bytes. Units may have any case. `KB` to `TB` are powers of 1,000; `K`, `Ki` and `KiB` to `TiB` are powers of
/// 1,024. A part of a byte is dropped.
pub fn size(text: &str) -> Result<u64, String> {
    let wrong = |why: &str| format!("expected a size such as 4096, 64MiB or 1.5GB, but got {}{why}", quoted(text));
    let trimmed = text.trim();
    let (number, unit) =
        trimmed.split_at(trimmed.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(trimmed.len()));
    if unit.starts_with(',') {
        return Err(wrong("; write a number without commas, and a fraction with a point"));
    }
    let factor = factor(&unit.trim().to_ascii_lowercase()).ok_or_else(|| wrong(""))?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || fraction.is_empty() || fraction.contains('.') {
        return Err(wrong(""));
    }
    // In `1.000`, the point may also stand between thousands.
    if factor == 1 && number.contains('.') {
        return Err(wrong("; a fraction needs a unit larger than a byte"));
    }
    let bytes = || {
        let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        u64::try_from(digits.checked_mul(factor.into())? / scale).ok()
    };
    bytes().ok_or_else(|| wrong(", which is too large"))
}

fn factor(unit: &str) -> Option<u64> {
    if matches!(unit, "" | "b" | "byte" | "bytes") {
        return Some(1);
    }
    let (prefix, rest) = unit.split_at_checked(1)?;
    let power = (1..).zip(["k", "m", "g", "t"]).find(|(_, known)| *known == prefix)?.0;
    match rest {
        "" | "i" | "ib" => Some(1_024_u64.pow(power)),
        "b" => Some(1_000_u64.pow(power)),
        _ => None,
    }
}

/// A size in the largest binary unit that keeps it exact: `64 MiB`, `1000 B`.
pub fn size_text(bytes: u64) -> String {
    let unit = BINARY.into_iter().find(|(_, factor)| bytes != 0 && bytes.is_multiple_of(*factor));
    let (name, factor) = unit.unwrap_or(("B", 1));
    format!("{} {name}", bytes / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_may_be_typed_in_many_ways() {
        for (text, bytes) in [
            ("0", 0),
            ("17 B", 17),
            ("64KiB", 65_536),
            ("64k", 65_536),
            (" 1 mib ", 1 << 20),
            ("10MB", 10_000_000),
            ("1Gi", 1 << 30),
            ("1.5GiB", 3 << 29),
            ("0.1 KiB", 102),
            ("2 TiB", 2 << 40),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
            assert_eq!(size(&size_text(bytes)), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn what_is_no_size_or_may_be_two_is_refused() {
        for text in ["", "KiB", "-1", "1XB", "1 ä", ".5M", "1.M", "1.2.3M", "1.000", "1,5GB", "1 000", "99999999999GiB"]
        {
            assert!(size(text).is_err_and(|error| error.starts_with("expected a size")), "{text}");
        }
    }
}

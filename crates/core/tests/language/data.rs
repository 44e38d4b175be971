//! Random JSON values, and the many ways to write each.

use std::collections::BTreeMap;

use crate::dice::Dice;

/// Few enough that paths often lead somewhere, and strings are often equal.
pub(crate) const WORDS: [&str; 4] = ["a", "b-1", "é.\"/\\", "\n😀"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Data {
    Null,
    Boolean(bool),
    /// In thousandths.
    Number(i128),
    String(&'static str),
    List(Vec<Data>),
    Object(BTreeMap<&'static str, Data>),
}

impl Data {
    pub(crate) fn random(dice: &mut Dice, depth: usize) -> Data {
        match dice.below(if depth == 0 { 7 } else { 11 }) {
            0 => Data::Null,
            1 | 2 => Data::Boolean(dice.one_in(2)),
            3..6 => Data::Number(number(dice)),
            6 => Data::String(dice.pick(&WORDS)),
            7 | 8 => Data::List((0..dice.below(4)).map(|_| Data::random(dice, depth - 1)).collect()),
            _ => Data::object(dice, depth - 1),
        }
    }

    pub(crate) fn object(dice: &mut Dice, depth: usize) -> Data {
        Data::Object((0..dice.below(12)).map(|_| (dice.pick(&WORDS), Data::random(dice, depth))).collect())
    }

    pub(crate) fn write(&self, dice: &mut Dice) -> String {
        let text = match self {
            Data::Null => "null".to_owned(),
            Data::Boolean(truth) => truth.to_string(),
            Data::Number(thousandths) => write_number(*thousandths, dice),
            Data::String(text) => write_string(text, dice),
            Data::List(items) => {
                format!("[{}]", items.iter().map(|item| item.write(dice)).collect::<Vec<_>>().join(","))
            }
            Data::Object(members) => {
                let mut written = Vec::new();
                for (key, value) in members {
                    let member = format!("{}:{}", Data::String(key).write(dice), value.write(dice));
                    written.insert(dice.below(written.len() + 1), member);
                }
                format!("{{{}}}", written.join(","))
            }
        };
        let space = ["", "", "", " ", "\r\n\t"];
        format!("{}{text}{}", dice.pick(&space), dice.pick(&space))
    }
}

/// Neighbours, also where 64-bit floats cannot tell them apart.
pub(crate) fn number(dice: &mut Dice) -> i128 {
    dice.pick(&[0, 0, 10, 1_000, -1_000, 10_i128.pow(24), -(10_i128.pow(24))]) + dice.pick(&[0, 0, 0, 1, -1, 100])
}

/// With the point anywhere, and the exponent that makes up for it.
pub(crate) fn write_number(thousandths: i128, dice: &mut Dice) -> String {
    let sign = if thousandths < 0 || (thousandths == 0 && dice.one_in(2)) { "-" } else { "" };
    let (zeros, decimals) = (dice.below(3), dice.below(7));
    let (digits, unit) = (thousandths.abs() * 10_i128.pow(zeros as u32), 10_i128.pow(decimals as u32));
    let fraction = if decimals == 0 { String::new() } else { format!(".{:0decimals$}", digits % unit) };
    let exponent = match (decimals as i32 - zeros as i32 - 3, dice.one_in(2)) {
        (0, true) => String::new(),
        (exponent, true) => format!("e{exponent}"),
        (exponent, false) => format!("E{exponent:+04}"),
    };
    format!("{sign}{}{fraction}{exponent}", digits / unit)
}

pub(crate) fn write_string(text: &str, dice: &mut Dice) -> String {
    let written = text.chars().map(|character| match character {
        _ if dice.one_in(4) => {
            character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
        }
        '\n' => "\\n".to_owned(),
        '"' | '\\' | '/' => format!("\\{character}"),
        _ => character.to_string(),
    });
    format!("\"{}\"", written.collect::<String>())
}

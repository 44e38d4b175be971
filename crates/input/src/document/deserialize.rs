//! Lets serde read a tree. The kind of each value is checked here, so that errors name no type of Rust.

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::error::Error;
use super::{Entry, Node, Plain, Value};

impl Node {
    /// A text is not quoted: in the place of a list, it may be a token.
    fn not(&self, expected: &str) -> Error {
        let got = if matches!(self.value, Value::Text(_)) { "a text".to_owned() } else { self.show() };
        Error::new(format!("expected {expected}, but got {got}"))
    }

    /// The number or flag. YAML's typed readers take one in quotes, too.
    fn plain(&self) -> Option<Plain> {
        match &self.value {
            Value::Plain(plain, _) => Some(*plain),
            Value::Text(text) => {
                let (whole, real) = (text.parse().map(Plain::Whole), text.parse().map(Plain::Real));
                whole.ok().or(real.ok()).or(text.parse().map(Plain::Flag).ok())
            }
            Value::Nothing | Value::List(_) | Value::Table(_) => None,
        }
    }

    fn whole<T: TryFrom<i128>>(&self, least: i128, most: i128) -> Result<T, Error> {
        let wrong = || self.not(&format!("a whole number of at least {least}"));
        let number = match self.plain() {
            Some(Plain::Whole(number)) => number,
            Some(Plain::Real(_)) => match self.as_text().unwrap_or_default() {
                text if has_thousands_point(text) => return Err(self.not("a whole number without a point")),
                text => exactly_whole(text).ok_or_else(wrong)?,
            },
            Some(Plain::Flag(_)) | None => return Err(wrong()),
        };
        T::try_from(number).map_err(|_| if number < least { wrong() } else { self.not(&format!("at most {most}")) })
    }

    fn entries(&self, has_names: bool) -> Result<Entries<'_>, Error> {
        let entries = match &self.value {
            Value::Table(entries) => &entries[..],
            Value::Nothing => &[],
            Value::Text(_) | Value::Plain(..) | Value::List(_) => return Err(self.not("a table of keys and values")),
        };
        Ok(Entries { entries: entries.iter(), current: None, has_names })
    }
}

/// Whether this is a number such as `10.000`, which means ten to some people and ten thousand to others.
fn has_thousands_point(text: &str) -> bool {
    text.strip_suffix(".000").is_some_and(|whole| whole.len() <= 3 && whole != "0")
}

/// The value of `010`, `2400.0` or `1.5e3`, from its digits: as a float, a large one would be rounded.
fn exactly_whole(text: &str) -> Option<i128> {
    let text = text.replace('_', "");
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((&text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    format!("{whole}{fraction}").parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(zeros)?)
}

macro_rules! whole {
    ($($method:ident $visit:ident $type:ty),*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.whole::<$type>(<$type>::MIN.into(), <$type>::MAX.into())?)
        })*
    };
}

impl<'de> Deserializer<'de> for &Node {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::Nothing => visitor.visit_unit(),
            Value::Text(text) => visitor.visit_str(text),
            Value::Plain(Plain::Flag(flag), _) => visitor.visit_bool(*flag),
            Value::Plain(Plain::Whole(..0), _) => self.deserialize_i64(visitor),
            Value::Plain(Plain::Whole(_), _) => self.deserialize_u64(visitor),
            Value::Plain(Plain::Real(number), written) => match written.parse() {
                Ok(whole) => visitor.visit_u64(whole),
                Err(_) => visitor.visit_f64(*number),
            },
            Value::List(_) => self.deserialize_seq(visitor),
            Value::Table(_) => self.deserialize_map(visitor),
        }
    }

    whole!(
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64
    );

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.plain() {
            Some(Plain::Real(number)) if number.is_finite() => visitor.visit_f64(number),
            Some(Plain::Whole(number)) => visitor.visit_f64(number as f64),
            Some(Plain::Real(_) | Plain::Flag(_)) | None => Err(self.not("a number")),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Some(Plain::Flag(flag)) = self.plain() else { return Err(self.not("true or false")) };
        visitor.visit_bool(flag)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let wrong = || Error::new(format!("{}{}", self.not("a text"), self.how_to_quote()));
        visitor.visit_str(self.as_text().ok_or_else(wrong)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value == Value::Nothing { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::List(items) => visitor.visit_seq(Items(items.iter())),
            Value::Nothing => visitor.visit_seq(Items([].iter())),
            Value::Text(_) | Value::Plain(..) | Value::Table(_) => Err(self.not("a list")),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.entries(true)?)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.entries(false)?)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, known: &[&str], visitor: V) -> Result<V::Value, Error> {
        let text = self.as_text().ok_or_else(|| self.not(&format!("one of {}", known.join(", "))))?;
        visitor.visit_enum(StrDeserializer::new(text))
    }

    serde::forward_to_deserialize_any! { i8 i16 f32 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any }
}

struct Items<'a>(std::slice::Iter<'a, Node>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        self.0.next().map(|node| seed.deserialize(node).map_err(|error| error.at(node.line))).transpose()
    }
}

struct Entries<'a> {
    entries: std::slice::Iter<'a, Entry>,
    current: Option<&'a Entry>,
    /// Whether the user chooses the keys.
    has_names: bool,
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        self.current = self.entries.next();
        let key = |entry: &Entry| {
            seed.deserialize(StrDeserializer::<Error>::new(&entry.key)).map_err(|error| error.of_key(entry))
        };
        self.current.map(key).transpose()
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        let entry = self.current.take().ok_or_else(|| Error::new("expected a key before its value".to_owned()))?;
        seed.deserialize(&entry.node).map_err(|error| error.within(entry, self.has_names))
    }
}

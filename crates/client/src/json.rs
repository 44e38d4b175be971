//! Writes JSON without changing a value. `serde_json` alone writes `null` for a number that is not finite.

use serde::ser::{self, Error as _, Serialize};
use serde_json::Error;

pub(crate) fn to_vec<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Error> {
    let json = serde_json::to_vec(value)?;
    if json.windows(4).any(|word| word == b"null") {
        value.serialize(FiniteCheck)?;
    }
    Ok(json)
}

/// Visits a value, and refuses a number that is not finite.
#[derive(Clone, Copy)]
struct FiniteCheck;

macro_rules! accept {
    ($($method:ident($($argument:ty),*) -> $ok:ty = $value:expr;)*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$ok, Error> {
            Ok($value)
        })*
    };
}

impl ser::Serializer for FiniteCheck {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    accept! {
        serialize_bool(bool) -> () = ();
        serialize_i8(i8) -> () = ();
        serialize_i16(i16) -> () = ();
        serialize_i32(i32) -> () = ();
        serialize_i64(i64) -> () = ();
        serialize_i128(i128) -> () = ();
        serialize_u8(u8) -> () = ();
        serialize_u16(u16) -> () = ();
        serialize_u32(u32) -> () = ();
        serialize_u64(u64) -> () = ();
        serialize_u128(u128) -> () = ();
        serialize_char(char) -> () = ();
        serialize_str(&str) -> () = ();
        serialize_bytes(&[u8]) -> () = ();
        serialize_none() -> () = ();
        serialize_unit() -> () = ();
        serialize_unit_struct(&'static str) -> () = ();
        serialize_unit_variant(&'static str, u32, &'static str) -> () = ();
        serialize_seq(Option<usize>) -> Self = FiniteCheck;
        serialize_tuple(usize) -> Self = FiniteCheck;
        serialize_tuple_struct(&'static str, usize) -> Self = FiniteCheck;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Self = FiniteCheck;
        serialize_map(Option<usize>) -> Self = FiniteCheck;
        serialize_struct(&'static str, usize) -> Self = FiniteCheck;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Self = FiniteCheck;
    }

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        if number.is_finite() { Ok(()) } else { Err(Error::custom(format!("JSON has no number {number}"))) }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }
}

macro_rules! check_parts {
    ($($container:ident: $($method:ident($($name:ty)?)),*;)*) => {
        $(impl ser::$container for FiniteCheck {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Result<(), Error> {
                value.serialize(*self)
            })*

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

check_parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(&'static str);
    SerializeStructVariant: serialize_field(&'static str);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_number_that_is_not_finite_is_refused_and_a_null_is_not() {
        let amounts = |amount| BTreeMap::from([("lines", vec![(None, Some(amount)), (Some(1), None)])]);
        assert_eq!(to_vec(&amounts(0.5)).expect("JSON"), br#"{"lines":[[null,0.5],[1,null]]}"#);
        for amount in [f32::NAN, f32::INFINITY] {
            assert!(to_vec(&amounts(amount)).is_err_and(|error| error.to_string().contains("JSON has no number")));
        }
    }
}

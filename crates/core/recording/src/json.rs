//! Decodes the content of a record without knowing its types, which differ between releases.

use crate::ReadError;
use crate::read::check_nesting;
use minicbor::data::Type;
use minicbor::decode::Error;
use minicbor::{Decode, Decoder};
use serde_json::Value;

/// Converts CBOR to JSON. A byte string becomes an array of numbers, and a map whose keys are not all strings becomes an
/// array of pairs. An item that recordings do not use, such as a tag, becomes null.
///
/// # Errors
/// The CBOR is malformed, or nested too deeply.
pub fn cbor_to_json(bytes: &[u8]) -> Result<Value, ReadError> {
    check_nesting(bytes)?;
    minicbor::decode(bytes).map(|Item(value)| value).map_err(|error| ReadError::Unknown(error.to_string()))
}

struct Item(Value);

impl<C> Decode<'_, C> for Item {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Item, Error> {
        Ok(Item(match decoder.datatype()? {
            Type::Bool => decoder.bool()?.into(),
            Type::U8 | Type::U16 | Type::U32 | Type::U64 => decoder.u64()?.into(),
            Type::I8 | Type::I16 | Type::I32 | Type::I64 => decoder.i64()?.into(),
            Type::F32 | Type::F64 => decoder.f64()?.into(),
            Type::String => decoder.str()?.into(),
            Type::Bytes => decoder.bytes()?.into(),
            Type::Array | Type::ArrayIndef => {
                decoder.array_iter()?.map(|item| item.map(|Item(value)| value)).collect::<Result<_, _>>()?
            }
            Type::Map | Type::MapIndef => {
                let pairs: Vec<(Item, Item)> = decoder.map_iter()?.collect::<Result<_, _>>()?;
                let is_object = pairs.iter().all(|(key, _)| key.0.is_string());
                let pairs = pairs.into_iter().map(|(key, value)| (key.0, value.0));
                match is_object {
                    true => pairs.filter_map(|(key, value)| Some((key.as_str()?.to_owned(), value))).collect(),
                    false => pairs.map(|(key, value)| Value::Array(vec![key, value])).collect(),
                }
            }
            _ => decoder.skip().map(|()| Value::Null)?,
        }))
    }
}

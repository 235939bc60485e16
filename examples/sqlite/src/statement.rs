//! Statements and their results, as clients and the log have them.

use rusqlite::types::{Value, ValueRef};
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value as Json, json};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Statement {
    pub(crate) sql: String,
    #[serde(default)]
    pub(crate) parameters: Vec<Json>,
}

/// The result of one statement.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Rows {
    pub(crate) columns: Vec<String>,
    pub(crate) rows: Vec<Vec<Json>>,
    /// How many rows it has inserted, updated or deleted, with those of its triggers.
    pub(crate) changes: u64,
}

/// The result of each statement, or why none has had an effect.
pub(crate) type Answer = Result<Vec<Rows>, String>;

/// Returns `None` for a value that SQLite cannot hold.
pub(crate) fn from_json(parameter: &Json) -> Option<Value> {
    Some(match parameter {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Integer((*flag).into()),
        Json::Number(number) if number.is_f64() => Value::Real(number.as_f64()?),
        Json::Number(number) => Value::Integer(number.as_i64()?),
        Json::String(text) => Value::Text(text.clone()),
        Json::Array(_) | Json::Object(_) => return None,
    })
}

/// JSON has no bytes and no infinity, so those become objects.
pub(crate) fn to_json(value: ValueRef<'_>) -> Json {
    let hex = |bytes: &[u8]| {
        let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
        json!({"hex": String::from_iter(digits)})
    };
    match value {
        ValueRef::Null => Json::Null,
        ValueRef::Integer(number) => number.into(),
        ValueRef::Real(real) => {
            Number::from_f64(real).map_or_else(|| json!({"real": real.to_string()}), Json::Number)
        }
        ValueRef::Text(bytes) => str::from_utf8(bytes).map_or_else(|_| hex(bytes), Json::from),
        ValueRef::Blob(bytes) => hex(bytes),
    }
}

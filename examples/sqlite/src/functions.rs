//! Replaces the SQL functions whose results would differ between members.
//!
//! The time and the random numbers come from the command's `Context`. So the numbers are no secret:
//! the log's index and the time give them away.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::SystemTime;

use raft_driver::server::Context;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result, params_from_iter};

use crate::guard::{BYTES_MAX, refusal};

/// Each function of the time, its number of arguments, and SQLite's own function for it. With
/// another number than SQLite's, a client could store a schema that no plain connection opens.
const TIMES: [(&str, i32, &str); 10] = [
    ("date", ANY, "date"),
    ("time", ANY, "time"),
    ("datetime", ANY, "datetime"),
    ("julianday", ANY, "julianday"),
    ("unixepoch", ANY, "unixepoch"),
    ("strftime", ANY, "strftime"),
    ("timediff", 2, "timediff"),
    ("current_date", 0, "date"),
    ("current_time", 0, "time"),
    ("current_timestamp", 0, "datetime"),
];
const ANY: i32 = -1;
/// These describe the process.
const LOCAL: [(&str, i32); 6] = [
    ("total_changes", 0),
    ("sqlite_version", 0),
    ("sqlite_source_id", 0),
    ("fts5_source_id", 0),
    ("sqlite_compileoption_get", 1),
    ("sqlite_compileoption_used", 1),
];

/// What the functions know of the current command.
#[derive(Default)]
pub(crate) struct Inputs {
    unix_millis: AtomicU64,
    random: AtomicU64,
}

impl Inputs {
    pub(crate) fn set(&self, context: &Context) {
        let time = context.time.duration_since(SystemTime::UNIX_EPOCH);
        let micros = time.unwrap_or_default().as_micros() as u64;
        self.unix_millis.store(micros / 1000, Relaxed);
        self.random.store(micros, Relaxed);
        self.random.store(self.draw() ^ context.index, Relaxed);
    }

    /// SplitMix64. A library's generator may change its numbers, and a replay needs the old ones.
    fn draw(&self) -> u64 {
        let word = self.random.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
        let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }
}

/// Whether SQLite reads an argument as this word. It takes a blob for text, and stops at a zero.
fn is_word(argument: &Value, word: &str) -> bool {
    let bytes = ValueRef::from(argument).as_bytes().unwrap_or_default();
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    text.eq_ignore_ascii_case(word.as_bytes())
}

/// Calls SQLite's own function, with the command's time in place of the clock.
fn call(plain: &Connection, name: &str, mut arguments: Vec<Value>, millis: u64) -> Result<Value> {
    for argument in arguments.iter_mut().filter(|it| is_word(it, "now")) {
        let mut now = plain.prepare_cached("SELECT datetime(? / 1000.0, 'unixepoch', 'subsec')")?;
        *argument = now.query_one([millis.cast_signed()], |row| row.get(0))?;
    }
    let sql = format!("SELECT {name}({})", vec!["?"; arguments.len()].join(","));
    let mut statement = plain.prepare_cached(&sql)?;
    statement.query_one(params_from_iter(arguments), |row| row.get(0))
}

pub(crate) fn replace(connection: &Connection) -> Result<Arc<Inputs>> {
    let inputs = Arc::<Inputs>::default();
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;

    let own = Arc::clone(&inputs);
    connection.create_scalar_function("random", 0, flags, move |_| {
        // `abs` fails for the lowest number, so SQLite never gives that.
        Ok(own.draw().cast_signed().max(-i64::MAX))
    })?;
    let own = Arc::clone(&inputs);
    connection.create_scalar_function("randomblob", 1, flags, move |arguments| {
        // SQLite refuses a result above the limit.
        let len = arguments
            .get::<f64>(0)?
            .clamp(1.0, f64::from(BYTES_MAX + 1));
        let words = std::iter::repeat_with(|| own.draw().to_le_bytes());
        Ok(Vec::from_iter(words.flatten().take(len as usize)))
    })?;

    for (name, count, builtin) in TIMES {
        // Where the time is among the arguments.
        let position = usize::from(name == "strftime");
        let (own, plain) = (Arc::clone(&inputs), Connection::open_in_memory()?);
        connection.create_scalar_function(name, count, flags, move |arguments| {
            let values = (0..arguments.len()).map(|index| arguments.get(index));
            let mut values = values.collect::<Result<Vec<Value>>>()?;
            if values.len() == position {
                values.push(Value::Text("now".into()));
            }
            let has = |values: &[Value], words: [&str; 2]| {
                words
                    .iter()
                    .any(|word| values.iter().any(|it| is_word(it, word)))
            };
            if has(&values, ["localtime", "utc"]) {
                return Err(refusal(
                    "members may have different time zones; stay in UTC",
                ));
            }
            let times = if name == "timediff" {
                0..2
            } else {
                position..position + 1
            };
            if has(
                values.get(times).unwrap_or_default(),
                ["subsec", "subsecond"],
            ) {
                return Err(refusal("write 'now' before 'subsec'"));
            }
            call(&plain, builtin, values, own.unix_millis.load(Relaxed))
        })?;
    }
    for (name, count) in LOCAL {
        let refuse = move |_: &mut rusqlite::functions::Context<'_>| -> Result<Value> {
            Err(refusal(format!("{name}() differs between members")))
        };
        connection.create_scalar_function(name, count, flags, refuse)?;
    }
    Ok(inputs)
}

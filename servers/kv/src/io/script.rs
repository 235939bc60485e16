//! Lua scripts, which run only on the leader.
//!
//! If every replica ran a script, all releases would have to execute it identically for ever. So
//! only its writes enter the log, as one [transaction](crate::state::operation::Transaction). That
//! takes effect only if every key that the script used is unchanged; otherwise the script runs
//! again.
//!
//! When many clients run scripts on one key, nearly all of them would have to be retried. So a
//! script sees the map as it will be once the whole log is applied ([`Ahead`]), and its client is
//! answered when that has happened.
//!
//! # Bounds
//! A run gets [`TIME_MAX`] of CPU time, [`MEMORY_BYTES_MAX`] of memory and [`WRITTEN_BYTES_MAX`] of
//! writes. A script that needs more is aborted, and none of its writes take effect. It can call
//! only the commands that read and change the map. Compilation counts towards the time, and all its
//! commands share one [budget](crate::base::budget).

mod ahead;
mod attempt;
mod bit;
mod bounds;
mod convert;
mod json;
mod lua;
mod msgpack;
mod pattern;
mod strings;
#[cfg(test)]
mod tests;

use core::fmt::Write as _;
use std::collections::HashMap;
use std::rc::Rc;

use mlua::Function;
use resp::Protocol;
use resp::encode::Encoder;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::state::command::{Call, Source};
pub use ahead::{Ahead, Horizon};
pub use attempt::Attempt;
use bounds::Bounds;
pub use bounds::{Excess, MEMORY_BYTES_MAX, TIME_MAX, WRITTEN_BYTES_MAX};
use lua::Interpreter;

/// The most bytes of all scripts that a node remembers. Each counts [`SCRIPT_BYTES_MIN`] at least.
const KNOWN_BYTES_MAX: usize = 8 * 1024 * 1024;
const SCRIPT_BYTES_MIN: usize = 1024;

const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// The scripts that clients have sent to this node, and what runs them.
#[derive(Debug, Default)]
pub struct Scripts {
    /// It is made for the first script.
    interpreter: Option<Interpreter>,
    /// By their digests in lower case.
    known: HashMap<String, Known>,
    known_len: usize,
    /// They outlast the interpreter, so that a flush gains a transaction no time.
    bounds: Rc<Bounds>,
}

#[derive(Debug)]
struct Known {
    function: Function,
    len: usize,
    /// Its first line says `no-writes`.
    is_read_only: bool,
    /// It came by `SCRIPT LOAD`, and is forgotten last.
    is_loaded: bool,
}

impl Scripts {
    /// Remembers a script, and returns its digest.
    ///
    /// # Errors
    /// It is no Lua; the text is the reply.
    pub fn load(&mut self, text: &[u8]) -> Result<String, String> {
        let digest = self.learn(text)?;
        if let Some(known) = self.known.get_mut(&digest) {
            known.is_loaded = true;
        }
        Ok(digest)
    }

    /// Whether the script with this digest is known.
    pub fn has(&self, digest: &[u8]) -> bool {
        self.known.contains_key(&lower(digest))
    }

    /// How many scripts are known.
    pub fn count(&self) -> usize {
        self.known.len()
    }

    /// Forgets all scripts.
    pub fn flush(&mut self) {
        *self = Self {
            bounds: Rc::clone(&self.bounds),
            ..Self::default()
        };
    }

    /// A request begins. All its scripts together have the time of one, for compiling and running.
    pub fn begin(&self) {
        self.bounds.begin();
    }

    /// Runs a script as a part of an attempt, and appends its reply.
    ///
    /// # Errors
    /// It went beyond a bound: nothing of the attempt may take place.
    pub fn run(
        &mut self,
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Result<(), Excess> {
        let digest = match call.source {
            Source::Text(text) => self.learn(text),
            Source::Digest(digest) => Ok(lower(digest)),
        };
        let found = digest.and_then(|digest| {
            let found = self.known.get_key_value(&digest);
            let found = found.zip(self.interpreter.as_ref());
            found.ok_or_else(|| NO_SCRIPT.to_owned())
        });
        match found {
            Ok(((digest, known), interpreter)) => {
                let is_read_only = call.is_read_only || known.is_read_only;
                let call = Call {
                    is_read_only,
                    ..*call
                };
                interpreter.run(&known.function, digest, &call, attempt, protocol, out)
            }
            Err(text) => {
                Encoder::new(out, protocol).error(&text);
                self.bounds.excess().map_or(Ok(()), Err)
            }
        }
    }

    fn learn(&mut self, text: &[u8]) -> Result<String, String> {
        let digest = sha1(text);
        if self.known.contains_key(&digest) {
            return Ok(digest);
        }
        if let Some(excess) = self.bounds.excess() {
            return Err(excess.to_string());
        }
        let (is_read_only, body) = split_flags(text)?;
        let len = text.len().max(SCRIPT_BYTES_MIN);
        if self.known_len + len > KNOWN_BYTES_MAX {
            self.make_room();
        }
        let interpreter = match &mut self.interpreter {
            Some(interpreter) => interpreter,
            none => none.insert(
                Interpreter::new(Rc::clone(&self.bounds))
                    .map_err(|error| format!("ERR {error}"))?,
            ),
        };
        let known = Known {
            function: interpreter.compile(body)?,
            len,
            is_read_only,
            is_loaded: false,
        };
        self.known_len += len;
        self.known.insert(digest.clone(), known);
        Ok(digest)
    }

    /// Frees half of the room at least. A client sends a script again when it hears `NOSCRIPT`.
    fn make_room(&mut self) {
        self.known.retain(|_, known| known.is_loaded);
        self.known_len = self.known.values().map(|known| known.len).sum();
        if self.known_len > KNOWN_BYTES_MAX / 2 {
            self.flush();
        }
    }
}

/// Whether a first line like `#!lua flags=no-writes` forbids writes, and what follows that line.
fn split_flags(text: &[u8]) -> Result<(bool, &[u8]), String> {
    const FLAGS: &str = "no-writes allow-oom allow-stale no-cluster allow-cross-slot-keys";
    if !text.starts_with(b"#!") {
        return Ok((false, text));
    }
    let end = text.iter().position(|byte| *byte == b'\n');
    let (line, body) = text.split_at(end.ok_or("ERR Invalid script shebang")?);
    let line = String::from_utf8_lossy(line);
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("ERR Unexpected engine in script shebang: {engine}"));
    }
    let mut is_read_only = false;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return Err(format!("ERR Unknown lua shebang option: {word}"));
        };
        for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
            if !FLAGS.split(' ').any(|known| known == flag) {
                return Err(format!("ERR Unexpected flag in script shebang: {flag}"));
            }
            is_read_only |= flag == "no-writes";
        }
    }
    Ok((is_read_only, body))
}

/// The digest by which clients call a script.
fn sha1(text: &[u8]) -> String {
    let mut digits = String::with_capacity(40);
    for byte in digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref() {
        // Writing into a string cannot fail.
        let _ = write!(digits, "{byte:02x}");
    }
    digits
}

fn lower(digest: &[u8]) -> String {
    String::from_utf8_lossy(digest).to_ascii_lowercase()
}

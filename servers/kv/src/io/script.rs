//! Lua scripts (`EVAL`, `EVALSHA` and `SCRIPT`), which run only on the leader.
//!
//! If every replica ran a script, all releases would have to execute it identically for ever. So
//! the leader runs it speculatively (an [`Attempt`]), and only its writes enter the log, as one
//! [transaction](crate::state::operation::Transaction). The transaction takes effect only if every
//! key that the script used is unchanged; otherwise the script runs again.
//!
//! If scripts saw only the applied state, and many clients ran scripts on one key, nearly all of
//! them would have to be retried. So a script sees the key-value map as it will be once the whole
//! log is applied ([`Ahead`]), and its client is answered once those entries are applied.
//! `run::serve::script` drives this for each request.
//!
//! # Bounds
//! A run gets [`TIME_MAX`] of CPU time, [`MEMORY_BYTES_MAX`] of memory and [`WRITTEN_BYTES_MAX`] of
//! writes. A script that needs more is aborted, and none of its writes take effect. It can call
//! only the commands that read and change the map. Compilation counts towards the time, and all
//! commands of a script share one [budget](crate::base::budget) of work.
//!
//! # Submodules
//! `ahead` and `attempt` execute a script's commands, and know nothing of Lua. `lua` sets up the
//! sandbox, `bounds` enforces the limits, and `convert` translates between Lua values and RESP.
//! `bit`, `json`, `msgpack` and `structs` are Redis's libraries for scripts. `pattern` and
//! `strings` replace Lua's pattern matching with a version that can be interrupted. `clock` gives
//! each script its `TIME`.

mod ahead;
mod attempt;
mod bit;
mod bounds;
mod clock;
mod convert;
mod json;
mod lua;
mod msgpack;
mod pattern;
mod strings;
mod structs;
#[cfg(test)]
mod tests;

use core::cell::RefCell;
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
use clock::ScriptClock;
use lua::Interpreter;

/// The capacity of the script cache, in bytes of source text.
const CACHE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A shorter script counts as this long, which also limits the number of cached scripts.
const SCRIPT_BYTES_MIN: usize = 1024;

const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// This node's script cache, and the interpreter that runs the scripts.
#[derive(Debug, Default)]
pub struct Scripts {
    /// Created when the first script is compiled.
    interpreter: Option<Interpreter>,
    /// The compiled scripts, by their SHA-1 digests in lower-case hexadecimal.
    cache: HashMap<String, CachedScript>,
    /// The sum of the cached scripts' `len`.
    cache_bytes: usize,
    /// The limits outlive the interpreter, so that a transaction cannot reset its time limit with
    /// `SCRIPT FLUSH`.
    bounds: Rc<Bounds>,
    /// It outlives the interpreter too, so that the time rises across `SCRIPT FLUSH`.
    clock: ScriptClock,
    /// The digest of the latest script that has run since [`begin`](Self::begin).
    latest_digest: RefCell<Option<String>>,
}

/// A compiled script in the cache.
#[derive(Debug)]
struct CachedScript {
    function: Function,
    /// The bytes that the script counts towards the cache's capacity.
    len: usize,
    flags: Flags,
    /// The script was sent with `SCRIPT LOAD`, and is evicted last.
    is_loaded: bool,
}

impl Scripts {
    /// Compiles and caches a script for `SCRIPT LOAD`, and returns its digest.
    ///
    /// # Errors
    /// The text of the error reply, if the script does not compile within the limits.
    pub fn load(&mut self, text: &[u8]) -> Result<String, String> {
        let digest = self.compile_and_cache(text)?;
        if let Some(script) = self.cache.get_mut(&digest) {
            script.is_loaded = true;
        }
        Ok(digest)
    }

    /// Whether the script with this digest is cached.
    pub fn has(&self, digest: &[u8]) -> bool {
        self.cache.contains_key(&lowercase_digest(digest))
    }

    /// The number of cached scripts.
    pub fn count(&self) -> usize {
        self.cache.len()
    }

    /// Empties the cache, and drops the interpreter.
    pub fn flush(&mut self) {
        *self = Self {
            bounds: Rc::clone(&self.bounds),
            clock: self.clock,
            ..Self::default()
        };
    }

    /// Resets the limits for a new request. All scripts of the request share one time limit, for
    /// both compiling and running.
    pub fn begin(&self) {
        self.bounds.begin();
        self.latest_digest.take();
    }

    /// The digest of the latest script that has run since [`begin`](Self::begin).
    pub(crate) fn latest_digest(&self) -> Option<String> {
        self.latest_digest.borrow().clone()
    }

    /// Runs a script as part of `attempt`, and appends its reply to `out`. A script that fails, or
    /// is not cached, gets an error reply.
    ///
    /// # Errors
    /// The script exceeded a limit. The caller must discard the whole attempt.
    pub fn run(
        &mut self,
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Result<(), Excess> {
        let digest = match call.source {
            Source::Text(text) => self.compile_and_cache(text),
            Source::Digest(digest) => Ok(lowercase_digest(digest)),
        };
        let found = digest.and_then(|digest| {
            let cached = self.cache.get_key_value(&digest);
            let runnable = cached.zip(self.interpreter.as_ref());
            runnable.ok_or_else(|| NO_SCRIPT.to_owned())
        });

        match found {
            Ok(((_, script), _)) if script.flags.needs_all_keys && attempt.is_sharded() => {
                let text = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
                Encoder::new(out, protocol).error(text);
                Ok(())
            }
            Ok(((digest, script), interpreter)) => {
                let is_read_only = call.is_read_only || script.flags.is_read_only;
                let call = Call {
                    is_read_only,
                    ..*call
                };
                self.latest_digest.replace(Some(digest.clone()));
                interpreter.set_time(self.clock.next(attempt.now()));
                interpreter.run(&script.function, digest, &call, attempt, protocol, out)
            }
            Err(text) => {
                Encoder::new(out, protocol).error(&text);
                // If compilation ran out of time, the whole attempt is aborted.
                self.bounds.excess().map_or(Ok(()), Err)
            }
        }
    }

    /// Compiles and caches a script unless it is cached already. Returns its digest, or the text of
    /// an error reply.
    fn compile_and_cache(&mut self, text: &[u8]) -> Result<String, String> {
        let digest = sha1(text);
        if self.cache.contains_key(&digest) {
            return Ok(digest);
        }
        if let Some(excess) = self.bounds.excess() {
            return Err(excess.to_string());
        }

        let (flags, body) = split_flags(text)?;
        let len = text.len().max(SCRIPT_BYTES_MIN);
        if self.cache_bytes + len > CACHE_BYTES_MAX {
            self.make_room();
        }

        // This comes after eviction, which may have dropped the interpreter.
        let interpreter = match &mut self.interpreter {
            Some(interpreter) => interpreter,
            slot => slot.insert(
                Interpreter::new(Rc::clone(&self.bounds))
                    .map_err(|error| format!("ERR {error}"))?,
            ),
        };
        let script = CachedScript {
            function: interpreter.compile(body)?,
            len,
            flags,
            is_loaded: false,
        };
        self.cache_bytes += len;
        self.cache.insert(digest.clone(), script);
        Ok(digest)
    }

    /// Evicts the scripts that were only sent with `EVAL`. If the cache is then still more than
    /// half full, evicts all others too. A client sends a script again when it receives `NOSCRIPT`.
    fn make_room(&mut self) {
        self.cache.retain(|_, script| script.is_loaded);
        self.cache_bytes = self.cache.values().map(|script| script.len).sum();
        if self.cache_bytes > CACHE_BYTES_MAX / 2 {
            self.flush();
        }
    }
}

/// The restrictions that a script declares in its first line.
#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    /// `no-writes`.
    is_read_only: bool,
    /// `no-cluster`.
    needs_all_keys: bool,
}

/// Parses an optional first line like `#!lua flags=no-writes`. Returns its flags, and the rest of
/// the script.
fn split_flags(text: &[u8]) -> Result<(Flags, &[u8]), String> {
    let mut declared = Flags::default();
    if !text.starts_with(b"#!") {
        return Ok((declared, text));
    }

    // The body keeps the newline, so that line numbers in errors stay right.
    let end = text.iter().position(|byte| *byte == b'\n');
    let (line, body) = text.split_at(end.ok_or("ERR Invalid script shebang")?);
    let line = String::from_utf8_lossy(line);
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("ERR Unexpected engine in script shebang: {engine}"));
    }

    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return Err(format!("ERR Unknown lua shebang option: {word}"));
        };
        for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
            match flag {
                "no-writes" => declared.is_read_only = true,
                "no-cluster" => declared.needs_all_keys = true,
                // These only permit something. A script that relies on it gets an error then.
                "allow-oom" | "allow-stale" | "allow-cross-slot-keys" => {}
                _ => return Err(format!("ERR Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok((declared, body))
}

/// The SHA-1 digest in lower-case hexadecimal, by which clients name a script.
fn sha1(text: &[u8]) -> String {
    let mut digits = String::with_capacity(40);
    for byte in digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref() {
        // Writing into a string cannot fail.
        let _ = write!(digits, "{byte:02x}");
    }
    digits
}

fn lowercase_digest(digest: &[u8]) -> String {
    String::from_utf8_lossy(digest).to_ascii_lowercase()
}

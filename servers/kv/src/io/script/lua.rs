//! The sandboxed Lua 5.1 interpreter, and the dispatch of `redis.call`.
//!
//! `prelude.lua` builds the read-only globals that scripts see, from Lua's own libraries and from
//! the functions that `native` passes to it. It returns two Lua functions: one compiles a script,
//! and the other runs it. All scripts share one interpreter, which the script cache (`Scripts`)
//! owns.
//!
//! Each `redis.call` is passed to an [`Attempt`], which runs it speculatively and collects the
//! writes for the log. `Bounds` holds the limits on time and memory.

use core::cell::Cell;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;

use mlua::{
    Error, Function, HookTriggers, Lua, LuaOptions, LuaString, MultiValue, StdLib, Table, Value,
    VmState,
};
use resp::Protocol;
use resp::decode::Args;
use resp::encode::Encoder;

use super::bounds::{Bounds, Excess, MEMORY_BYTES_MAX, WRITTEN_BYTES_MAX};
use super::{Attempt, bit, convert, json, msgpack, sha1, strings, structs};
use crate::state::answer::for_each_request;
use crate::state::command::{self, Call, Command, CommandError, Session};

/// `redis.log` cuts its text to this length, as in Redis.
const LOGGED_BYTES_MAX: usize = 1024;

/// Lua instructions between time checks. It is low because a single instruction may copy all of a
/// script's memory.
const CHECK_INTERVAL: u32 = 32;

/// Garbage counts as memory, so it is collected after a run that leaves more than this.
const GARBAGE_BYTES_MAX: usize = MEMORY_BYTES_MAX / 8;

/// A buffer size that fits most requests and replies of a script.
const BUFFER_BYTES: usize = 512;

/// Bytes of source that are compiled between time checks.
const SOURCE_CHUNK_BYTES: usize = 512;
/// The chunk name of every script, which appears in error messages.
const SOURCE: &str = "@user_script";

/// Lua's error message for a failed allocation.
const NO_MEMORY: &str = "not enough memory";
/// The start of the error reply to a command that does not exist.
const UNKNOWN: &str = "ERR Unknown Redis command called from script";
/// The error for a command on keys after a refused `SELECT`.
const NO_DATABASE: &str = "ERR this script has tried SELECT, but only database 0 exists";

/// A Lua state that has run the prelude.
#[derive(Debug)]
pub(super) struct Interpreter {
    lua: Lua,
    /// The prelude's function that compiles a script.
    compiler: Function,
    /// The prelude's function that runs a compiled script in protected mode.
    runner: Function,
    bounds: Rc<Bounds>,
    run: Rc<Run>,
    /// The bytes in use after the last full garbage collection.
    collected: Cell<usize>,
}

/// The state of the current run.
#[derive(Debug, Default)]
struct Run {
    /// The RESP version in which the script receives replies. `redis.setresp` changes it.
    protocol: Cell<Protocol>,
    /// The line of the script at which it failed.
    line: Cell<Option<usize>>,
    /// The bytes of write commands that count towards `WRITTEN_BYTES_MAX`.
    written: Cell<usize>,
    /// The latest `SELECT` was refused, so the script may believe that it is in another database.
    lacks_database: Cell<bool>,
    /// What `TIME` shows throughout the run, in microseconds since 1970.
    time: Cell<u64>,
}

impl Interpreter {
    pub(super) fn new(bounds: Rc<Bounds>) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let run = Rc::default();
        let native = native(&lua, &bounds, &run)?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=kv");
        let (compiler, runner) = prelude.call(native)?;

        let hook_bounds = Rc::clone(&bounds);
        let triggers = HookTriggers::new().every_nth_instruction(CHECK_INTERVAL);
        lua.set_global_hook(triggers, move |_, _| {
            hook_bounds.check().map(|()| VmState::Continue)
        })?;

        Ok(Self {
            collected: Cell::new(lua.used_memory()),
            lua,
            compiler,
            runner,
            bounds,
            run,
        })
    }

    /// Compiles a script, or returns the text of an error reply. Bytecode is refused, because Lua
    /// does not verify it.
    pub(super) fn compile(&self, text: &[u8]) -> Result<Function, String> {
        let compiled = self.bounded(|| {
            // Precompiled Lua bytecode begins with the escape byte.
            if text.starts_with(b"\x1b") {
                return Err(Error::runtime("attempt to load a binary chunk"));
            }

            // Some scripts take quadratic time to compile, and the instruction hook does not run
            // meanwhile. So the source is fed in small pieces, with a time check before each.
            let mut pieces = text.chunks(SOURCE_CHUNK_BYTES);
            self.lua.scope(|scope| {
                let read = scope.create_function_mut(|lua, ()| {
                    self.bounds.check()?;
                    lua.create_string(pieces.next().unwrap_or_default())
                })?;
                match self.compiler.call((read, SOURCE))? {
                    Value::Function(script) => Ok(script),
                    Value::String(text) => Err(Error::runtime(text.to_string_lossy())),
                    _ => Err(Error::runtime(NO_MEMORY)),
                }
            })
        });

        compiled.map_err(|error| {
            if let Some(excess) = self.bounds.excess() {
                return excess.to_string();
            }
            let cause = cause(&error);
            format!("ERR Error compiling script (new function): {cause}")
        })
    }

    /// Sets what `TIME` shows in the next run, in microseconds since 1970.
    pub(super) fn set_time(&self, micros: u64) {
        self.run.time.set(micros);
    }

    /// Runs a script and appends its reply. If the script raises an error, its earlier writes still
    /// take effect, as in Redis.
    pub(super) fn run(
        &self,
        script: &Function,
        digest: &str,
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Result<(), Excess> {
        self.run.protocol.set(Protocol::Resp2);
        self.run.line.set(None);
        self.run.written.set(0);
        self.run.lacks_database.set(false);

        // The closure returns `Some` with the error text if the script raised an error.
        let start = out.len();
        let outcome = self.bounded(|| match self.call(script, call, attempt)? {
            (true, result) => {
                let protocols = [self.run.protocol.get(), protocol];
                convert::to_reply(&result, protocols, &self.bounds, out).map(|()| None)
            }
            (false, failure) => Ok(Some(failure_text(&failure))),
        });

        // An exceeded limit overrides whatever the script returned or raised.
        if let Some(excess) = self.bounds.excess() {
            return Err(excess);
        }
        let failure = outcome.unwrap_or_else(|error| Some(format!("ERR {}", cause(&error))));
        let Some(mut text) = failure else {
            return Ok(());
        };
        // Lua enforces its memory limit by itself, and reports it as an ordinary error.
        if text.strip_prefix("ERR ") == Some(NO_MEMORY) {
            return Err(Excess::Memory);
        }

        if let Some(line) = self.run.line.get() {
            text = format!("{text} script: {digest}, on {SOURCE}:{line}.");
        }
        // The conversion of the result may have failed halfway through the reply.
        out.truncate(start);
        Encoder::new(out, protocol).error(&text);
        Ok(())
    }

    /// Runs `work` under the memory limit of one run. Afterwards collects the garbage if it exceeds
    /// `GARBAGE_BYTES_MAX`.
    fn bounded<T>(&self, work: impl FnOnce() -> mlua::Result<T>) -> mlua::Result<T> {
        let lua = &self.lua;
        // The limit is relative, so that cached scripts and old garbage do not count.
        lua.set_memory_limit(lua.used_memory() + MEMORY_BYTES_MAX)?;
        let result = work();
        // Zero removes the limit.
        lua.set_memory_limit(0)?;

        if lua.used_memory() > self.collected.get() + GARBAGE_BYTES_MAX {
            lua.gc_collect()?;
            self.collected.set(lua.used_memory());
        }
        result
    }

    /// Calls a script with its `KEYS` and `ARGV`. Like Lua's `pcall`, returns `true` and the
    /// result, or `false` and the error value.
    fn call(
        &self,
        script: &Function,
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
    ) -> mlua::Result<(bool, Value)> {
        let lua = &self.lua;
        let keys = list(lua, call.keys, &self.bounds)?;
        let arguments = list(lua, call.arguments, &self.bounds)?;
        let mut request = Vec::with_capacity(BUFFER_BYTES);
        let mut reply = Vec::with_capacity(BUFFER_BYTES);

        // `redis.call` borrows the attempt, so it is a scoped function that lasts for this run.
        // Each call is encoded as a RESP request, and takes the same parser as a client's.
        lua.scope(|scope| {
            let command = scope.create_function_mut(|lua, words: MultiValue| {
                self.bounds.check()?;
                reply.clear();
                let mut encoder = Encoder::new(&mut reply, self.run.protocol.get());
                match convert::to_request(&words, &self.bounds, &mut request)? {
                    Some(message) => encoder.error(message),
                    None => self.serve(&request, call, attempt, &mut encoder)?,
                }
                // An error reply is raised as a Lua error. `failure_text` recognises it as
                // external.
                match reply.strip_prefix(b"-") {
                    Some(text) => Err(Error::external(
                        String::from_utf8_lossy(text.trim_ascii_end()).into_owned(),
                    )),
                    None => convert::from_reply(lua, &self.bounds, &mut &reply[..]),
                }
            })?;
            self.runner.call((script, command, keys, arguments))
        })
    }

    /// Parses the request of one `redis.call`, and records whether a `SELECT` is refused.
    fn parse<'a>(&self, args: Args<'a>) -> Result<Command<'a>, CommandError> {
        let specification = command::find(args)?;
        let parsed = specification.parse_request(args);
        if specification.name == "select" {
            self.run.lacks_database.set(parsed.is_err());
        }
        parsed
    }

    /// Executes the request of one `redis.call`, and encodes its reply. Fails only if the script
    /// exceeds a limit.
    fn serve(
        &self,
        request: &[u8],
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
        encoder: &mut Encoder<'_>,
    ) -> mlua::Result<()> {
        for_each_request(request, |args| match self.parse(args) {
            Ok(command) if self.run.lacks_database.get() && command.needs_database() => {
                encoder.error(NO_DATABASE);
            }
            Ok(Command::Read(read)) => attempt.read(&read, encoder),
            Ok(Command::Write(_)) if call.is_read_only => {
                encoder.error("ERR Write commands are not allowed from read-only scripts.");
            }
            Ok(Command::Write(write)) => {
                let written = request.len() - write.string_bytes();
                self.run.written.update(|len| len + written);
                if write.only_deletes() {
                    self.bounds.run_untimed(|| attempt.write(&write, encoder));
                } else {
                    attempt.write(&write, encoder);
                }
            }
            Ok(Command::Time) => {
                let micros = self.run.time.get();
                // The reply is the seconds, and the microseconds within the second.
                encoder.array(2);
                encoder.bulk((micros / 1_000_000).to_string().as_bytes());
                encoder.bulk((micros % 1_000_000).to_string().as_bytes());
            }
            Ok(Command::Session(Session::Ping(None))) => encoder.simple("PONG"),
            Ok(Command::Session(Session::Ping(Some(text)) | Session::Echo(text))) => {
                encoder.bulk(text);
            }
            Ok(Command::Session(Session::Select)) => encoder.ok(),
            Ok(_) => encoder.error("ERR This Redis command is not allowed from script"),
            Err(CommandError::Unknown(name, _)) => encoder.error(&format!("{UNKNOWN}: '{name}'")),
            Err(CommandError::Subcommand(name, word)) => {
                encoder.error(&format!("{UNKNOWN}: '{name} {word}'"))
            }
            // The command exists, but its row in the command table has another arity.
            Err(_) if command::find(args).is_ok_and(|row| !row.accepts(args.len())) => {
                encoder.error("ERR Wrong number of args calling Redis command from script");
            }
            Err(error) => encoder.error(&error.to_string()),
        });

        if attempt.is_exceeded() {
            return Err(self.bounds.exceed(Excess::Work));
        }
        if self.run.written.get() > WRITTEN_BYTES_MAX {
            Err(self.bounds.exceed(Excess::Writes))
        } else {
            Ok(())
        }
    }
}

/// The table of Rust functions and libraries that is passed to the prelude.
fn native(lua: &Lua, bounds: &Rc<Bounds>, run: &Rc<Run>) -> mlua::Result<Table> {
    let native = strings::library(lua, bounds)?;
    native.set("bit", bit::library(lua)?)?;
    native.set("cjson", json::library(lua, bounds)?)?;
    native.set("cmsgpack", msgpack::library(lua, bounds)?)?;
    native.set("struct", structs::library(lua, bounds)?)?;

    let sha1hex = |_: &Lua, text: Option<LuaString>| match text {
        Some(text) => Ok(sha1(&text.as_bytes())),
        None => Err(Error::runtime("wrong number of arguments")),
    };
    native.set("sha1hex", lua.create_function(sha1hex)?)?;

    let log = |_: &Lua, (level, text): (f64, LuaString)| {
        let text = text.as_bytes();
        let text = text[..text.len().min(LOGGED_BYTES_MAX)].escape_ascii();
        // Redis's levels are debug, verbose, notice and warning.
        match level {
            3.0.. => tracing::warn!("a script says: {text}"),
            2.0.. => tracing::info!("a script says: {text}"),
            _ => tracing::debug!("a script says: {text}"),
        }
        Ok(())
    };
    native.set("log", lua.create_function(log)?)?;

    // Each `RandomState` has different keys, seeded from the system's entropy. The top 53 bits of a
    // hash make a float from 0 up to 1.
    let random =
        |_: &Lua, ()| Ok((RandomState::new().hash_one(()) >> 11) as f64 / (1u64 << 53) as f64);
    native.set("random", lua.create_function(random)?)?;

    let shared = Rc::clone(run);
    let setresp = move |_: &Lua, number: i64| {
        shared.protocol.set(match number {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return Err(Error::runtime("RESP version must be 2 or 3.")),
        });
        Ok(())
    };
    native.set("setresp", lua.create_function(setresp)?)?;

    // The error handler of a run. It is called before the stack unwinds, so it can find the line.
    let shared = Rc::clone(run);
    let locate = move |lua: &Lua, failure: Value| {
        shared.line.set(current_line(lua));
        Ok(failure)
    };
    native.set("locate", lua.create_function(locate)?)?;

    // Turns a caught Rust error into a string. The prelude calls this whenever a script catches an
    // error, so the check keeps `pcall` from swallowing an exceeded limit.
    let bounds = Rc::clone(bounds);
    let describe = move |lua: &Lua, failure: Value| {
        bounds.check()?;
        match failure {
            Value::Error(error) => lua.create_string(cause(&error)).map(Value::String),
            other => Ok(other),
        }
    };
    native.set("describe", lua.create_function(describe)?)?;
    Ok(native)
}

/// The line that the script is executing. Only a few frames of the prelude can be above the
/// script's on the stack, so only the top eight are searched.
fn current_line(lua: &Lua) -> Option<usize> {
    (0..8).find_map(|level| {
        lua.inspect_stack(level, |frame| {
            let is_script = frame.source().source.as_deref() == Some(SOURCE);
            frame.current_line().filter(|_| is_script)
        })?
    })
}

/// Converts command arguments to a Lua array of strings.
fn list(lua: &Lua, args: Args<'_>, bounds: &Bounds) -> mlua::Result<Table> {
    let list = lua.create_table_with_capacity(args.len(), 0)?;
    for (arg, index) in args.iter().zip(1..) {
        bounds.check_at(index)?;
        list.raw_seti(index, lua.create_string(arg)?)?;
    }
    Ok(list)
}

/// The text of the error reply for a value that a script raised.
fn failure_text(failure: &Value) -> String {
    match failure {
        Value::Table(table) => match table.raw_get("err") {
            Ok(Value::String(text)) => text.to_string_lossy(),
            _ => "ERR unknown error".into(),
        },
        Value::Error(error) => match root_cause(error) {
            // A command's error reply, which already has its error code.
            Error::ExternalError(reply) => reply.to_string(),
            other => format!("ERR {}", cause(other)),
        },
        Value::String(text) => format!("ERR {}", text.to_string_lossy()),
        other => format!("ERR {}", other.to_string().unwrap_or_default()),
    }
}

/// The original error, without the wrappers that `mlua` adds for each callback.
fn root_cause(error: &Error) -> &Error {
    match error {
        Error::CallbackError { cause, .. } => root_cause(cause),
        other => other,
    }
}

/// The message of the original error, without a stack trace.
fn cause(error: &Error) -> String {
    match root_cause(error) {
        Error::MemoryError(_) => NO_MEMORY.into(),
        Error::RuntimeError(message) | Error::SyntaxError { message, .. } => message.clone(),
        other => other.to_string(),
    }
}

//! The Lua 5.1 interpreter with the globals of `prelude.lua`, and the dispatch of `redis.call`.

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
use super::{Attempt, bit, convert, json, msgpack, sha1, strings};
use crate::state::answer::accepted;
use crate::state::command::{self, Call, Command, CommandError, Session};

/// Instructions between time checks. A single one may copy all of a script's memory.
const CHECK_INTERVAL: u32 = 32;

/// Garbage counts as memory, so it is collected after a run that leaves more than this.
const GARBAGE_BYTES_MAX: usize = MEMORY_BYTES_MAX / 8;

/// A buffer size that fits most requests and replies of a script.
const BUFFER_BYTES: usize = 512;

/// Bytes of source that are compiled between time checks.
const PIECE_BYTES: usize = 512;
/// What error messages call a script.
const SOURCE: &str = "@user_script";

/// What Lua says when it gets no memory.
const NO_MEMORY: &str = "not enough memory";
const UNKNOWN: &str = "ERR Unknown Redis command called from script";

#[derive(Debug)]
pub(super) struct Interpreter {
    lua: Lua,
    compiler: Function,
    runner: Function,
    bounds: Rc<Bounds>,
    run: Rc<Run>,
    /// The memory that was in use after the last collection.
    collected: Cell<usize>,
}

/// The state of the current run.
#[derive(Debug, Default)]
struct Run {
    /// In which version the script gets the replies of commands.
    protocol: Cell<Protocol>,
    /// In which line it failed.
    line: Cell<Option<usize>>,
    /// The bytes of its commands that write.
    written: Cell<usize>,
}

impl Interpreter {
    pub(super) fn new(bounds: Rc<Bounds>) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let run = Rc::default();
        let native = native(&lua, &bounds, &run)?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=kv");
        let (compiler, runner) = prelude.call(native)?;
        let checked = Rc::clone(&bounds);
        let triggers = HookTriggers::new().every_nth_instruction(CHECK_INTERVAL);
        lua.set_global_hook(triggers, move |_, _| {
            checked.check().map(|()| VmState::Continue)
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

    /// Compiles a script, or returns the reply that says why not. Compiled code is not taken: Lua does not check it.
    pub(super) fn compile(&self, text: &[u8]) -> Result<Function, String> {
        let compiled = self.bounded(|| {
            if text.starts_with(b"\x1b") {
                return Err(Error::runtime("attempt to load a binary chunk"));
            }
            // Some texts take quadratic time to compile, and only their reader can stop that.
            let mut pieces = text.chunks(PIECE_BYTES);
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

    /// Runs a script and appends its reply. The writes before an error take place, as in Redis.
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
        let start = out.len();
        let ended = self.bounded(|| match self.call(script, call, attempt)? {
            (true, result) => {
                let protocols = [self.run.protocol.get(), protocol];
                convert::to_reply(&result, protocols, &self.bounds, out).map(|()| None)
            }
            (false, failure) => Ok(Some(failure_text(&failure))),
        });
        if let Some(excess) = self.bounds.excess() {
            return Err(excess);
        }
        let failure = ended.unwrap_or_else(|error| Some(format!("ERR {}", cause(&error))));
        let Some(mut text) = failure else {
            return Ok(());
        };
        if text.strip_prefix("ERR ") == Some(NO_MEMORY) {
            return Err(Excess::Memory);
        }
        if let Some(line) = self.run.line.get() {
            text = format!("{text} script: {digest}, on {SOURCE}:{line}.");
        }
        out.truncate(start);
        Encoder::new(out, protocol).error(&text);
        Ok(())
    }

    /// Does something with the memory of one run.
    fn bounded<T>(&self, work: impl FnOnce() -> mlua::Result<T>) -> mlua::Result<T> {
        let lua = &self.lua;
        lua.set_memory_limit(lua.used_memory() + MEMORY_BYTES_MAX)?;
        let done = work();
        lua.set_memory_limit(0)?;
        if lua.used_memory() > self.collected.get() + GARBAGE_BYTES_MAX {
            lua.gc_collect()?;
            self.collected.set(lua.used_memory());
        }
        done
    }

    /// Whether the script came to its end, and its result or its error.
    fn call(
        &self,
        script: &Function,
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
    ) -> mlua::Result<(bool, Value)> {
        let lua = &self.lua;
        let keys = list(lua, call.keys, &self.bounds)?;
        let arguments = list(lua, call.arguments, &self.bounds)?;
        let [mut request, mut reply] = [(); 2].map(|()| Vec::with_capacity(BUFFER_BYTES));
        lua.scope(|scope| {
            let command = scope.create_function_mut(|lua, words: MultiValue| {
                self.bounds.check()?;
                reply.clear();
                let mut encoder = Encoder::new(&mut reply, self.run.protocol.get());
                match convert::to_request(&words, &self.bounds, &mut request)? {
                    Some(wrong) => encoder.error(wrong),
                    None => self.serve(&request, call, attempt, &mut encoder)?,
                }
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

    /// Serves a request of the script.
    fn serve(
        &self,
        request: &[u8],
        call: &Call<'_>,
        attempt: &mut Attempt<'_>,
        encoder: &mut Encoder<'_>,
    ) -> mlua::Result<()> {
        accepted(request, |args| match command::parse(args) {
            Ok(Command::Read(read)) => attempt.read(&read, encoder),
            Ok(Command::Write(_)) if call.is_read_only => {
                encoder.error("ERR Write commands are not allowed from read-only scripts.");
            }
            Ok(Command::Write(write)) => {
                let written = request.len() - write.string_bytes();
                self.run.written.update(|len| len + written);
                match write.only_deletes() {
                    true => self.bounds.excuse(|| attempt.write(&write, encoder)),
                    false => attempt.write(&write, encoder),
                }
            }
            Ok(Command::Time) => {
                let now = attempt.now();
                let millis = now.time.saturating_add(-now.ahead).0;
                encoder.array(2);
                encoder.bulk((millis / 1000).to_string().as_bytes());
                encoder.bulk((millis % 1000 * 1000).to_string().as_bytes());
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
            Err(_) if command::find(args).is_ok_and(|row| !row.accepts(args.len())) => {
                encoder.error("ERR Wrong number of args calling Redis command from script");
            }
            Err(error) => encoder.error(&error.to_string()),
        });
        if attempt.is_exceeded() {
            return Err(self.bounds.exceed(Excess::Work));
        }
        match self.run.written.get() > WRITTEN_BYTES_MAX {
            true => Err(self.bounds.exceed(Excess::Writes)),
            false => Ok(()),
        }
    }
}

/// The functions that the prelude takes from here.
fn native(lua: &Lua, bounds: &Rc<Bounds>, run: &Rc<Run>) -> mlua::Result<Table> {
    let native = strings::library(lua, bounds)?;
    native.set("bit", bit::library(lua)?)?;
    native.set("cjson", json::library(lua, bounds)?)?;
    native.set("cmsgpack", msgpack::library(lua, bounds)?)?;
    let sha1hex = |_: &Lua, text: Option<LuaString>| match text {
        Some(text) => Ok(sha1(&text.as_bytes())),
        None => Err(Error::runtime("wrong number of arguments")),
    };
    native.set("sha1hex", lua.create_function(sha1hex)?)?;
    // Each `RandomState` has other keys, which the system's entropy has seeded.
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
    let shared = Rc::clone(run);
    let locate = move |lua: &Lua, failure: Value| {
        shared.line.set(line(lua));
        Ok(failure)
    };
    native.set("locate", lua.create_function(locate)?)?;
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

/// The line that the script has come to. Only a few functions of the prelude can stand above it.
fn line(lua: &Lua) -> Option<usize> {
    (0..8).find_map(|level| {
        lua.inspect_stack(level, |frame| {
            let is_script = frame.source().source.as_deref() == Some(SOURCE);
            frame.current_line().filter(|_| is_script)
        })?
    })
}

fn list(lua: &Lua, args: Args<'_>, bounds: &Bounds) -> mlua::Result<Table> {
    let list = lua.create_table_with_capacity(args.len(), 0)?;
    for (arg, index) in args.iter().zip(1..) {
        bounds.check_at(index)?;
        list.raw_seti(index, lua.create_string(arg)?)?;
    }
    Ok(list)
}

/// The error reply for what a script has raised.
fn failure_text(failure: &Value) -> String {
    match failure {
        Value::Table(table) => match table.raw_get("err") {
            Ok(Value::String(text)) => text.to_string_lossy(),
            _ => "ERR unknown error".into(),
        },
        Value::Error(error) => match root(error) {
            // The reply of a command.
            Error::ExternalError(reply) => reply.to_string(),
            other => format!("ERR {}", cause(other)),
        },
        Value::String(text) => format!("ERR {}", text.to_string_lossy()),
        other => format!("ERR {}", other.to_string().unwrap_or_default()),
    }
}

/// What went wrong at first.
fn root(error: &Error) -> &Error {
    match error {
        Error::CallbackError { cause, .. } => root(cause),
        other => other,
    }
}

/// The same in words, without a trace of the stack.
fn cause(error: &Error) -> String {
    match root(error) {
        Error::MemoryError(_) => NO_MEMORY.into(),
        Error::RuntimeError(message) | Error::SyntaxError { message, .. } => message.clone(),
        other => other.to_string(),
    }
}

//! The commands that only ask a node, and whose answers this program puts into shape.

use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{mem, thread};

use raft_driver::server::socket::{Operation, Reply, is_marked_for_maintenance};
use serde_json::{Value, json};

use crate::arguments::Arguments;
use crate::call::{self, Call};
use crate::exit::Exit;
use crate::output::Output;
use crate::status;

/// How often `ready --wait` asks.
const READY_INTERVAL: Duration = Duration::from_millis(100);
/// Scripts take the words `is in maintenance` as leave to stop a node, so this must not have them.
const MARKED: &str = "this node is marked for maintenance, so it will not serve after its next \
                      start; `maintenance --end` withdraws the mark";
/// The end of the year 9999, in milliseconds. RFC 3339 has no later times.
const TIME_MAX: u64 = 253_402_300_799_999;

pub(crate) fn status(arguments: &Arguments, output: &mut Output) -> Result<(), Exit> {
    let mut call = Call::open(arguments)?;
    let release = call.node.release();
    call.send(Operation::Status)?;
    call.finish(output)?;

    let is_marked = is_marked_for_maintenance(&arguments.directory);
    output.set("release", release);
    output.set("is_marked_for_maintenance", is_marked);
    if !output.is_json {
        let lines = status::describe(&output.value, is_marked.then_some(MARKED));
        output.lines.extend(lines);
    }
    Ok(())
}

pub(crate) fn groups(arguments: &Arguments, output: &mut Output) -> Result<(), Exit> {
    call::make(arguments, Operation::Groups, output)?;
    if !output.is_json {
        output.lines = status::groups(&output.value);
    }
    Ok(())
}

/// Asks until the node is ready, or `wait` has passed. Its process need not have started yet.
pub(crate) fn ready(
    arguments: &Arguments,
    wait: Option<Duration>,
    output: &mut Output,
) -> Result<(), Exit> {
    let began = Instant::now();
    loop {
        match call::make(arguments, Operation::Ready, output) {
            Err(exit) if wait.is_some_and(|wait| began.elapsed() < wait) => {
                output.show_progress(exit.text());
            }
            result => return answer("is_ready", result, output),
        }
        thread::sleep(READY_INTERVAL);
    }
}

pub(crate) fn ok_to_stop(
    arguments: &Arguments,
    operation: Operation,
    output: &mut Output,
) -> Result<(), Exit> {
    let result = call::make(arguments, operation, output);
    if let Ok(()) | Err(Exit::Refused(_)) = result {
        let is_marked = is_marked_for_maintenance(&arguments.directory);
        output.set("is_marked_for_maintenance", is_marked);
        output.lines.extend(is_marked.then(|| MARKED.into()));
    }
    answer("is_ok_to_stop", result, output)
}

/// Adds a yes or a no for `--json`, if the node has given one.
fn answer(field: &str, result: Result<(), Exit>, output: &mut Output) -> Result<(), Exit> {
    if let Ok(()) | Err(Exit::Refused(_)) = result {
        output.set(field, result.is_ok());
        output.set("reason", result.as_ref().err().map(Exit::text));
    }
    result
}

/// With `--json`, each series becomes a field, with its labels in the name.
pub(crate) fn metrics(arguments: &Arguments, output: &mut Output) -> Result<(), Exit> {
    call::make(arguments, Operation::Metrics, output)?;
    if output.is_json {
        let lines = mem::take(&mut output.lines);
        let samples = lines.iter().filter(|line| !line.starts_with('#'));
        for (series, number) in samples.filter_map(|line| line.rsplit_once(' ')) {
            output.set(series, number.parse::<Value>().unwrap_or_default());
        }
    }
    Ok(())
}

/// Prints each event as it arrives, on one line also with `--json`.
pub(crate) fn events(
    arguments: &Arguments,
    operation: Operation,
    output: &mut Output,
) -> Result<(), Exit> {
    let mut call = Call::open(arguments)?;
    call.send(operation)?;
    loop {
        let (time, text) = match call.receive(output)? {
            // Release 9 records no times.
            Reply::Line(text) => (None, text),
            Reply::Value => {
                let event = output.value.take();
                let time = event["milliseconds_since_epoch"].as_u64().map(format_time);
                (time, event["text"].as_str().unwrap_or_default().into())
            }
            reply => return call::end(reply),
        };
        let line = match time {
            _ if output.is_json => json!({"time": time, "text": text}).to_string(),
            Some(time) => format!("{time} {text}"),
            None => text,
        };
        if !output.print(&[line])? {
            return Ok(());
        }
    }
}

fn format_time(milliseconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(milliseconds.min(TIME_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

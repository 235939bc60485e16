//! The refusals that a connection remembers.
//!
//! Some clients go on after an error. After a refused `SELECT 1` they would change the keys of
//! database 0, and after a refused `WATCH` their batch would run without its condition.

use crate::command::{Batch, Command, CommandError, Parsed, Server};

/// What a client has asked for in vain, and may still rely on.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// Another database. This ends with `SELECT 0`.
    pub(super) lacks_database: bool,
    /// A `WATCH`. This ends where a watch does: with `EXEC`, `DISCARD` or `UNWATCH`.
    pub(super) lacks_watch: bool,
}

impl Refusals {
    /// Notes the command with this name if it is refused, and refuses it if it concerns the keys of
    /// a database that the client did not get.
    pub(super) fn check<'a>(&mut self, name: &[u8], command: Parsed<'a>) -> Parsed<'a> {
        let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
        match &command {
            Err(_) if is("select") => self.lacks_database = true,
            Err(_) if is("watch") => self.lacks_watch = true,
            Err(_) if is("unwatch") => self.lacks_watch = false,
            Ok(Command::Batch(Batch::Run | Batch::Discard)) => self.lacks_watch = false,
            Ok(
                Command::One(_)
                | Command::Many(..)
                | Command::GetMany(_)
                | Command::Server(Server::DbSize | Server::FlushAll),
            ) if self.lacks_database => return Err(CommandError::NoDatabase),
            _ => {}
        }
        command
    }
}

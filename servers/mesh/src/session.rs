//! The state of one client's connection, and the commands that concern it: `AUTH`, `HELLO`,
//! `SELECT` and `QUIT`.
//!
//! [`client`](crate::client) passes every request to [`Session::handle`] first, which refuses all
//! other commands until the client has authenticated.
//!
//! mesh has only database 0 and no transactions. Some clients go on after a refused `SELECT` or
//! `MULTI`, so the session also refuses the commands that were meant for that database or that
//! transaction.

use resp::Protocol;
use resp::decode::Request;
use server_kit::password::{self, Password};

use crate::command::{self, ReplyShape};

const NOAUTH: &str = "NOAUTH Authentication required.";
const NO_DATABASE: &str = "ERR this connection's SELECT was refused; mesh has only database 0";
const NO_TRANSACTIONS: &str =
    "ERR mesh has no transactions, so it refuses all commands from MULTI to EXEC or DISCARD";

/// The state of one client.
#[derive(Debug)]
pub struct Session<'a> {
    password: Option<&'a Password>,
    is_authenticated: bool,
    /// Whether the latest `SELECT` has asked for another database than 0.
    lacks_database: bool,
    /// Whether the client has sent `MULTI`, and no `EXEC` or `DISCARD` since.
    is_in_transaction: bool,
}

impl<'a> Session<'a> {
    /// The session of a client that has just connected to a node with this password.
    pub fn new(password: Option<&'a Password>) -> Self {
        let is_authenticated = password.is_none();
        Self {
            password,
            is_authenticated,
            lacks_database: false,
            is_in_transaction: false,
        }
    }

    /// Whether the client has given the password, or needs none.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Handles the commands of the connection, and returns the shape of the reply. Returns `None`
    /// for any other command, which the caller may then execute.
    ///
    /// # Errors
    /// The error reply, if the command is malformed, the password is wrong, the client has not
    /// authenticated, or the command depends on one that was refused.
    pub fn handle(&mut self, request: Request<'_>) -> Result<Option<ReplyShape>, String> {
        let arg = |index| request.args.at(index).unwrap_or_default();
        let is_command = |name: &str| arg(0).eq_ignore_ascii_case(name.as_bytes());
        if is_command("AUTH") {
            match request.args.len() {
                2 => self.authenticate(None, arg(1))?,
                3 => self.authenticate(Some(arg(1)), arg(2))?,
                _ => return Err("ERR wrong number of arguments for 'AUTH' command".into()),
            }
            // A plain `OK`: the reply depends on no operations.
            Ok(Some(ReplyShape::AllOk(0)))
        } else if is_command("HELLO") {
            self.hello(request)
                .map(|protocol| Some(ReplyShape::Hello(protocol)))
        } else if is_command("QUIT") {
            Ok(Some(ReplyShape::Quit))
        } else {
            // A refusal for lack of the password sticks too.
            let handled = self.handle_scope(request);
            if self.is_authenticated {
                Ok(handled?)
            } else {
                Err(NOAUTH.into())
            }
        }
    }

    /// Handles the commands that choose a database or enclose a transaction, and refuses those that
    /// fall into either.
    fn handle_scope(&mut self, request: Request<'_>) -> Result<Option<ReplyShape>, &'static str> {
        let name = request.args.at(0).unwrap_or_default();
        let is_command = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if self.is_in_transaction && is_command("EXEC") {
            self.is_in_transaction = false;
            Err("EXECABORT mesh has no transactions, so none of the commands was executed")
        } else if self.is_in_transaction && is_command("DISCARD") {
            self.is_in_transaction = false;
            Ok(Some(ReplyShape::AllOk(0)))
        } else if self.is_in_transaction || is_command("MULTI") {
            self.is_in_transaction = true;
            Err(NO_TRANSACTIONS)
        } else if is_command("SELECT") {
            self.lacks_database = request.args.len() != 2 || request.args.at(1) != Some(b"0");
            if self.lacks_database {
                return Err("ERR DB index is out of range");
            }
            Ok(Some(ReplyShape::AllOk(0)))
        } else if self.lacks_database && command::is_keyed(request) {
            Err(NO_DATABASE)
        } else {
            Ok(None)
        }
    }

    fn authenticate(&mut self, user: Option<&[u8]>, guess: &[u8]) -> Result<(), String> {
        password::check(user, guess, self.password)?;
        self.is_authenticated = true;
        Ok(())
    }

    /// Handles `HELLO [version [AUTH user password] [SETNAME name]]`, and returns the requested
    /// protocol version. The name is ignored.
    fn hello(&mut self, request: Request<'_>) -> Result<Option<Protocol>, String> {
        let mut args = request.args.skip(1).iter();
        let protocol = match args.next() {
            None => None,
            Some(b"2") => Some(Protocol::Resp2),
            Some(b"3") => Some(Protocol::Resp3),
            Some(_) => return Err("NOPROTO unsupported protocol version".into()),
        };

        let mut credentials = None;
        while let Some(option) = args.next() {
            let is_option = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            let is_valid = if is_option("AUTH") {
                credentials = args.next().zip(args.next());
                credentials.is_some()
            } else {
                is_option("SETNAME") && args.next().is_some()
            };
            if !is_valid {
                return Err(
                    "ERR syntax error; HELLO takes AUTH user password and SETNAME name".into(),
                );
            }
        }

        // Authenticate only now, so that a malformed command has no effect.
        if let Some((user, guess)) = credentials {
            self.authenticate(Some(user), guess)?;
        }
        if self.is_authenticated {
            Ok(protocol)
        } else {
            Err(NOAUTH.into())
        }
    }
}

//! The state of one client's connection, and the commands that concern it: `AUTH`, `HELLO` and
//! `QUIT`.
//!
//! [`client`](crate::client) passes every request to [`Session::handle`] first, which refuses all
//! other commands until the client has authenticated.

use resp::Protocol;
use resp::decode::Request;
use server_kit::password::{self, Password};

use crate::command::ReplyShape;

const NOAUTH: &str = "NOAUTH Authentication required.";

/// The authentication state of one client.
#[derive(Debug)]
pub struct Session<'a> {
    password: Option<&'a Password>,
    is_authenticated: bool,
}

impl<'a> Session<'a> {
    /// The session of a client that has just connected to a node with this password.
    pub fn new(password: Option<&'a Password>) -> Self {
        let is_authenticated = password.is_none();
        Self {
            password,
            is_authenticated,
        }
    }

    /// Whether the client has given the password, or needs none.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Handles `AUTH`, `HELLO` and `QUIT`, and returns the shape of the reply. Returns `None` for
    /// any other command, which the caller may then execute.
    ///
    /// # Errors
    /// The error reply, if the command is malformed, the password is wrong, or the client has not
    /// authenticated.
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
        } else if self.is_authenticated {
            Ok(None)
        } else {
            Err(NOAUTH.into())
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

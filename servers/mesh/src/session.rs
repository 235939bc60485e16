//! What belongs to one client's connection: `AUTH`, `HELLO` and `QUIT`.

use resp::Protocol;
use resp::decode::Request;
use server_kit::password::{self, Password};

use crate::command::Shape;

const NOAUTH: &str = "NOAUTH Authentication required.";

/// Whether a client may use the store.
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

    /// Whether it has given the password, or needs none.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Handles a command of the connection. Returns `None` for any other that may be carried out.
    ///
    /// # Errors
    /// The reply.
    pub fn handle(&mut self, request: Request<'_>) -> Result<Option<Shape>, String> {
        let word = |index| request.args.at(index).unwrap_or_default();
        let is = |name: &str| word(0).eq_ignore_ascii_case(name.as_bytes());
        if is("AUTH") {
            match request.args.len() {
                2 => self.authenticate(None, word(1))?,
                3 => self.authenticate(Some(word(1)), word(2))?,
                _ => return Err("ERR wrong number of arguments for 'AUTH' command".into()),
            }
            Ok(Some(Shape::AllOk(0)))
        } else if is("HELLO") {
            self.hello(request).map(|it| Some(Shape::Hello(it)))
        } else if is("QUIT") {
            Ok(Some(Shape::Quit))
        } else {
            self.is_authenticated.then_some(None).ok_or(NOAUTH.into())
        }
    }

    fn authenticate(&mut self, user: Option<&[u8]>, guess: &[u8]) -> Result<(), String> {
        password::check(user, guess, self.password)?;
        self.is_authenticated = true;
        Ok(())
    }

    fn hello(&mut self, request: Request<'_>) -> Result<Option<Protocol>, String> {
        let mut words = request.args.skip(1).iter();
        let protocol = match words.next() {
            None => None,
            Some(b"2") => Some(Protocol::Resp2),
            Some(b"3") => Some(Protocol::Resp3),
            Some(_) => return Err("NOPROTO unsupported protocol version".into()),
        };
        let mut credentials = None;
        while let Some(option) = words.next() {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            let is_whole = if is("AUTH") {
                credentials = words.next().zip(words.next());
                credentials.is_some()
            } else {
                is("SETNAME") && words.next().is_some()
            };
            if !is_whole {
                return Err(
                    "ERR syntax error; HELLO takes AUTH user password and SETNAME name".into(),
                );
            }
        }
        if let Some((user, guess)) = credentials {
            self.authenticate(Some(user), guess)?;
        }
        self.is_authenticated
            .then_some(protocol)
            .ok_or(NOAUTH.into())
    }
}

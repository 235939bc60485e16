//! The session state of one client connection, and the commands that affect only it.
//!
//! Each connection owns a [`ClientSession`]. It answers `PING`, `HELLO`, `AUTH`, `READONLY`,
//! `CLIENT SETNAME` and the like at once, without the replicated log. This is not a Raft client
//! session: nothing here is replicated, or outlives the connection.

use crate::state::command::{Credentials, Session};
use crate::state::transaction::Transaction;
use resp::Protocol;
use resp::encode::Encoder;
use server_kit::password::{self, Password};

/// The version that this server reports in `HELLO`. Clients compare it with the Redis version that
/// they need, and this server's commands follow that version.
pub const REDIS_VERSION: &str = "7.0.0";

/// The library name by which a node identifies itself when it forwards a client's requests.
pub const FORWARDER: &[u8] = b"kv-forward";

/// Whether the connection stays open after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Reads the next request.
    Continue,
    /// Sends the buffered replies, and closes.
    Close,
}

/// How reads on a connection are answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// By the leader, after it has confirmed its leadership.
    #[default]
    Linearizable,
    /// By this node from its applied state, which may be stale. The client has sent `READONLY`.
    Local,
}

/// The state of one client connection.
#[derive(Debug, Default)]
pub struct ClientSession {
    id: u64,
    protocol: Protocol,
    /// Set by `CLIENT SETNAME` or `HELLO`; empty if there is none.
    name: Vec<u8>,
    /// The client library's name, set by `CLIENT SETINFO` like its version.
    library: Vec<u8>,
    library_version: Vec<u8>,
    consistency: Consistency,
    /// The client has given the password, or needs none.
    is_authenticated: bool,
    is_forwarder: bool,
    /// The latest `SELECT` was refused, so the client may believe that it is in another database.
    lacks_database: bool,
    /// The state of `MULTI` and `WATCH`.
    pub(crate) transaction: Transaction,
}

impl ClientSession {
    /// The session of a client that has just connected. If the server has no password, the client
    /// counts as authenticated at once.
    pub fn new(id: u64, password: Option<&Password>) -> Self {
        Self {
            id,
            is_authenticated: password.is_none(),
            ..Self::default()
        }
    }

    /// The client's id, as `CLIENT ID` reports it.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The RESP version of the replies.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// How the client's reads are answered.
    pub fn consistency(&self) -> Consistency {
        self.consistency
    }

    /// Whether the client may send commands other than `AUTH`, `HELLO`, `QUIT` and `RESET`.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Whether the client is another node, whose requests must not be forwarded again.
    pub fn is_forwarder(&self) -> bool {
        self.is_forwarder
    }

    /// Whether commands on keys have to be refused, because the client did not get its database.
    pub fn lacks_database(&self) -> bool {
        self.lacks_database
    }

    /// Records a refused `SELECT`. Some clients go on after that error, and would then change the
    /// keys of database 0.
    pub fn lose_database(&mut self) {
        self.lacks_database = true;
    }

    /// The name that the client has set.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// The client's name, library and protocol, formatted as fields of `CLIENT LIST`.
    pub fn names(&self) -> String {
        let [name, library, version] = [&self.name, &self.library, &self.library_version]
            .map(|text| String::from_utf8_lossy(text));
        let resp = self.protocol.number();
        format!("name={name} lib-name={library} lib-ver={version} resp={resp}")
    }

    /// Refuses a command of a client that has yet to authenticate.
    pub fn refuse(encoder: &mut Encoder<'_>) {
        encoder.error("NOAUTH Authentication required.");
    }

    /// Executes a command that concerns only this connection, and appends its reply to `out`.
    /// `password` is the server's password, if it has one.
    pub fn answer(
        &mut self,
        command: &Session<'_>,
        password: Option<&Password>,
        out: &mut Vec<u8>,
    ) -> Next {
        let mut encoder = Encoder::new(out, self.protocol);
        let needs_no_auth = matches!(
            command,
            Session::Auth(_) | Session::Hello { .. } | Session::Quit | Session::Reset
        );
        if !needs_no_auth && !self.is_authenticated() {
            Self::refuse(&mut encoder);
            return Next::Continue;
        }

        match command {
            Session::Ping(None) => encoder.simple("PONG"),
            Session::Ping(Some(text)) | Session::Echo(text) => encoder.bulk(text),
            Session::Hello {
                protocol,
                credentials,
                name,
            } => self.hello(*protocol, *credentials, *name, password, out),
            Session::Auth(credentials) => {
                match password::check(credentials.user, credentials.password, password) {
                    Ok(()) => {
                        self.is_authenticated = true;
                        encoder.ok();
                    }
                    Err(text) => encoder.error(text),
                }
            }
            Session::ReadOnly => {
                self.consistency = Consistency::Local;
                encoder.ok();
            }
            Session::ReadWrite => {
                self.consistency = Consistency::Linearizable;
                encoder.ok();
            }
            Session::Select => {
                self.lacks_database = false;
                encoder.ok();
            }
            // What these ask for is always the case.
            Session::Asking | Session::AlreadySo => encoder.ok(),
            Session::SetName(name) => {
                self.name = name.to_vec();
                encoder.ok();
            }
            Session::SetLibrary(name) => {
                // The flag is sticky: a later library name does not clear it.
                self.is_forwarder |= *name == FORWARDER;
                self.library = name.to_vec();
                encoder.ok();
            }
            Session::SetLibraryVersion(version) => {
                self.library_version = version.to_vec();
                encoder.ok();
            }
            Session::Name => {
                encoder.bulk_or_null(Some(&*self.name).filter(|name| !name.is_empty()));
            }
            Session::Id => encoder.integer(i64::try_from(self.id).unwrap_or(i64::MAX)),
            Session::Reset => {
                encoder.simple("RESET");
                *self = Self::new(self.id, password);
            }
            Session::Quit => {
                encoder.ok();
                return Next::Close;
            }
        }
        Next::Continue
    }

    /// `HELLO`: authenticates, sets the protocol and the name, and describes the server. Nothing
    /// changes if authentication fails.
    fn hello(
        &mut self,
        protocol: Option<Protocol>,
        credentials: Option<Credentials<'_>>,
        name: Option<&[u8]>,
        password: Option<&Password>,
        out: &mut Vec<u8>,
    ) {
        let mut encoder = Encoder::new(out, self.protocol);
        match credentials.map(|given| password::check(given.user, given.password, password)) {
            Some(Err(text)) => return encoder.error(text),
            Some(Ok(())) => self.is_authenticated = true,
            None if self.is_authenticated() => {}
            None => {
                return encoder.error(
                    "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
                     HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
                     select the RESP protocol version at the same time",
                );
            }
        }

        self.protocol = protocol.unwrap_or(self.protocol);
        if let Some(name) = name {
            self.name = name.to_vec();
        }

        // The reply is already in the new protocol.
        let mut encoder = Encoder::new(out, self.protocol);
        // Four fields of text, and then `proto`, `id` and `modules`.
        encoder.map(7);
        for (key, value) in [
            ("server", "redis"),
            ("version", REDIS_VERSION),
            ("mode", "cluster"),
            ("role", "master"),
        ] {
            encoder.bulk(key.as_bytes());
            encoder.bulk(value.as_bytes());
        }
        encoder.bulk(b"proto");
        encoder.integer(self.protocol.number());
        encoder.bulk(b"id");
        encoder.integer(i64::try_from(self.id).unwrap_or(i64::MAX));
        encoder.bulk(b"modules");
        encoder.array(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(
        session: &mut ClientSession,
        command: Session<'_>,
        password: Option<&Password>,
    ) -> String {
        let mut out = Vec::new();
        session.answer(&command, password, &mut out);
        String::from_utf8(out).unwrap()
    }

    fn credentials(password: &str) -> Credentials<'_> {
        Credentials {
            user: None,
            password: password.as_bytes(),
        }
    }

    fn hello(protocol: Option<Protocol>, credentials: Option<Credentials<'_>>) -> Session<'_> {
        Session::Hello {
            protocol,
            credentials,
            name: None,
        }
    }

    #[test]
    fn hello_changes_the_protocol_and_answers_in_the_new_one() {
        let mut session = ClientSession::new(7, None);
        let hello_resp3 = hello(Some(Protocol::Resp3), None);
        let text = answer(&mut session, hello_resp3, None);
        assert!(text.starts_with("%7\r\n$6\r\nserver\r\n"), "{text}");
        assert!(
            text.contains("$5\r\nproto\r\n:3\r\n$2\r\nid\r\n:7\r\n"),
            "{text}"
        );
        assert_eq!(session.protocol(), Protocol::Resp3);
        assert!(answer(&mut session, hello(None, None), None).starts_with("%7"));
        assert!(answer(&mut session, hello(Some(Protocol::Resp2), None), None).starts_with("*14"));
    }

    #[test]
    fn unauthenticated_clients_may_only_authenticate_or_leave() {
        let password = Some(&Password::new("secret"));
        let mut session = ClientSession::new(1, password);
        let refused = "-NOAUTH Authentication required.\r\n";
        assert_eq!(answer(&mut session, Session::Ping(None), password), refused);
        let hello_resp3 = hello(Some(Protocol::Resp3), None);
        assert!(answer(&mut session, hello_resp3, password).starts_with("-NOAUTH HELLO"));
        assert_eq!(session.protocol(), Protocol::Resp2);
        for wrong in ["", "secre", "secret2", "sEcret"] {
            let wrong = Session::Auth(credentials(wrong));
            assert!(answer(&mut session, wrong, password).starts_with("-WRONGPASS"));
        }
        assert!(!session.is_authenticated());
        let right = hello(None, Some(credentials("secret")));
        assert!(answer(&mut session, right, password).starts_with("*14"));
        assert_eq!(
            answer(&mut session, Session::Ping(None), password),
            "+PONG\r\n"
        );
        assert_eq!(answer(&mut session, Session::Reset, password), "+RESET\r\n");
        assert!(!session.is_authenticated());
    }

    #[test]
    fn auth_without_a_password_set_is_an_error_unless_it_names_the_default_user() {
        let mut session = ClientSession::new(1, None);
        let auth = Session::Auth(credentials("x"));
        assert!(answer(&mut session, auth, None).starts_with("-ERR AUTH <password> called"));
        for (user, expected) in [(&b"default"[..], "+OK"), (b"other", "-WRONGPASS")] {
            let user = Some(user);
            let auth = Session::Auth(Credentials {
                user,
                ..credentials("x")
            });
            assert!(answer(&mut session, auth, None).starts_with(expected));
        }
    }

    #[test]
    fn readonly_and_names_are_remembered() {
        let mut session = ClientSession::new(1, None);
        assert_eq!(answer(&mut session, Session::Name, None), "$-1\r\n");
        answer(&mut session, Session::SetName(b"n"), None);
        assert_eq!(answer(&mut session, Session::Name, None), "$1\r\nn\r\n");
        answer(&mut session, Session::ReadOnly, None);
        assert_eq!(session.consistency(), Consistency::Local);
        answer(&mut session, Session::ReadWrite, None);
        assert_eq!(session.consistency(), Consistency::Linearizable);
        let quit = session.answer(&Session::Quit, None, &mut Vec::new());
        assert_eq!(quit, Next::Close);
    }
}

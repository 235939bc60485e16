//! A client that blocks, and shows replies as text.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use resp::{encode, reply};

/// After this a test fails instead of hanging: far longer than anything takes on the slowest machine.
const HANG: Duration = Duration::from_secs(120);

/// A connection that says what came back in words.
pub struct Client {
    stream: TcpStream,
    arrived: Vec<u8>,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Option<Self> {
        let stream = TcpStream::connect(address).ok()?;
        // What is pushed is sent at once.
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(HANG)).unwrap();
        let arrived = Vec::new();
        Some(Self { stream, arrived })
    }

    pub fn send(&mut self, bytes: &[u8]) {
        // A server that has closed the connection says why before.
        let _ = self.stream.write_all(bytes);
    }

    pub fn push(&mut self, words: &[&str]) {
        let mut out = Vec::new();
        encode::request(&mut out, words.iter().map(|word| word.as_bytes()));
        self.send(&out);
    }

    /// The next answer; an empty text if the connection is closed.
    pub fn answer(&mut self) -> String {
        self.answer_as(|reply| reply.to_string())
    }

    /// The same, in the words that `show` has for it.
    pub fn answer_as(&mut self, show: fn(&reply::Reply<'_>) -> String) -> String {
        self.take_answer(&|reply, _| show(reply))
    }

    /// The same as it came, with a blank for each line end.
    pub fn raw_answer(&mut self) -> String {
        let text = self.take_answer(&|_, bytes| String::from_utf8_lossy(bytes).into_owned());
        text.trim_end_matches("\r\n").replace("\r\n", " ")
    }

    fn take_answer(&mut self, show: &dyn Fn(&reply::Reply<'_>, &[u8]) -> String) -> String {
        loop {
            if let Some((reply, len)) = reply::parse(&self.arrived).unwrap() {
                let text = show(&reply, &self.arrived[..len]);
                self.arrived.drain(..len);
                return text;
            }
            let mut bytes = [0; 4096];
            match undisturbed(|| self.stream.read(&mut bytes)) {
                Ok(0) => return String::new(),
                Ok(len) => self.arrived.extend_from_slice(&bytes[..len]),
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => {
                    return String::new();
                }
                Err(error) => panic!("no answer: {error}"),
            }
        }
    }

    /// Whether anything of the next answer is here, or comes in time.
    pub fn is_answered_within(&mut self, time: Duration) -> bool {
        self.stream.set_read_timeout(Some(time)).unwrap();
        let is_here =
            !self.arrived.is_empty() || undisturbed(|| self.stream.peek(&mut [0])).is_ok();
        self.stream.set_read_timeout(Some(HANG)).unwrap();
        is_here
    }

    pub fn call(&mut self, words: &[&str]) -> String {
        self.push(words);
        self.answer()
    }
}

/// Waits on when a signal comes between: that the server of another test has ended.
fn undisturbed<T>(mut wait: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
    loop {
        match wait() {
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}

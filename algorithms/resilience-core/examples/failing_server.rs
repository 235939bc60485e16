//! A client of a server that fails: `cargo run -p quorate-resilience-core --example
//! failing_server`.
//!
//! The server is a thread of this program. It answers two requests, hangs for a second while still
//! accepting connections, and then recovers. Each output line shows a call's outcome and duration.
//! The first calls after the failure time out and retry, the next ones fail fast, and a probe then
//! detects the recovery.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Instant as Clock;

use resilience_core::client::{Client, NoAnswer, Rules};
use resilience_core::{Deadline, Duration, Instant, breaker, retry};

const RULES: Rules = Rules {
    attempt_time: Duration::from_millis(50),
    breaker: breaker::Rules {
        failures: 4,
        open_min: Duration::from_millis(300),
        ..breaker::Rules::DEFAULT
    },
    retry: retry::Rules {
        wait_first: Duration::from_millis(20),
        ..retry::Rules::DEFAULT
    },
    ..Rules::DEFAULT
};

/// A client with the server's address and a clock.
struct Caller {
    client: Client<4>,
    server: SocketAddr,
    began: Clock,
}

impl Caller {
    fn now(&self) -> Instant {
        Instant::ZERO.saturating_add(self.began.elapsed().into())
    }

    /// One call, however many attempts it takes.
    fn call(&mut self) -> Result<u8, NoAnswer> {
        let deadline = Deadline::after(self.now(), Duration::from_millis(400));
        let mut call = self.client.call(self.now(), deadline)?;
        loop {
            let now = self.now();
            if let Some(attempt) = self.client.poll_attempt(now, &mut call)? {
                match self.ask(attempt.until) {
                    Ok(answer) => {
                        self.client.handle_success(self.now(), call);
                        return Ok(answer);
                    }
                    Err(_) => {
                        let now = self.now();
                        self.client
                            .handle_failure(now, &mut call, attempt, Duration::ZERO);
                    }
                }
            } else if let Some(next) = call.poll_timeout() {
                thread::sleep(next.saturating_since(now).into());
            }
        }
    }

    /// One attempt.
    fn ask(&self, until: Deadline) -> io::Result<u8> {
        let left = until.left_for(self.now(), Duration::ZERO);
        let left = left.ok_or(io::ErrorKind::TimedOut)?.into();
        let mut server = TcpStream::connect_timeout(&self.server, left)?;
        server.set_read_timeout(Some(left))?;
        server.write_all(b"?")?;
        let mut answer = [0];
        server.read_exact(&mut answer)?;
        Ok(answer[0])
    }
}

/// Answers requests, except during a one-second hang.
fn serve(listener: &TcpListener) -> io::Result<()> {
    let (mut answers, mut fails_since) = (0, None);
    // Unanswered connections stay open, as with a hung server.
    let mut hanging = Vec::new();
    loop {
        let (mut client, _) = listener.accept()?;
        if answers == 2
            && fails_since
                .get_or_insert_with(Clock::now)
                .elapsed()
                .as_secs()
                < 1
        {
            hanging.push(client);
            continue;
        }
        hanging.clear();
        client.read_exact(&mut [0])?;
        answers += 1;
        client.write_all(&[answers])?;
    }
}

/// The outcome of each call, until the server has answered five.
///
/// # Errors
///
/// The server cannot bind a port.
pub(crate) fn run() -> io::Result<Vec<Result<u8, NoAnswer>>> {
    let listener = TcpListener::bind(("127.0.0.1", 0))?;
    let server = listener.local_addr()?;
    thread::spawn(move || serve(&listener));
    let mut caller = Caller {
        client: Client::new(RULES, u64::from(std::process::id())),
        server,
        began: Clock::now(),
    };
    let mut results = Vec::new();
    while !matches!(results.last(), Some(Ok(5..))) {
        let began = caller.now();
        let result = caller.call();
        let took = caller.now().saturating_since(began).as_millis();
        match result {
            Ok(answer) => println!(
                "{:5} ms  answer {answer} after {took} ms",
                began.as_micros() / 1_000
            ),
            Err(why) => println!("{:5} ms  {why} ({took} ms)", began.as_micros() / 1_000),
        }
        results.push(result);
        thread::sleep(std::time::Duration::from_millis(50));
    }
    Ok(results)
}

fn main() -> io::Result<()> {
    run().map(|_| ())
}

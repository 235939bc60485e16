//! Runs three servers made only of a driver's README example, and kills one and then all of them.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use loopback::Process;

const SERVERS: usize = 3;
/// A command is tried for ten seconds: this only guards against a hang.
const HANG: Duration = Duration::from_secs(60);

struct Server(Process);

impl Server {
    fn start(program: &Path, directory: &Path, id: usize) -> Result<Self> {
        let mut command = Command::new(program);
        command.arg(id.to_string()).current_dir(directory);
        Ok(Server(Process::spawn_piped(&mut command)?))
    }

    /// Sends it a line, and returns its reply.
    fn ask(&mut self, line: &str) -> Result<String> {
        self.0.tell(line)?;
        let answer = self.0.line(HANG);
        answer.with_context(|| format!("no answer to {line}"))
    }

    /// Repeats a line until it succeeds, because a busy machine may miss a deadline. A write returns
    /// the key's previous value, and a read its current one.
    fn call(&mut self, line: &str) -> Result<String> {
        loop {
            let answer = self.ask(line)?;
            if answer.starts_with("Ok(") {
                return Ok(answer);
            }
            let may_pass = answer == "Err(Unknown)" || answer.starts_with("Err(Unavailable(");
            ensure!(may_pass, "{line}: {answer}");
        }
    }
}

pub(super) fn run(program: &Path, directory: &Path) -> Result<()> {
    let _ports = harness::ports::reserve(harness::ports::DRIVER_EXAMPLES)?;
    let start = |id| Server::start(program, directory, id);
    let mut servers = (1..=SERVERS).map(start).collect::<Result<Vec<_>>>()?;
    for (place, server) in servers.iter_mut().enumerate() {
        let answer = server.call(&format!("key{place}=first"))?;
        ensure!(answer == "Ok(None)", "a new key: {answer}");
    }
    for victim in 0..SERVERS {
        drop(servers.remove(victim));
        for (place, server) in servers.iter_mut().enumerate() {
            server.call(&format!("key{place}=without {victim}"))?;
        }
        servers.insert(victim, start(victim + 1)?);
    }
    servers[0].call("key2=last")?;
    drop(servers);

    let mut servers = (1..=SERVERS).map(start).collect::<Result<Vec<_>>>()?;
    for (place, was) in ["without 2", "without 2", "last"].into_iter().enumerate() {
        let answer = servers[place].call(&format!("key{place}"))?;
        let expected = format!("Ok(Some({was:?}))");
        ensure!(answer == expected, "{answer} instead of {expected}");
        servers[place].call(&format!("key{place}=end"))?;
    }
    Ok(())
}

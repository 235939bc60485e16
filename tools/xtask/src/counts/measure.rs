//! Runs a server under callgrind, so that each request takes the same path on any machine.
//!
//! - `clock.c` stops the server's clocks, so no timer fires and no job seems slow.
//! - Its threads share one CPU with `SCHED_BATCH`, so a thread that is woken waits for its waker.
//! - A request is sent, and a sync ends, only when all threads sleep.
//! - A window lasts from the arrival of one request to that of the next.
//! - The lower quartile counts, which leaves out new segments, snapshots and preempted threads.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use loopback::Process;

use crate::tools::{self, Scratch};

const WINDOWS: usize = 40;
/// The rank of the window that counts. Whatever disturbs a window makes it dearer.
const TYPICAL: usize = WINDOWS / 4;
const TIMEOUT: Duration = Duration::from_secs(300);

/// Valgrind counts each byte that `rep movsb` moves as an instruction, and glibc uses it for large
/// copies on some CPUs.
pub(super) const GLIBC_WITHOUT_REP: &str =
    "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

/// What all threads do for one request.
#[derive(Debug)]
pub(super) struct Cost {
    pub(super) instructions: u64,
    /// The names of the system calls.
    pub(super) calls: Vec<String>,
}

/// A request, which ends with CR LF, and its answer.
type Exchange = (String, String);

/// A server under callgrind, with one client.
pub(super) struct Subject {
    process: Process,
    client: TcpStream,
    /// Each byte ends a sync.
    disk: File,
    scratch: Scratch,
}

fn wait_for<T>(what: &str, mut get: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let began = Instant::now();
    loop {
        sleep(Duration::from_millis(2));
        if let Some(found) = get()? {
            return Ok(found);
        }
        ensure!(began.elapsed() < TIMEOUT, "timed out waiting for {what}");
    }
}

fn expect(client: &mut TcpStream, answer: &str) -> Result<()> {
    let mut found = vec![0; answer.len()];
    client.read_exact(&mut found)?;
    let found = String::from_utf8_lossy(&found);
    ensure!(found == answer, "the server has answered {found:?}");
    Ok(())
}

impl Subject {
    /// Starts a server, and stops its clocks once it has answered `first`.
    pub(super) fn start(serve: &Command, address: SocketAddr, first: &Exchange) -> Result<Self> {
        let scratch = Scratch::new("callgrind")?;
        scratch.write("clock.c", include_str!("clock.c"))?;
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-O1", "-o", "clock.so", "clock.c"]);
        tools::output(cc.current_dir(scratch.path()), "cannot compile clock.c")?;
        // Field 39 is the CPU that this process has run on last.
        let cpu = stat("/proc/self/stat".as_ref(), 39).context("/proc names no CPU")?;
        let mut command = Command::new("chrt");
        command
            .args(["--batch", "0", "taskset", "--cpu-list", &cpu, "valgrind"])
            .args(["--tool=callgrind", "--dump-before=begin_window"])
            .args(["--dump-line=no", "--callgrind-out-file=counts"])
            .args(["--trace-syscalls=yes", "--log-file=trace", "--vgdb=no"])
            .arg(serve.get_program())
            .args(serve.get_args())
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .envs(serve.get_envs().filter_map(|(name, it)| Some((name, it?))))
            .env("LD_PRELOAD", scratch.path().join("clock.so"))
            .env("GLIBC_TUNABLES", GLIBC_WITHOUT_REP)
            .env("RUST_LOG", "error")
            .current_dir(scratch.path());
        let mut process = Process::spawn(command.stdin(Stdio::piped()))?;
        let client = wait_for("the server's first answer", || {
            if let Some(status) = process.try_wait()? {
                bail!("{serve:?} has ended under valgrind: {status}");
            }
            let Ok(mut client) = TcpStream::connect(address) else {
                return Ok(None);
            };
            client.set_nodelay(true)?;
            client.set_read_timeout(Some(TIMEOUT))?;
            client.write_all(first.0.as_bytes())?;
            Ok(expect(&mut client, &first.1).ok().map(|()| client))
        })?;
        let path = scratch.path().join("disk");
        let is_made = tools::succeeds(Command::new("mkfifo").arg(&path));
        ensure!(is_made, "mkfifo cannot create {}", path.display());
        Ok(Self {
            process,
            client,
            disk: File::options().read(true).write(true).open(path)?,
            scratch,
        })
    }

    /// Returns once the request is answered and all threads sleep.
    fn exchange(&mut self, (request, answer): &Exchange) -> Result<()> {
        let tasks = format!("/proc/{}/task", self.process.id());
        let sleeps =
            |it: fs::DirEntry| stat(&it.path().join("stat"), 3).is_some_and(|it| it == "S");
        self.client.write_all(request.as_bytes())?;
        self.client.set_nonblocking(true)?;
        wait_for("an answer, which must not depend on a timer", || {
            ensure!(self.process.try_wait()?.is_none(), "the server has ended");
            if !fs::read_dir(&tasks)?.flatten().all(sleeps) {
                return Ok(None);
            }
            let is_answered = self.client.peek(&mut [0]).is_ok();
            if !is_answered {
                self.disk.write_all(&[0])?;
            }
            Ok(is_answered.then_some(()))
        })?;
        self.client.set_nonblocking(false)?;
        expect(&mut self.client, answer)
    }

    /// Repeats a request, and returns its typical cost.
    pub(super) fn measure(&mut self, request: &Exchange) -> Result<Cost> {
        (0..=WINDOWS).try_for_each(|_| self.exchange(request))?;
        let read = |name: &str| fs::read(self.scratch.path().join(name)).context(name.to_owned());
        let trace = String::from_utf8_lossy_owned(read("trace")?);
        // Dump N ends at the Nth mark, as does part N of the trace. The last part has no end.
        let parts: Vec<_> = (1..).zip(trace.split("sys_getppid")).collect();
        ensure!(parts.len() > WINDOWS + 1, "clock.c has missed requests");
        let (mut instructions, mut calls) = (Vec::new(), Vec::new());
        for (number, part) in parts.iter().rev().skip(1).take(WINDOWS) {
            let dump = String::from_utf8(read(&format!("counts.{number}"))?)?;
            let total = dump.lines().find_map(|line| line.strip_prefix("totals: "));
            instructions.push(total.context("a dump has no total")?.trim().parse()?);
            calls.push(Vec::from_iter(part.lines().filter_map(system_call)));
        }
        instructions.sort_unstable();
        calls.sort_by_key(Vec::len);
        Ok(Cost {
            instructions: instructions[TYPICAL],
            calls: calls.swap_remove(TYPICAL),
        })
    }
}

/// A field of a thread's `stat`, numbered as in proc(5). The name in field 2 may contain spaces.
fn stat(path: &std::path::Path, field: usize) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    Some(text.rsplit_once(") ")?.1.split(' ').nth(field - 3)?.into())
}

/// The call that begins in a line of valgrind's trace. Only valgrind makes one to read a clock, and
/// whether a thread needs a `futex` depends on when it is preempted.
fn system_call(line: &str) -> Option<String> {
    let (_, call) = line.strip_prefix("SYSCALL[")?.split_once(") ")?;
    let name = call.split([' ', '(']).next()?.trim_start_matches("sys_");
    (!["", "...", "clock_gettime", "futex"].contains(&name)).then(|| name.to_owned())
}

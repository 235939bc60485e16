//! The work of the clusters that run in one process, in a closed or an open loop.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

/// When commands arrive.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// Each of this many clients waits for one command at a time, as in openraft's own benchmark.
    Clients(usize),
    /// This many commands a second arrive at random times, whatever happens to earlier ones.
    PerSecond(usize),
}

/// Commands, and their pace.
pub(crate) struct Load {
    pace: Pace,
    /// The numbers of the commands. All earlier ones have been applied.
    pub(crate) numbers: Range<usize>,
}

/// A task that returns how long it has waited for its commands.
type Caller = JoinHandle<Result<Duration>>;

impl Load {
    /// The number of clients, for a contender that takes their commands as one batch.
    pub(crate) fn clients(&self) -> Result<usize> {
        match self.pace {
            Pace::Clients(clients) => Ok(clients),
            Pace::PerSecond(_) => bail!("this contender takes no open load"),
        }
    }

    /// Calls `write` in a task with the number of each command. Returns the sum of the latencies.
    pub(crate) fn run<W, F>(&self, runtime: &Runtime, write: W) -> Result<Duration>
    where
        W: Fn(usize) -> F + Clone + Send + 'static,
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (handle, numbers) = (runtime.handle().clone(), self.numbers.clone());
        runtime.block_on(async {
            let callers = match self.pace {
                Pace::Clients(clients) => {
                    let share = |at| (numbers.start + at..numbers.end).step_by(clients);
                    Vec::from_iter((0..clients).map(|at| call(&handle, share(at), write.clone())))
                }
                Pace::PerSecond(rate) => {
                    let arrivals = move || arrive(&handle, numbers, rate, &write);
                    runtime.spawn_blocking(arrivals).await?
                }
            };
            let mut waited = Duration::ZERO;
            for caller in callers {
                waited += caller.await??;
            }
            Ok(waited)
        })
    }
}

/// Starts a task that writes these commands one after the other. Its wait begins now, so a runtime
/// that is too busy to start it hides nothing.
fn call<F: Future<Output = Result<()>> + Send>(
    runtime: &Handle,
    numbers: impl Iterator<Item = usize> + Send + 'static,
    write: impl Fn(usize) -> F + Send + 'static,
) -> Caller {
    let began = Instant::now();
    runtime.spawn(async move {
        for number in numbers {
            write(number).await?;
        }
        Ok(began.elapsed())
    })
}

/// Starts a task for each command, at the times of a Poisson process. The gaps depend only on the
/// numbers, so all contenders get the same ones.
fn arrive<F: Future<Output = Result<()>> + Send + 'static>(
    runtime: &Handle,
    numbers: Range<usize>,
    per_second: usize,
    write: &(impl Fn(usize) -> F + Clone + Send + 'static),
) -> Vec<Caller> {
    let (mut due, mut callers) = (Instant::now(), Vec::with_capacity(numbers.len()));
    for number in numbers {
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(number);
        let uniform = (random as f64 + 1.0) / u64::MAX as f64;
        due += Duration::from_secs_f64(uniform.ln().abs() / per_second as f64);
        thread::sleep(due.saturating_duration_since(Instant::now()));
        callers.push(call(runtime, number..number + 1, write.clone()));
    }
    callers
}

/// A runtime whose one thread runs all clients.
pub(crate) fn client_runtime() -> Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    let builder = builder.worker_threads(1).thread_name("clients");
    Ok(builder.enable_time().build()?)
}

/// What a cluster reports of a load. One that has no tasks as clients reports nothing.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The sum of the latencies of the commands.
    pub(crate) waited: Duration,
    /// The syncs of all three journals since their start. Those of `server` may be one heartbeat
    /// interval old.
    pub(crate) syncs: u64,
}

/// Executes a load, and fails unless all nodes have then applied every command so far.
type Execute = Box<dyn FnMut(&Load) -> Result<Outcome>>;

/// Three running nodes with a leader.
pub(crate) struct Cluster {
    execute: Execute,
    written: usize,
}

impl Cluster {
    pub(crate) fn new(execute: impl FnMut(&Load) -> Result<Outcome> + 'static) -> Self {
        let execute = Box::new(execute);
        Cluster {
            execute,
            written: 0,
        }
    }

    /// Executes further commands, and checks the state of each node.
    pub(crate) fn write(&mut self, pace: Pace, commands: usize) -> Result<Outcome> {
        let numbers = self.written..self.written + commands;
        self.written = numbers.end;
        (self.execute)(&Load { pace, numbers })
    }
}

#[test]
fn an_open_load_does_not_wait_for_earlier_commands() {
    let all_arrived = std::sync::Arc::new(tokio::sync::Barrier::new(20));
    let load = Load {
        pace: Pace::PerSecond(10_000),
        numbers: 5..25,
    };
    let (sender, written) = std::sync::mpsc::channel();
    let write = move |number| {
        let (all_arrived, sender) = (all_arrived.clone(), sender.clone());
        async move {
            all_arrived.wait().await;
            Ok(sender.send(number)?)
        }
    };
    load.run(&client_runtime().unwrap(), write).unwrap();
    let mut written = Vec::from_iter(written.try_iter());
    written.sort_unstable();
    assert_eq!(written, Vec::from_iter(5..25));
}

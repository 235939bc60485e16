//! The work of the clusters that run in one process: clients that each wait for one command at a
//! time, as in openraft's own benchmark.

use std::ops::Range;

use anyhow::Result;
use tokio::runtime::{Builder, Runtime};

/// Commands, and the number of clients that share them.
pub(crate) struct Load {
    pub(crate) clients: usize,
    /// The numbers of the commands. All earlier ones have been applied.
    pub(crate) numbers: Range<usize>,
}

impl Load {
    /// Runs one task for each client. `client` gets the numbers of that client's commands.
    pub(crate) fn run<F>(&self, runtime: &Runtime, client: impl Fn(Numbers) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let numbers = |at| (self.numbers.start + at..self.numbers.end).step_by(self.clients);
        let tasks = (0..self.clients).map(|at| runtime.spawn(client(numbers(at))));
        let tasks = Vec::from_iter(tasks);
        runtime.block_on(async {
            for task in tasks {
                task.await??;
            }
            Ok(())
        })
    }
}

pub(crate) type Numbers = std::iter::StepBy<Range<usize>>;

/// A runtime whose one thread runs all clients.
pub(crate) fn client_runtime() -> Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    let builder = builder.worker_threads(1).thread_name("clients");
    Ok(builder.enable_time().build()?)
}

/// Executes a load, and fails unless all nodes have then applied every command so far.
type Execute = Box<dyn FnMut(&Load) -> Result<()>>;

/// Three running nodes with a leader.
pub(crate) struct Cluster {
    execute: Execute,
    written: usize,
}

impl Cluster {
    pub(crate) fn new(execute: impl FnMut(&Load) -> Result<()> + 'static) -> Self {
        let execute = Box::new(execute);
        Cluster {
            execute,
            written: 0,
        }
    }

    /// Executes further commands, and checks the state of each node.
    pub(crate) fn write(&mut self, clients: usize, commands: usize) -> Result<()> {
        let numbers = self.written..self.written + commands;
        self.written = numbers.end;
        (self.execute)(&Load { clients, numbers })
    }
}

//! The threads that wait for the disk, so that a node's own thread never does.
//!
//! In a simulation they are tasks, and each piece of work first waits for the simulated disk.

use core::time::Duration;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{Builder, JoinHandle};

#[cfg(test)]
use super::simulated;

/// A thread that works through a queue of items, in order.
#[derive(Debug)]
pub(crate) enum Queue<T> {
    Real(mpsc::Sender<T>, JoinHandle<()>),
    #[cfg(test)]
    Simulated(tokio::sync::mpsc::UnboundedSender<T>),
}

impl<T: Send + 'static> Queue<T> {
    /// Calls `work` with each item, and with `None` whenever no item has come for `idle_time`.
    pub(crate) fn spawn(
        name: &str,
        idle_time: Duration,
        mut work: impl FnMut(Option<T>) + Send + 'static,
    ) -> io::Result<Self> {
        #[cfg(test)]
        if let Some(machine) = simulated::current() {
            return Ok(Self::Simulated(machine.spawn_queue(idle_time, work)));
        }
        let (sender, items) = mpsc::channel();
        let run = move || loop {
            match items.recv_timeout(idle_time) {
                Ok(item) => work(Some(item)),
                Err(RecvTimeoutError::Timeout) => work(None),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        };
        Ok(Self::Real(
            sender,
            Builder::new().name(name.into()).spawn(run)?,
        ))
    }

    pub(crate) fn send(&self, item: T) {
        // The receiver lives until the sender is dropped.
        match self {
            Self::Real(sender, _) => drop(sender.send(item)),
            #[cfg(test)]
            Self::Simulated(sender) => drop(sender.send(item)),
        }
    }

    /// Waits until the queued items are done, and ends the thread.
    pub(crate) fn close(self) {
        match self {
            Self::Real(sender, thread) => {
                drop(sender);
                let _ = thread.join();
            }
            #[cfg(test)]
            Self::Simulated(_) => {}
        }
    }
}

/// A thread for one long piece of work.
#[derive(Debug)]
pub(crate) enum Thread {
    Real(JoinHandle<()>),
    #[cfg(test)]
    Simulated(tokio::task::JoinHandle<()>),
}

impl Thread {
    /// Calls `work` once the thread `earlier` has ended.
    pub(crate) fn spawn(
        name: &str,
        earlier: Option<Self>,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        #[cfg(test)]
        if let Some(machine) = simulated::current() {
            return Ok(Self::Simulated(tokio::task::spawn_local(async move {
                if let Some(Self::Simulated(task)) = earlier {
                    let _ = task.await;
                }
                machine.wait_for_long_work().await;
                work();
            })));
        }
        let run = move || {
            if let Some(Self::Real(thread)) = earlier {
                let _ = thread.join();
            }
            work();
        };
        Builder::new().name(name.into()).spawn(run).map(Self::Real)
    }
}

//! A node loads its own snapshot before it drops the log.

use std::assert_matches;
use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::thread::{self, ThreadId};

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{
    Config, Disk, Duration, Entry, EntryId, Failure, Files, Flash, Instant, Node, Origin, Part,
    Place, Sink, Snapshot, Source, State, Stored, Threaded,
};

use crate::world::{Medium, name};

/// Counts commands. It cannot load a count above `LOADED_MAX`, and adds `PADDING` bytes to it.
#[derive(Clone, Default)]
struct Count<const LOADED_MAX: u8, const PADDING: usize = 0>(u8);

/// The threads on which counts were loaded, with their `LOADED_MAX`.
static LOADS: Mutex<Vec<(u8, ThreadId)>> = Mutex::new(Vec::new());

fn loads(loaded_max: u8) -> Vec<ThreadId> {
    let loads = LOADS.lock().unwrap();
    loads
        .iter()
        .filter(|it| it.0 == loaded_max)
        .map(|it| it.1)
        .collect()
}

impl<const LOADED_MAX: u8, const PADDING: usize> State for Count<LOADED_MAX, PADDING> {
    type Answer = ();

    fn apply(&mut self, _: &Entry<'_>) {
        self.0 += 1;
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&vec![self.0; 1 + PADDING * usize::from(self.0)]);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        LOADS
            .lock()
            .unwrap()
            .push((LOADED_MAX, thread::current().id()));
        let [count] = from.array()?;
        from.skip_rest();
        (count <= LOADED_MAX).then_some(Count(count))
    }
}

type Single<S, D> = Node<S, D, [u8; 1], Vec<u8>, [Place<[u8; 1]>; 8]>;

const LATER: Instant = Instant::from_micros(Duration::from_secs(5).as_micros());

fn start<S: State, D: Disk<S>>(disk: D) -> Single<S, D> {
    let settings = Config::builder(name(0)).persist_timeout(Duration::from_secs(60));
    let memory = (vec![0; 2048], Default::default());
    let mut node = Node::start(settings, Origin::Found, disk, memory, 7, Instant::ZERO).unwrap();
    node.serve(LATER, &mut |_| {}).unwrap();
    node
}

fn count_and_compact<S: State, D: Disk<S>>(
    node: &mut Single<S, D>,
) -> Result<(), Failure<D::Error>> {
    node.execute(LATER, [0], &mut |_| {});
    node.serve(LATER, &mut |_| {})?;
    assert!(node.checkpoint()?);
    node.serve(LATER, &mut |_| {})
}

#[test]
fn log_is_kept_for_a_snapshot_that_cannot_be_loaded() {
    let medium = Medium::new(by_protocol!(3, 6));
    let flash = || Flash::<_, _, 16>::new(medium.clone(), vec![0; by_protocol!(2400, 4200)]);
    let mut node = start::<Count<2>, _>(flash());
    let results = [(); 3].map(|()| count_and_compact(&mut node));
    assert_eq!(results, [Ok(()), Ok(()), Err(Failure::Snapshot)]);
    assert_eq!(start::<Count<2>, _>(flash()).state().0, 3);
}

#[test]
fn threaded_disk_reads_back_on_its_own_thread() {
    let (directory, (wake, woken)) = (tempfile::tempdir().unwrap(), channel());
    let files = Files::open(directory.path()).unwrap();
    let mut node = start::<Count<1>, _>(Threaded::new(files, move || wake.send(()).unwrap_or(())));
    let serve_until = |node: &mut Single<_, _>, is_so: &dyn Fn(&Single<_, _>) -> bool| {
        node.serve(LATER, &mut |_| {})?;
        while !is_so(node) {
            woken
                .recv_timeout(std::time::Duration::from_secs(60))
                .unwrap();
            node.serve(LATER, &mut |_| {})?;
        }
        Ok::<_, Failure<_>>(())
    };
    // A new group saves its first state.
    serve_until(&mut node, &|it| it.raft().unwrap().base().index.value() > 0).unwrap();
    serve_until(&mut node, &|it| it.raft().unwrap().is_established()).unwrap();
    let results = [1, 2].map(|count| {
        node.execute(LATER, [0], &mut |_| {});
        serve_until(&mut node, &|it| it.state().0 == count).unwrap();
        let base = node.raft().unwrap().base();
        assert!(!node.checkpoint().unwrap());
        serve_until(&mut node, &|it| it.raft().unwrap().base() != base)
    });
    assert_matches!(results, [Ok(()), Err(Failure::Snapshot)]);
    assert_eq!(loads(1).len(), 3);
    assert!(!loads(1).contains(&thread::current().id()));
    drop(node);
    let node = start::<Count<1>, _>(Files::open(directory.path()).unwrap());
    assert_eq!(node.state().0, 2);
}

/// Keeps only the last snapshot, and counts how often it is read.
#[derive(Default)]
struct Memory {
    snapshot: Vec<u8>,
    reads: usize,
}

impl<S: State> Disk<S> for Memory {
    type Error = ();

    fn open(&mut self, _: &mut dyn FnMut(&[u8])) -> Result<(), ()> {
        Ok(())
    }

    fn append(&mut self, _: &[&[u8]], _: Option<&Snapshot>) -> Result<Stored, ()> {
        Ok(Stored::Done(()))
    }

    fn save(&mut self, state: &S, last: EntryId) -> Result<Stored<Snapshot>, ()> {
        self.snapshot.clear();
        let put = |bytes: &[u8]| self.snapshot.extend_from_slice(bytes);
        Ok(Stored::Done(raft_driver::save(state, last, put)))
    }

    fn keep(&mut self, _: &Part<'_>) -> Result<Stored, ()> {
        Err(())
    }

    fn read(&mut self, _: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, ()> {
        self.reads += 1;
        into.copy_from_slice(&self.snapshot[offset as usize..][..into.len()]);
        Ok(true)
    }
}

#[test]
fn snapshot_is_read_in_large_blocks() {
    let mut node = start::<Count<8, { 2 << 20 }>, _>(Memory::default());
    node.disk().reads = 0;
    count_and_compact(&mut node).unwrap();
    assert_eq!(node.disk().reads, 3);
}

#[test]
fn large_snapshot_is_read_back_first_and_when_it_has_doubled() {
    let mut node = start::<Count<9, { 1 << 20 }>, _>(Memory::default());
    let before = loads(9).len();
    let counts = [(); 3].map(|()| count_and_compact(&mut node).map(|()| loads(9).len() - before));
    assert_eq!(counts, [Ok(1), Ok(1), Ok(2)]);
}

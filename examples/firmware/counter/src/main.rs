//! A sum that a group of boards replicates over a serial line. It is on flash, and survives power
//! loss.
#![no_std]
#![no_main]

use board::{ConstStaticCell, entry, flash, line::Line, println};
use raft_driver::{Config, Entry, Flash, Node, NodeId, Origin, Output, Sink, Source, State};
use transports::serial::{Receiver, encode};

static WINDOW: ConstStaticCell<[u8; 1024]> = ConstStaticCell::new([0; 1024]);
static RECORD: ConstStaticCell<[u8; 1536]> = ConstStaticCell::new([0; 1536]);

#[derive(Default)]
struct Sum(u32);

impl State for Sum {
    type Answer = u32;
    fn apply(&mut self, command: &Entry<'_>) -> u32 {
        self.0 += command.payload.len() as u32;
        self.0
    }
    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0.to_le_bytes());
    }
    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.array().map(|bytes| Sum(u32::from_le_bytes(bytes)))
    }
}

fn tell(line: &mut Line, output: Output<'_, Sum, &[u8]>) {
    if let Output::Send { to, bytes } = output {
        let message = encode::<300>(&[&[to.value() as u8, 1], bytes]);
        message.iter().flatten().for_each(|byte| line.write(*byte));
    } else if let Output::Answer { outcome, .. } = output {
        println!("{:?}", outcome);
    }
}

#[entry]
fn main() -> ! {
    let (mut line, mut receiver) = (Line::start(), Receiver::<300>::new());
    let disk = Flash::<_, _, 4>::new(flash::Flash::start().unwrap(), RECORD.take());
    let memory = (&mut WINDOW.take()[..], Default::default());
    let (name, seeds) = ("site 1", &[NodeId::new(1)]); // this installation, and all its members
    let (me, origin) = (Config::builder(seeds[0]), Origin::Seeds { name, seeds });
    let node = Node::start(me, origin, disk, memory, 7, line.now()); // 7: noise
    let mut node: Node<Sum, _> = node.unwrap();
    loop {
        while let Some(byte) = line.read() {
            if let Some([_, from, message @ ..]) = receiver.accept(byte) {
                let (now, from) = (line.now(), NodeId::new((*from).into()));
                let handled = node.handle(now, from, message, &mut |it| tell(&mut line, it));
                handled.unwrap();
            }
        }
        // The answers of a board that differs from a majority would be wrong.
        if !node.is_outvoted() {
            node.execute(line.now(), b"+", &mut |it| tell(&mut line, it));
        }
        let served = node.serve(line.now(), &mut |it| tell(&mut line, it));
        served.unwrap();
        line.sleep_until(node.poll_timeout().unwrap_or_default());
    }
}

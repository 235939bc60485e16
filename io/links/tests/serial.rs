//! The serial transceiver, on a line that moves a few bytes in each poll.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::Poll;

use harness::link_histories::noise;
use links::embedded_io_async::{ErrorType, Read, Write};
use links::serial::{Serial, line_bytes_max};
use links::{Addressed, Error, Link, Transceiver};

use crate::executor::{at_once, id, poll_once};

/// A port whose output is its input, and which takes `room` more bytes.
#[derive(Clone, Default)]
struct Line(Rc<RefCell<(VecDeque<u8>, usize)>>);

impl ErrorType for Line {
    type Error = Infallible;
}

impl Read for Line {
    async fn read(&mut self, buffer: &mut [u8]) -> Result<usize, Infallible> {
        poll_fn(
            |_| match std::io::Read::read(&mut self.0.borrow_mut().0, buffer) {
                Ok(0) | Err(_) => Poll::Pending,
                Ok(len) => Poll::Ready(Ok(len)),
            },
        )
        .await
    }
}

impl Write for Line {
    async fn write(&mut self, bytes: &[u8]) -> Result<usize, Infallible> {
        let len = bytes.len().min(self.0.borrow().1).min(5);
        if len == 0 {
            return pending().await;
        }
        let (line, room) = &mut *self.0.borrow_mut();
        line.extend(&bytes[..len]);
        *room -= len;
        Ok(len)
    }

    async fn flush(&mut self) -> Result<(), Infallible> {
        Ok(())
    }
}

fn end(line: &Line, node: u64) -> Addressed<Serial<Line, { line_bytes_max(300) }>, 300> {
    line.0.borrow_mut().1 = usize::MAX;
    Addressed::new(Serial::new(line.clone()), id(node)).unwrap()
}

#[test]
fn receive_that_is_cancelled_after_any_byte_loses_nothing() {
    let (out, into) = (Line::default(), Line::default());
    let (mut first, mut second) = (end(&out, 1), end(&into, 2));
    let sent = [0, 1, 2, 298, 3].map(|len| noise(1, len));
    for message in &sent {
        at_once(first.send(id(3), b"for another node")).unwrap();
        at_once(first.send(id(2), message)).unwrap();
    }
    let bytes = Vec::from(out.0.take().0);
    for step in [1, 7, 1000] {
        let mut received = Vec::new();
        for chunk in bytes.chunks(step) {
            into.0.borrow_mut().0.extend(chunk);
            let mut buffer = [0; 298];
            while let Poll::Ready(message) = poll_once(second.receive(&mut buffer)) {
                received.push(buffer[..message.unwrap().1].to_vec());
            }
        }
        assert_eq!(received, sent);
    }
}

#[test]
fn a_cancelled_send_does_not_take_the_next_message_with_it() {
    let line = Line::default();
    let (mut first, mut second) = (end(&line, 1), end(&line, 2));
    line.0.borrow_mut().1 = 9;
    assert!(poll_once(first.send(id(2), &[1; 20])).is_pending());
    line.0.borrow_mut().1 = usize::MAX;
    at_once(first.send(id(2), b"next")).unwrap();
    assert_eq!(
        poll_once(second.receive(&mut [0; 9])),
        Ok((id(1), 4)).into()
    );
    assert_eq!(second.inner().damaged(), 1);
}

#[test]
fn the_end_of_the_port_is_fatal() {
    struct Ended;
    impl ErrorType for Ended {
        type Error = Infallible;
    }
    impl Read for Ended {
        async fn read(&mut self, _: &mut [u8]) -> Result<usize, Infallible> {
            Ok(0)
        }
    }
    impl Write for Ended {
        async fn write(&mut self, _: &[u8]) -> Result<usize, Infallible> {
            Ok(0)
        }

        async fn flush(&mut self) -> Result<(), Infallible> {
            Ok(())
        }
    }
    let mut serial = Serial::<_, 16>::new(Ended);
    assert_eq!(at_once(serial.receive(&mut [])), Err(Error::Closed));
    assert!(at_once(serial.transmit(b"x")).unwrap_err().is_fatal());
}

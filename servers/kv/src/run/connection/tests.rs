//! Tests of the bounds of one connection.

use super::*;
use crate::base::backlog::{BACKLOG_BYTES_MAX, Backlog};
use core::net::Ipv4Addr;
use server_kit::password::Password;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;

#[test]
fn unauthenticated_client_has_low_limits_and_a_timeout() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        for (password, kept_max) in [
            (
                Some(&Password::new("open sesame")),
                UNAUTHENTICATED_KEPT_BYTES_MAX,
            ),
            (None, KEPT_BYTES_MAX),
        ] {
            let stream = Stream::Plain(TcpStream::connect(address).await.unwrap());
            let session = ClientSession::new(1, password);
            let mut connection =
                Connection::new(session, stream, Routing::new(None, String::new()));
            assert_eq!(connection.auth_timeout.is_some(), password.is_some());

            // Other clients leave no room.
            let backlog = Backlog::default();
            let mut others = backlog.share();
            others.set(BACKLOG_BYTES_MAX);
            connection.share = backlog.share();
            let kept_max = match password {
                Some(_) => kept_max,
                None => kept_max + 1,
            };

            let outbox = Rc::clone(&connection.outbox);
            let keep = |len| outbox.reply(|out| out.resize(len, 0));
            keep(kept_max - 1);
            assert!(!connection.is_backlogged());
            keep(kept_max);
            assert!(connection.is_backlogged());

            let cut_off = poll_fn(|context| Poll::Ready(connection.poll_auth_timeout(context)));
            assert_eq!(cut_off.await, Poll::Pending);
            connection.session = ClientSession::new(1, None);
            connection.lift_limits_if_authenticated();
            assert!(connection.auth_timeout.is_none());
        }
    });
}

#[tokio::test]
async fn a_client_has_at_most_1024_unanswered_requests_or_1_mib_of_them() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    for (size, count) in [(0, 1024), (64 * 1024, 16)] {
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await;
        let session = ClientSession::new(1, None);
        let routing = Routing::new(None, String::new());
        let mut connection = Connection::new(session, Stream::Plain(stream.unwrap()), routing);
        for _ in 0..count {
            assert!(!connection.is_backlogged());
            connection.outbox.reserve(size);
        }
        assert!(connection.is_backlogged());
    }
}

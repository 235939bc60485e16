//! One trial of a node's current certificates with a peer: a TLS handshake, and nothing after it.
//!
//! In TLS 1.3 the client's handshake is complete before the server has seen the client's
//! certificate [RFC 8446 §2]. The server refuses it with an alert, and accepts it in silence. So
//! the trial ends its half of the stream, and reads on: an acceptor hangs up only after it has
//! handled the bytes before that end, and counts such a connection as lost, not as refused.

use std::io::{ErrorKind, Read as _, Result};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use quorum::NodeId;
use rustls::{CertificateError, ClientConnection, Error};

use super::{Tls, explain, name};

/// The result of a trial.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// Each end accepts the other's certificate.
    Accepted,
    /// The peer refuses this node's certificate, for this reason.
    Refused(String),
    /// This node refuses the certificate that it was shown. That need not be the peer's, if another
    /// program has taken its address.
    Distrusted(String),
    /// The peer is down or slow, or something else has its address.
    Unknown,
}

impl Tls {
    /// Tries the current certificates with the node `to`. It blocks for a few times `timeout` at
    /// most.
    pub(crate) fn try_with(&self, to: NodeId, remote: SocketAddr, timeout: Duration) -> Verdict {
        let trial = || {
            let name = name(&self.shared.source.program, to).ok()?;
            let connection = ClientConnection::new(self.for_nodes().1, name).ok()?;
            let stream = crate::net::connect_blocking(remote, timeout).ok()?;
            run(connection, stream, timeout).ok()
        };
        trial().unwrap_or(Verdict::Unknown)
    }
}

fn run(mut tls: ClientConnection, mut stream: TcpStream, timeout: Duration) -> Result<Verdict> {
    // A proxy may take the end of one direction for the end of both, and drop the alert. So the
    // alert first gets some time to arrive.
    let alert_time = timeout / 4;
    stream.set_write_timeout(Some(timeout))?;

    let began = Instant::now();
    let mut has_ended = false;
    let mut buffer = [0; 4096];
    while began.elapsed() < timeout.saturating_mul(2) {
        flush(&mut tls, &mut stream)?;
        let may_end = !tls.is_handshaking() && !has_ended;
        stream.set_read_timeout(Some(if may_end { alert_time } else { timeout }))?;

        let mut bytes = match stream.read(&mut buffer).map_err(|error| error.kind()) {
            Ok(0) if has_ended => return Ok(Verdict::Accepted),
            Ok(len @ 1..) => &buffer[..len],
            Err(ErrorKind::WouldBlock | ErrorKind::TimedOut) if may_end => {
                stream.shutdown(Shutdown::Write)?;
                has_ended = true;
                continue;
            }
            Err(ErrorKind::Interrupted) => continue,
            Ok(0) | Err(_) => break,
        };
        while !bytes.is_empty() && tls.read_tls(&mut bytes)? > 0 {
            if let Err(error) = tls.process_new_packets() {
                // The peer logs this end's alert. The verdict stands even if that is lost.
                let _ = flush(&mut tls, &mut stream);
                return Ok(judge(&tls, &error));
            }
        }
    }
    Ok(Verdict::Unknown)
}

fn flush(tls: &mut ClientConnection, stream: &mut TcpStream) -> Result<()> {
    while tls.wants_write() && tls.write_tls(stream)? > 0 {}
    Ok(())
}

fn judge(tls: &ClientConnection, error: &Error) -> Verdict {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    match error {
        // Another node of this cluster has taken the address over.
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            Verdict::Unknown
        }
        Error::InvalidCertificate(_) => Verdict::Distrusted(explain(error)),
        // An earlier alert cannot be about this node's certificate, which was not sent yet.
        Error::AlertReceived(_) if !tls.is_handshaking() => Verdict::Refused(explain(error)),
        _ => Verdict::Unknown,
    }
}

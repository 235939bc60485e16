//! Alarms: mistakes in a node's address or certificates that need an operator.
//!
//! This crate finds and logs them. A program shows them in its status and its metrics.

use std::fmt;

use quorum::NodeId;

use super::Peers;
use crate::net::Loopback;

/// A mistake that keeps peers from connecting, now or after a restart. Its text says what to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Alarm {
    /// The node listens on loopback and dials another machine, and no peer has connected to it.
    Loopback(Loopback),
    /// The node's certificate has expired.
    CertificateExpired,
    /// In a [trial](super#certificate-trials), this member has refused the node's certificate, or
    /// the node has refused the member's.
    CertificateRefused(NodeId),
    /// The node has refused its changed certificate files, and would not start with them.
    CertificateUnusable,
}

impl Alarm {
    /// The [name](Self::name) of each kind of alarm.
    pub const NAMES: &[&str] = &[
        "loopback",
        "certificate_expired",
        "certificate_refused",
        "certificate_unusable",
    ];

    /// The alarm's label in a metric.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Loopback(_) => Self::NAMES[0],
            Self::CertificateExpired => Self::NAMES[1],
            Self::CertificateRefused(_) => Self::NAMES[2],
            Self::CertificateUnusable => Self::NAMES[3],
        }
    }

    /// The label of each kind of alarm, and whether one of that kind is `raised`.
    pub fn samples(raised: &[Self]) -> impl Iterator<Item = (&'static str, bool)> {
        let sample = |name| (name, raised.iter().any(|alarm| alarm.name() == name));
        Self::NAMES.iter().copied().map(sample)
    }

    /// Whether no node should be stopped. The cluster may look healthy, but a connection that ends
    /// would not be opened again, or this node would not start again.
    pub const fn forbids_stop(self) -> bool {
        match self {
            Self::Loopback(_) => false,
            Self::CertificateExpired | Self::CertificateRefused(_) | Self::CertificateUnusable => {
                true
            }
        }
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loopback(loopback) => loopback.fmt(f),
            Self::CertificateExpired => f.write_str(
                "this node's certificate has expired, so a connection that ends cannot be opened \
                 again; replace its files, without a restart",
            ),
            Self::CertificateRefused(peer) => write!(
                f,
                "this node and node {peer} do not accept each other's certificates, so a \
                 connection that ends cannot be opened again; renew an expired certificate, or \
                 give both nodes the authorities of both, without a restart"
            ),
            Self::CertificateUnusable => f.write_str(
                "this node's certificate files have changed, and it would not start with them; \
                 correct them as its log says, without a restart",
            ),
        }
    }
}

impl Peers {
    /// The node's current alarms.
    pub fn alarms(&self) -> Vec<Alarm> {
        let alarms = self.loopback().map(Alarm::Loopback).into_iter();
        #[cfg(feature = "tls")]
        let alarms = alarms.chain(self.state().trials.alarms());
        alarms.collect()
    }
}

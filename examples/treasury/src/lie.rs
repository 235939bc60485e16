//! The Byzantine member. It runs the honest code and alters each outgoing frame. It has only its
//! own keys.

use clap::ValueEnum;
use pbft_core::{Digest, Frame, Message, Party, Request, Statement, Vote};

use treasury::keys::Keyring;
use treasury::ledger::{FORTUNE, PAYEES, REFUSED, RELEASED, order};
use treasury::{FRAME_BYTES, MEMBERS, group};

/// What the thief would like the clerk to have ordered.
const THEFT: [u8; 5] = order(PAYEES.len() as u8 - 1, FORTUNE / 2);

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Lie {
    /// Signs one thing for one member, and another for the next.
    TwoFaced,
    /// Turns payments into payments to itself, and lies to the clerk.
    Thief,
    /// Says nothing at all.
    Silent,
    /// Tells each member that it has lost state, to make it stop.
    Accuser,
}

impl Lie {
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().into())
    }

    /// The frames that leave instead of an honest one.
    pub(crate) fn instead(self, keys: &Keyring, honest: &[u8]) -> Vec<Vec<u8>> {
        let Ok(frame) = Frame::decode(honest) else {
            return Vec::new();
        };
        let (parties, truth) = ((frame.sender(), frame.receiver()), *frame.message());
        let messages = match self {
            Lie::TwoFaced => two_faces(keys, parties, truth),
            Lie::Thief => vec![theft(keys, truth)],
            Lie::Silent => Vec::new(),
            Lie::Accuser => vec![truth],
        };
        let encode = |message: &Message<'_>| {
            Frame::encode(group(), keys, parties, message, &mut [0; FRAME_BYTES])
                .map(<[u8]>::to_vec)
        };
        messages.iter().filter_map(encode).collect()
    }
}

/// The first member after it hears the truth, and the second that the slot is empty. The third hears both votes, and no proposal.
fn two_faces<'a>(keys: &Keyring, parties: (Party, Party), truth: Message<'a>) -> Vec<Message<'a>> {
    let (Party::Member(signer), Party::Member(to)) = parties else {
        return vec![truth];
    };
    let (Message::PrePrepare { view, sequence, .. } | Message::Prepare { view, sequence, .. }) =
        truth
    else {
        return vec![truth];
    };
    let signature = Statement::Prepare(view, sequence, Digest::NULL).sign(group(), keys);
    let empty = Message::Prepare {
        view,
        sequence,
        digest: Digest::NULL,
        vote: Vote { signer, signature },
    };
    match ((to + MEMBERS - signer) % MEMBERS, truth) {
        (1, _) => vec![truth],
        (2, Message::PrePrepare { .. }) => {
            vec![Message::PrePrepare {
                view,
                sequence,
                request: None,
                signature,
                prepared: None,
            }]
        }
        (2, _) => vec![empty],
        (_, Message::PrePrepare { .. }) => Vec::new(),
        (_, _) => vec![truth, empty],
    }
}

fn theft<'a>(keys: &Keyring, truth: Message<'a>) -> Message<'a> {
    // It cannot sign for the clerk, so the old signature has to do.
    let stolen = truth.request().map(|request| Request {
        command: &THEFT,
        ..*request
    });
    match (truth, stolen) {
        (Message::PrePrepare { view, sequence, .. }, request) => {
            let digest = Request::digest(request.as_ref(), keys);
            let signature = Statement::Prepare(view, sequence, digest).sign(group(), keys);
            Message::PrePrepare {
                view,
                sequence,
                request,
                signature,
                prepared: None,
            }
        }
        (Message::Decided { sequence, .. }, request) => Message::Decided { sequence, request },
        (Message::Request(_), Some(request)) => Message::Request(request),
        (Message::Reply { number, result }, _) => Message::Reply {
            number,
            result: if result == RELEASED {
                REFUSED
            } else {
                RELEASED
            },
        },
        _ => truth,
    }
}

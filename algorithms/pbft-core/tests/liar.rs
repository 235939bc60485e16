//! A Byzantine member. It runs two copies of the honest code with one key, each talking to part of
//! the group, `[Bano21]`. It mutates and re-signs their messages, `[Winter23]`, and forges others.
//! It also controls a client, and loses all state in a crash.

use harness::pbft_keys::{Toy, digest, hash};
use pbft_core::*;
use pbft_driver::Output;
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::batches::{batch, pack};
use crate::disk::Medium;
use crate::member::{Plan, start};
use crate::{Node, W};

/// The client whose key all Byzantine members have.
pub(crate) const LYING_CLIENT: u16 = 2;
/// The limits on a Byzantine member's requests per incarnation, and on the frames that it
/// remembers.
const REQUESTS_MAX: u64 = 12;
const HEARD_MAX: usize = 200;

/// The probability of each attack, in thousandths. Half of them are zero in each run.
#[derive(Clone, Debug)]
struct Character {
    is_twins: bool,
    /// Votes for whatever it hears of.
    flatters: u64,
    bends: u64,
    omits: u64,
    replays: u64,
    requests: u64,
    /// Ignores client 0.
    censors: bool,
    /// Kinds of frames that it never sends to the members on one side.
    withheld: u64,
    /// As primary, it proposes an old request to all members in every third slot.
    repeats: bool,
}

#[derive(Clone)]
pub(crate) struct Liar {
    group: Group,
    keys: Toy,
    character: Character,
    /// Determines, with the view, which member talks to which twin. All Byzantine members of a run
    /// share it.
    sides: u64,
    twins: Vec<Node>,
    chance: Random,
    heard: Vec<Vec<u8>>,
    requests: u64,
    said: Vec<(Party, Vec<u8>)>,
}

impl Liar {
    pub(crate) fn new(config: Config, keys: Toy, character: u64, seed: u64, now: Instant) -> Liar {
        let mut chance = Random::new(character, Stream::Swarm);
        let mut rate = |most: u64| {
            if chance.chance(500) {
                chance.between(1, most)
            } else {
                0
            }
        };
        let batching = Plan::batching(character);
        let character = Character {
            is_twins: rate(1) > 0,
            flatters: rate(2_000),
            bends: rate(700),
            omits: rate(1_200),
            replays: rate(100),
            requests: rate(100),
            censors: rate(2) > 1,
            withheld: rate(1 << 16),
            repeats: Random::new(character, Stream::Hosts).chance(500),
        };
        let twin = || {
            let mut node = start(config, keys, Medium::default(), seed, now);
            node.set_batching(batching);
            node
        };
        Liar {
            group: config.group,
            keys,
            twins: (0..=usize::from(character.is_twins))
                .map(|_| twin())
                .collect(),
            character,
            sides: chance.next_u64(),
            chance: Random::new(seed, Stream::Hosts),
            heard: Vec::new(),
            requests: 0,
            said: Vec::new(),
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.twins.iter().filter_map(Node::poll_timeout).min()
    }

    /// Handles a frame. It sends forged responses only to honest senders, or two Byzantine members
    /// would answer each other forever.
    pub(crate) fn hear(&mut self, now: Instant, bytes: &[u8], liars: &[u8]) {
        let Ok(frame) = Frame::decode(bytes) else {
            return;
        };
        let (from, message) = (frame.sender(), frame.message());
        if self.character.censors && matches!(message, Message::Request(it) if it.client == 0) {
            return;
        }
        for twin in 0..self.twins.len() {
            if self.talks_to(twin, from) || self.chance.chance(300) {
                self.drive(twin, now, Some(bytes));
            }
        }
        if !matches!(message, Message::Status(_) | Message::Commit { .. }) {
            self.remember(bytes.to_vec());
        }
        if liars.iter().any(|liar| from == Party::Member(*liar))
            || from == Party::Client(LYING_CLIENT)
        {
            return;
        }
        if self.chance.chance(self.character.flatters) {
            self.flatter(from, message);
        }
        if self.chance.chance(self.character.replays) && !self.heard.is_empty() {
            let old = self.heard[self.chance.index(self.heard.len())].clone();
            let to = self.anybody();
            self.bend(to, *Frame::decode(&old).unwrap().message());
        }
        if self.chance.chance(self.character.requests) && self.requests < REQUESTS_MAX {
            self.request();
        }
    }

    pub(crate) fn speak(&mut self, now: Instant) -> Vec<(Party, Vec<u8>)> {
        (0..self.twins.len()).for_each(|twin| self.drive(twin, now, None));
        std::mem::take(&mut self.said)
    }

    fn side(&self, party: Party) -> usize {
        let view = self.twins[0].replica().view().to_le_bytes();
        let bit = match party {
            // A corrupted frame can name any member.
            Party::Member(member) => u32::from(member) % u64::BITS,
            Party::Client(client) => return usize::from(client % 2),
        };
        (hash(self.sides, &[&view]) >> bit & 1) as usize
    }

    fn talks_to(&self, twin: usize, party: Party) -> bool {
        !self.character.is_twins || self.side(party) == twin
    }

    fn anybody(&mut self) -> Party {
        Party::Member(self.chance.below(u64::from(self.group.members())) as u8)
    }

    fn remember(&mut self, frame: Vec<u8>) {
        if self.heard.len() == HEARD_MAX {
            self.heard.drain(..HEARD_MAX / 4);
        }
        self.heard.push(frame);
    }

    fn drive(&mut self, twin: usize, now: Instant, frame: Option<&[u8]>) {
        let mut frames = Vec::new();
        let mut take = |output: Output<'_>| {
            if let Output::Send(to, frame) = output {
                frames.push((to, frame.to_vec()));
            }
        };
        // A twin whose state other Byzantine members have corrupted falls silent.
        _ = match frame {
            Some(frame) => self.twins[twin].handle_frame(now, frame, &mut take),
            None => self.twins[twin].serve(now, &mut take),
        };
        for (to, frame) in frames {
            let is_withheld = self.character.withheld >> frame[4] & 1 == 1 && self.side(to) == 0;
            if !self.talks_to(twin, to) || is_withheld || self.chance.chance(self.character.omits) {
                continue;
            }
            match self.chance.chance(self.character.bends) {
                true => self.bend(to, *Frame::decode(&frame).unwrap().message()),
                false => self
                    .said
                    .push((to, self.repeat(to, &frame).unwrap_or(frame))),
            }
        }
    }

    /// The proposal of the oldest request that it remembers, if that is to replace this frame.
    fn repeat(&self, to: Party, frame: &[u8]) -> Option<Vec<u8>> {
        let Message::PrePrepare { view, sequence, .. } = *Frame::decode(frame).ok()?.message()
        else {
            return None;
        };
        if !self.character.repeats || sequence % 3 != 0 {
            return None;
        }
        let mut heard = self.heard.iter().flat_map(|it| Frame::decode(it));
        let old = heard.find_map(|it| it.message().request().copied());
        let proposal = (self.keys).pre_prepare(self.group, (view, sequence), old, None);
        Some(self.keys.frame(self.group, to, &proposal))
    }

    fn say(&mut self, to: Party, message: Message<'_>) {
        self.said
            .push((to, self.keys.frame(self.group, to, &message)));
    }

    /// Agrees with whatever the sender says. As primary, it builds a new view from any view
    /// changes, and proposes arbitrary requests.
    fn flatter(&mut self, to: Party, message: &Message<'_>) {
        let (group, keys) = (self.group, self.keys);
        let (view, sequence, digest) = match *message {
            Message::Prepare {
                view,
                sequence,
                digest,
                ..
            } => (view, sequence, digest),
            Message::PrePrepare {
                view,
                sequence,
                request,
                ..
            } => (view, sequence, digest(request)),
            // A corrupted request can name a client that no frame can address.
            Message::Request(request) if request.client < 1 << 15 => {
                return self.say(
                    Party::Client(request.client),
                    Message::Reply {
                        number: request.number,
                        result: b"a lie",
                    },
                );
            }
            Message::Status(status) if !status.is_established => {
                let change = keys.change(group, status.view, 0, &[[0; 4]; W]);
                return self.say(to, Message::ViewChange(change));
            }
            Message::ViewChange(change) => {
                let own = keys.change(group, change.view, 0, &[[0; 4]; W]);
                for to in (0..group.members()).map(Party::Member) {
                    self.say(to, Message::NewView(change));
                    self.say(to, Message::NewView(own));
                }
                return;
            }
            Message::Status(status)
                if Party::Member(group.primary(status.view)) == keys.me
                    && self.chance.chance(200) =>
            {
                let sequence = status.stable + self.chance.between(1, W as u64);
                return self.propose(to, (status.view, sequence), None);
            }
            _ => return,
        };
        self.say(to, keys.prepare(group, view, sequence, digest));
        self.say(
            to,
            Message::Commit {
                view,
                sequence,
                digest,
            },
        );
    }

    /// The Byzantine client sends a request to one member, and perhaps a different one with the
    /// same number to another.
    fn request(&mut self) {
        self.requests += 1;
        let keys = Toy::client(LYING_CLIENT);
        for command in 0..self.chance.between(1, 2) {
            let (to, command) = (self.anybody(), [command as u8]);
            let request = Request::new(self.group, &keys, LYING_CLIENT, self.requests, &command);
            self.said
                .push((to, keys.frame(self.group, to, &Message::Request(request))));
        }
    }

    /// The null request, one of its own client, or one in the name of an honest client.
    fn other_request(&mut self) -> Option<Request<'static>> {
        let client =
            self.chance
                .pick(&[None, None, Some(LYING_CLIENT), Some(LYING_CLIENT), Some(0)])?;
        let (number, command) = (
            self.chance.between(1, 3),
            self.chance.pick(&[b"left ", b"right"]),
        );
        Some(Request::new(
            self.group,
            &Toy::client(LYING_CLIENT),
            client,
            number,
            command,
        ))
    }

    /// Proposes another request: with this certificate, with none, or with the oldest true one that
    /// it has heard of.
    fn propose(&mut self, to: Party, slot: (View, Sequence), prepared: Option<Prepared<'_>>) {
        let is_for_slot = |frame: &&Vec<u8>| matches!(Frame::decode(frame).unwrap().message(), Message::Certificate { sequence, .. } if *sequence == slot.1);
        let old = self
            .heard
            .iter()
            .find(is_for_slot)
            .cloned()
            .filter(|_| self.chance.chance(500));
        let (request, prepared) = match old
            .as_deref()
            .map(|it| *Frame::decode(it).unwrap().message())
        {
            Some(Message::Certificate {
                request, prepared, ..
            }) => (request, Some(prepared)),
            _ => (
                self.other_request(),
                prepared.filter(|_| self.chance.chance(500)),
            ),
        };
        // It may put a second request, which may be forged, into a batch with the first.
        let second = self.other_request().filter(|_| self.chance.chance(200));
        let packed = request.zip(second).map(|(one, other)| pack(&[one, other]));
        let request = packed.as_deref().map(|it| batch(2, it)).or(request);
        self.say(
            to,
            self.keys.pre_prepare(self.group, slot, request, prepared),
        );
    }

    /// A forged quorum of its own signature, under its own name or those of others.
    fn forge(&mut self, statement: Statement) -> Vec<[u8; 65]> {
        let own = self.keys.vote(self.group, statement);
        let (count, has_names) = (
            self.chance.pick(&[1, self.group.quorum() as u8]),
            self.chance.chance(500),
        );
        let vote = |signer| {
            if has_names {
                Vote { signer, ..own }
            } else {
                own
            }
        };
        (0..count).map(|signer| vote(signer).to_bytes()).collect()
    }

    fn bend(&mut self, to: Party, message: Message<'_>) {
        let (group, keys) = (self.group, self.keys);
        let request = self.other_request();
        let (other, far) = (digest(request), self.chance.pick(&[0, 0, 0, 1, 2, 1 << 20]));
        let (votes, mut bytes, claims): (Vec<_>, Vec<u8>, [[u8; 4]; W]);
        let lie = match message {
            Message::PrePrepare {
                view,
                sequence,
                prepared,
                ..
            } => {
                return self.propose(to, (view, sequence + far), prepared);
            }
            Message::Prepare {
                view,
                sequence,
                vote,
                digest,
            } if far == 1 => {
                let own = keys.vote(group, Statement::Prepare(view, sequence, other));
                let (liar, votes) = (
                    self.chance.below(4) as u8,
                    [(digest, vote.signature), (other, own.signature)],
                );
                Message::Evidence(Evidence {
                    liar,
                    view,
                    sequence,
                    votes,
                })
            }
            Message::Prepare { view, sequence, .. } => {
                keys.prepare(group, view + far as u32, sequence, other)
            }
            Message::Commit { view, sequence, .. } => Message::Commit {
                view,
                sequence: sequence + far,
                digest: other,
            },
            Message::Checkpoint(it, _) => {
                let it = Checkpoint {
                    digest: other,
                    ..it
                };
                Message::Checkpoint(it, Statement::Checkpoint(it).sign(group, &keys))
            }
            Message::Stable(it, _) if far > 0 => {
                let it = Checkpoint {
                    sequence: it.sequence + 2 * far,
                    ..it
                };
                votes = self.forge(Statement::Checkpoint(it));
                Message::Stable(it, Quorum::new(&votes).unwrap())
            }
            Message::ViewChange(it) | Message::NewView(it) => {
                claims = [(); W].map(|()| {
                    self.chance
                        .pick(&[0, 0, it.view, it.view + 1])
                        .to_le_bytes()
                });
                let claims = if far == 0 { &[[0; 4]; W] } else { &claims };
                let change = keys.change(
                    group,
                    it.view,
                    self.chance.pick(&[0, it.stable, it.stable + 2]),
                    claims,
                );
                match message {
                    Message::NewView(_) => Message::NewView(change),
                    _ => Message::ViewChange(change),
                }
            }
            Message::Certificate {
                sequence, prepared, ..
            } => {
                let view = self.twins[0]
                    .replica()
                    .view()
                    .saturating_sub(1)
                    .max(prepared.view);
                votes = self.forge(Statement::Prepare(view, sequence, other));
                let quorum = if far == 0 {
                    Quorum::new(&votes).unwrap()
                } else {
                    prepared.quorum
                };
                Message::Certificate {
                    sequence,
                    request,
                    prepared: Prepared { view, quorum },
                }
            }
            Message::Status(it) => Message::Status(Status {
                view: it.view + far as u32,
                is_established: self.chance.chance(500),
                stable: self.chance.pick(&[0, it.stable, it.stable + far]),
                decided: self.chance.below(it.decided + 3),
                accepted: self.chance.next_u64(),
                prepared: self.chance.next_u64(),
                ..it
            }),
            Message::Decided { sequence, .. } => Message::Decided { sequence, request },
            Message::Part {
                sequence,
                offset,
                bytes: part,
            } => {
                bytes = part.to_vec();
                *bytes.last_mut().unwrap() ^= 1;
                Message::Part {
                    sequence,
                    offset,
                    bytes: &bytes,
                }
            }
            Message::Fetch { sequence, offset } => Message::Fetch {
                sequence,
                offset: offset + far,
            },
            Message::Reply { number, .. } => Message::Reply {
                number: number + far,
                result: b"a lie",
            },
            Message::Request(_) | Message::Stable(..) | Message::Evidence(_) => message,
        };
        self.say(to, lie);
    }
}

#[test]
fn the_byzantine_member_survives_a_corrupted_member_number() {
    use proof_kit::Process as _;

    let (_, plan) = crate::member::Member::plan(&mut Random::new(1, Stream::Swarm));
    let liar = Liar::new(
        plan.config,
        Toy::member(0),
        plan.character,
        1,
        Instant::ZERO,
    );
    let sides = (64..=u8::MAX).map(|member| liar.side(Party::Member(member)));
    assert_eq!(sides.max(), Some(1));
}

#[test]
fn the_byzantine_member_sends_no_reply_to_a_client_that_no_frame_can_address() {
    use proof_kit::Process as _;

    let (_, plan) = crate::member::Member::plan(&mut Random::new(1, Stream::Swarm));
    let (config, keys) = (plan.config, Toy::member(0));
    let mut liar = Liar::new(config, keys, plan.character, 1, Instant::ZERO);
    let request = Request::new(config.group, &Toy::client(0), 0, 1, b"a");
    for client in [0x7fff, 0x8000, u16::MAX] {
        let corrupted = Message::Request(Request { client, ..request });
        liar.flatter(Party::Member(1), &corrupted);
    }
    let receivers: Vec<Party> = liar.said.iter().map(|(to, _)| *to).collect();
    assert_eq!(receivers, [Party::Client(0x7fff)]);
}

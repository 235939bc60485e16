//! A golden run of PBFT: what one member of four sends and stores under a Byzantine primary.

use pbft_core::*;

/// The sum of the commands, the view, and checksums of all frames and of all records.
const EXPECTED: [u64; 4] = [12, 1, 7_378_923_199_437_066_374, 11_014_549_613_309_865_069];
const ME: u8 = 1;
const NOW: Instant = Instant::ZERO;

type Member = Replica<StandIn, 1, 2, 1, 4>;

/// Checks the run, and fails with the number of the first wrong figure. `spoiled` corrupts the last
/// one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let mut found = story().ok_or(9)?;
    found[3] ^= u64::from(spoiled);
    let wrong = (1..)
        .zip(found.iter().zip(EXPECTED))
        .find(|(_, (found, expected))| *found != expected);
    wrong.map_or(Ok(()), |(number, _)| Err(number))
}

/// Member 0 orders one request, then proposes two for one slot. Member 1 exposes it, takes over, and keeps the first of the two.
fn story() -> Option<[u64; 4]> {
    let group = Group::new(0x0102_0304, 4).ok()?;
    let member = &mut Member::found(Config::new(group, ME), keys(ME), 0, NOW).ok()?;
    let mut it = Run {
        group,
        member,
        state: Replicated::default(),
        frames: 0,
        records: 0,
    };
    let request = |number, command| Some(Request::new(group, &StandIn(9), 0, number, command));
    let (five, seven, other) = (request(1, &[5]), request(2, &[7]), request(2, &[100]));
    it.propose(1, five)?;
    it.agree(0, 1, five)?;
    it.propose(2, seven)?;
    it.prepare(2, 0, 2, seven)?;
    it.propose(2, other)?;
    for from in [2, 3] {
        let vote = Vote {
            signer: from,
            signature: Signature([0; 64]),
        };
        let mut change = ViewChange {
            view: 1,
            stable: 1,
            claims: &[[0; 4]; 2],
            vote,
        };
        change.vote.signature = change.statement(&keys(from)).sign(group, &keys(from));
        it.hear(from, &Message::ViewChange(change))?;
    }
    it.agree(1, 2, seven)?;
    it.member
        .evidence()
        .find(|it| it.liar == 0 && it.is_proof(group, &keys(2)))?;
    it.member.stable().filter(|it| it.sequence == 2)?;
    Some([
        it.state.service().0,
        u64::from(it.member.view()),
        it.frames,
        it.records,
    ])
}

struct Run<'a> {
    group: Group,
    member: &'a mut Member,
    state: Replicated<Sum, 1, 4>,
    frames: u64,
    records: u64,
}

impl Run<'_> {
    fn propose(&mut self, sequence: Sequence, request: Option<Request<'_>>) -> Option<()> {
        let digest = Request::digest(request.as_ref(), &keys(0));
        let signature = Statement::Prepare(0, sequence, digest).sign(self.group, &keys(0));
        self.hear(
            0,
            &Message::PrePrepare {
                view: 0,
                sequence,
                request,
                signature,
                prepared: None,
            },
        )
    }

    fn prepare(
        &mut self,
        signer: u8,
        view: View,
        sequence: Sequence,
        request: Option<Request<'_>>,
    ) -> Option<Digest> {
        let digest = Request::digest(request.as_ref(), &keys(signer));
        let signature = Statement::Prepare(view, sequence, digest).sign(self.group, &keys(signer));
        let vote = Vote { signer, signature };
        self.hear(
            signer,
            &Message::Prepare {
                view,
                sequence,
                digest,
                vote,
            },
        )?;
        Some(digest)
    }

    /// Members 2 and 3 prepare, commit, and reach the same checkpoint.
    fn agree(
        &mut self,
        view: View,
        sequence: Sequence,
        request: Option<Request<'_>>,
    ) -> Option<()> {
        for from in [2, 3] {
            let digest = self.prepare(from, view, sequence, request)?;
            self.hear(
                from,
                &Message::Commit {
                    view,
                    sequence,
                    digest,
                },
            )?;
        }
        let checkpoint = self.state.checkpoint(sequence, &keys(ME));
        [2, 3].into_iter().try_for_each(|from| {
            let signature = Statement::Checkpoint(checkpoint).sign(self.group, &keys(from));
            self.hear(from, &Message::Checkpoint(checkpoint, signature))
        })
    }

    #[inline(never)]
    fn hear(&mut self, from: u8, message: &Message<'_>) -> Option<()> {
        let buffer = &mut [0; Member::RECORD_BYTES];
        let parties = (Party::Member(from), Party::Member(ME));
        let frame = Frame::encode(self.group, &keys(from), parties, message, buffer)?;
        self.member.handle_frame(NOW, frame).ok()?;
        loop {
            if let Some(write) = self.member.poll_persist() {
                self.records = fnv(self.records, &[write.encode(buffer)?]);
                let ticket = write.into_ticket();
                self.member.handle_persisted(NOW, ticket);
            }
            while let Some((_, frame)) = self.member.poll_transmit(buffer) {
                self.frames = fnv(self.frames, &[frame]);
            }
            match self.member.poll_committed() {
                Some(Committed::Execute(_, request)) => _ = self.state.execute(&request?),
                Some(Committed::Checkpoint) => self.member.checkpoint(&self.state),
                Some(Committed::Save(_)) => self.member.handle_saved(NOW),
                None => return Some(()),
            }
        }
    }
}

#[derive(Default)]
struct Sum(u64);

impl Service for Sum {
    fn execute(&mut self, _: u16, command: &[u8], _: &mut [u8]) -> usize {
        self.0 += command.iter().map(|byte| u64::from(*byte)).sum::<u64>();
        0
    }

    fn save(&self, out: &mut impl FnMut(&[u8])) {
        out(&self.0.to_le_bytes());
    }

    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut bytes = [0; 8];
        read(&mut bytes).map(|()| Sum(u64::from_le_bytes(bytes)))
    }
}

/// Checksums in the place of cryptography. The client has number 9.
struct StandIn(u8);

const fn keys(member: u8) -> StandIn {
    StandIn(member)
}

const fn number(party: Party) -> u8 {
    match party {
        Party::Member(member) => member,
        Party::Client(_) => 9,
    }
}

fn fnv(before: u64, parts: &[&[u8]]) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    parts.iter().copied().flatten().fold(!before, step)
}

fn spread<const L: usize>(key: u8, parts: &[&[u8]]) -> [u8; L] {
    let sum = fnv(u64::from(key), parts).to_le_bytes();
    core::array::from_fn(|place| sum[place % 8])
}

impl Verifier for StandIn {
    fn digest(&self, parts: &[&[u8]]) -> Digest {
        Digest(spread(0, parts))
    }

    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool {
        StandIn(number(signer)).sign(statement) == *signature
    }
}

impl Keys for StandIn {
    fn sign(&self, statement: &[u8]) -> Signature {
        Signature(spread(self.0, &[statement]))
    }

    fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag {
        Tag(spread(self.0 + number(peer), parts))
    }
}

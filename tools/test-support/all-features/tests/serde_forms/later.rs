//! The types that have a serde form since release 3 or later. Each release has one fixture.

use quorum::Majority;

use super::{Fixture, check_types};

#[test]
fn the_types_of_14c6d6c0_keep_their_forms() {
    let mut fixture = Fixture::open("14c6d6c0");
    check_types!(fixture;
        paxos_core::egalitarian::Outcome<u32, u16>, paxos_core::egalitarian::ProposeError<u32>,
        paxos_core::synod::Memory<u32>, paxos_core::multi::ChainError<u32>,
        paxos_core::multi::Entry<u32>, paxos_core::multi::Link<u32>,
        paxos_core::multi::ProposeError<u32>, paxos_core::register::State<u32>,
        paxos_core::synod::Message<u32>, paxos_core::synod::Transmit<u32>,
        paxos_core::synod::Vote<u32>, paxos_core::Bytes<8>, paxos_core::Ballot,
        paxos_core::ConfigError, paxos_core::EnterError, paxos_core::Epoch,
        paxos_core::ForeignTicket, paxos_core::egalitarian::Config,
        paxos_core::egalitarian::Counters, paxos_core::egalitarian::InputError,
        paxos_core::egalitarian::Instance, paxos_core::elect::Message,
        paxos_core::elect::RestoreError, paxos_core::elect::Transmit, paxos_core::multi::Chain,
        paxos_core::multi::FrameError, paxos_core::multi::ReadState, paxos_core::multi::Refused,
        paxos_core::multi::RestoreError, paxos_core::multi::Role, paxos_core::multi::Slot,
        paxos_core::register::Busy, paxos_core::register::Floor, paxos_core::synod::Contradiction,
        paxos_core::synod::Dropped, paxos_core::synod::ProposeError,
        paxos_core::synod::WitnessError, paxos_core::Config<Majority, Majority>,
    );
    check_types!(fixture;
        pbft_core::Admit, pbft_core::Batching, pbft_core::Checkpoint, pbft_core::Config,
        pbft_core::ConfigError, pbft_core::Digest, pbft_core::Evidence, pbft_core::Group,
        pbft_core::Party, pbft_core::Refusal, pbft_core::RequestError, pbft_core::RestoreError,
        pbft_core::Signature, pbft_core::Statement, pbft_core::Status, pbft_core::Tag,
        pbft_core::Vote,
    );
    check_types!(fixture;
        raft_driver::Outcome<u32>, raft_driver::runner::Error<u8, u16>, raft_driver::Failure<u8>,
        raft_driver::Stored<u32>, raft_driver::Notice, raft_driver::Why,
        raft_driver::runner::CallError, raft_driver::runner::Event,
    );
    fixture.skip_removed("raft_driver::Forwarding");
    check_types!(fixture;
        pbft_driver::Failure<u8>, pbft_driver::Event,
    );
    check_types!(fixture;
        replication_driver::Error<u8, u16>, replication_driver::Busy,
        replication_driver::ConfigError, replication_driver::RestoreError,
        replication_driver::Status, replication_driver::WriteError,
    );
    check_types!(fixture;
        links::Error<u8>, links::can::Settings, links::fragments::Counters,
        links::sealed::Counters,
    );
    check_types!(fixture;
        flashlog::Error<u8>, flashlog::OpenError<u8>, flashlog::Misfit,
    );
    fixture.skip_removed("device::");
    check_types!(fixture;
        transports::radio::Error<u8>, transports::serial::Error<u8>,
        transports::airtime::Bandwidth, transports::airtime::CodingRate,
        transports::airtime::Modulation, transports::airtime::SpreadingFactor,
        transports::radio::Happened, transports::radio::Reception, transports::radio::Settings,
    );
    check_types!(fixture;
        quorum::systems::Change<Majority, Majority>, quorum::analysis::Capacity,
        quorum::analysis::Distribution, quorum::analysis::Strategy, quorum::analysis::Workload,
        quorum::systems::Sizes,
    );
    check_types!(fixture;
        clocks::Reading, clocks::bounded::Synchronised, clocks::sync::discipline::Steered,
        clocks::sync::synchroniser::Transmit,
    );
    check_types!(fixture;
        hashring::anchor::Applied, hashring::balance::Lesson, hashring::handoff::Access,
        hashring::handoff::Applied, hashring::handoff::Claim, hashring::handoff::Inbound,
        hashring::handoff::Move, hashring::handoff::Phase, hashring::handoff::Route,
        hashring::handoff::Run, hashring::handoff::Slots, hashring::handoff::StepError,
        hashring::handoff::Transfer,
    );
    check_types!(fixture;
        raft_core::EntryKind, raft_core::Wanted,
    );
    check_types!(fixture;
        membership_core::swim::Event<u16>,
    );
    check_types!(fixture;
        resilience_core::Deadline, resilience_core::client::Attempt,
    );
    check_types!(fixture;
        coordination_core::lock::Holder<u16>, coordination_core::commit::Transmit<u32>,
        coordination_core::commit::Branch, coordination_core::commit::Change,
        coordination_core::commit::Entry, coordination_core::commit::Pending,
        coordination_core::commit::Standing, coordination_core::election::Leader,
        coordination_core::lock::Status, coordination_core::saga::Admission,
        coordination_core::saga::Retries, coordination_core::saga::choreography::Begun,
        coordination_core::saga::choreography::Neighbour,
        coordination_core::saga::choreography::Task,
    );
    check_types!(fixture;
        replication_core::chain::Transmit<u32>, replication_core::causal::Transmit<u32, 3>,
        replication_core::quorum_register::Outcome<u32>,
        replication_core::quorum_register::Transmit<u32>, replication_core::reconcile::Key<8>,
        replication_core::reconcile::Range<8>, replication_core::chain::Config,
        replication_core::chain::Health, replication_core::quorum_register::sloppy::Quorums,
    );
    fixture.finish();
}

#[test]
fn the_types_and_variants_of_639d299d_keep_their_forms() {
    let mut fixture = Fixture::open("639d299d");
    check_types!(fixture;
        flashlog::Wear, raft_driver::runner::CallError,
        raft_driver::runner::Error<u8, u16>, raft_driver::runner::Event,
    );
    fixture.finish();
}

//! How an operator's claim and the answers at the old addresses decide a lineage.

use std::assert_matches;
use std::net::SocketAddr;

use node_io::peer::{Answer, Claim, Inquiry, Intent, Lineage, Objection, Peers, resume};
use node_io::testing::SimulatedDirectory;
use node_io::{ClusterId, file};

use super::decisions::{Reachable, decide, parse, proposal, reviewed};
use super::{member, successor};

const OLD: ClusterId = ClusterId::new(1);
const OTHER: ClusterId = ClusterId::new(5);

/// A network with one listener, at `old:1`.
struct Listener(Answer);

impl Inquiry for Listener {
    fn look_up(&mut self, _: &str) -> Vec<SocketAddr> {
        Vec::new()
    }

    fn ask(&mut self, addresses: &[String]) -> Vec<(String, Answer)> {
        let found = addresses.iter().filter(|address| *address == "old:1");
        found
            .map(|address| (address.clone(), self.0.clone()))
            .collect()
    }
}

fn successor_at(address: &str) -> Claim {
    Claim::new(Some(Intent::Successor), [address.into()])
}

fn replacing(cluster: ClusterId) -> Claim {
    let mut claim = Claim::default();
    claim.replace = Some(cluster);
    claim
}

fn running(cluster: ClusterId) -> Objection {
    Objection::Running {
        cluster,
        node: None,
        address: "old:1".into(),
    }
}

#[test]
fn a_listener_that_may_be_an_old_member_prevents_a_successor_unless_that_is_forced() {
    let unidentified = || {
        Some(Objection::Unidentified {
            address: "old:1".into(),
        })
    };
    for (answer, own, objection) in [
        (Answer::Earlier(OLD), "new:1", Some(running(OLD))),
        (Answer::Earlier(OTHER), "new:1", None),
        (Answer::Locked, "old:1", unidentified()),
        (Answer::Silent, "new:1", unidentified()),
        // This may be a proxy that waits for the new node.
        (Answer::Silent, "old:1", None),
    ] {
        let mut lineage = proposal(2, "old:1");
        let network = &mut Listener(answer);
        assert_eq!(lineage.decide(&successor_at(own), network).err(), objection);

        let forced = lineage.decide(&replacing(OLD), network).unwrap();
        assert_eq!(forced.succession().unwrap().intent, Intent::Successor);
        lineage.postpone(&replacing(OLD)).unwrap();
        assert_eq!(lineage.decide(&Claim::default(), network), Ok(forced));
    }
}

#[test]
fn only_an_identified_neighbour_prevents_the_restore_of_a_federation() {
    let mut lineage = proposal(2, "gone:1");
    lineage.restore_federation(ClusterId::new(0xa), [(OTHER, "old:1".into())]);
    for (answer, objection) in [
        (Answer::Earlier(OTHER), Some(running(OTHER))),
        (Answer::Locked, None),
        (Answer::Silent, None),
    ] {
        let network = &mut Listener(answer);
        assert_eq!(
            lineage.decide(&successor_at("new:1"), network).err(),
            objection
        );
        assert!(lineage.decide(&replacing(OLD), network).is_ok());
    }
}

#[test]
fn an_old_learner_prevents_no_successor() {
    let old = [member(1, 1)];
    for is_learner in [true, false] {
        old[0].set_learner(is_learner);
        let decided = proposal(2, "host-1:1").decide(&successor_at("new:1"), &mut Reachable(&old));
        assert_eq!(decided.is_ok(), is_learner);
    }
}

#[test]
fn a_dry_run_objects_to_each_member_at_a_listed_address_that_the_new_cluster_would_not_stop() {
    let is_vacant = |intent, claim: &Claim, running: Peers| {
        let decided = decide(&proposal(2, "gone:1"), Some(intent), "new:1");
        let listed = ["host-1:1".to_owned()];
        let found = decided.check_vacant(claim, &listed, &mut Reachable(&[running]));
        assert_matches!(found, Ok(()) | Err(Objection::Running { .. }));
        found.is_ok()
    };
    let learner = |cluster| {
        let learner = member(cluster, 1);
        learner.set_learner(true);
        learner
    };
    let (plain, forced) = (&Claim::default(), &replacing(OLD));

    assert!(!is_vacant(Intent::Successor, plain, member(1, 1)));
    assert!(is_vacant(Intent::Successor, forced, member(1, 1)));
    assert!(!is_vacant(Intent::Successor, forced, member(5, 1)));
    assert!(is_vacant(Intent::Successor, plain, learner(1)));
    assert!(!is_vacant(Intent::Successor, plain, learner(5)));
    assert!(!is_vacant(Intent::Copy, plain, learner(1)));
}

#[test]
fn another_successor_is_a_rival_unless_it_is_listed_as_a_member() {
    let other = [successor(
        5,
        (1, 1),
        decide(&proposal(5, "host-1:1"), None, "host-1:1"),
    )];
    let objection = |claim: &Claim| {
        proposal(2, "host-1:1")
            .decide(claim, &mut Reachable(&other))
            .err()
    };
    let mut claim = replacing(OLD);
    assert_eq!(
        objection(&claim),
        Some(Objection::Rival {
            cluster: OTHER,
            address: "host-1:1".into()
        })
    );
    claim.listed.push("host-1:1".into());
    assert_eq!(objection(&claim), None);
}

#[test]
fn a_claim_replaces_only_an_ancestor_and_never_as_a_copy() {
    let objection =
        |lineage: &Lineage, claim: &Claim| lineage.decide(claim, &mut Reachable(&[])).err();
    let mut lineage = proposal(2, "old:1");
    let mut claim = replacing(OTHER);
    assert_eq!(
        objection(&lineage, &claim),
        Some(Objection::OtherCluster {
            named: OTHER,
            found: Some(OLD)
        })
    );
    lineage.add_ancestor(OTHER);
    assert_eq!(objection(&lineage, &claim), None);
    claim.intent = Some(Intent::Copy);
    assert_eq!(
        objection(&lineage, &claim),
        Some(Objection::Contradicts(Intent::Copy))
    );
}

#[test]
fn an_alias_makes_a_successor_and_is_never_dialled() {
    let mut lineage = proposal(2, "gone:1");
    lineage.add_aliases(["old:1".into()]);
    let decided = reviewed(
        &lineage,
        &Claim::new(None, ["old:1".into()]),
        &mut Listener(Answer::Locked),
    );
    assert_eq!(
        decided.unwrap().succession().unwrap().intent,
        Intent::Successor
    );
}

#[test]
fn a_decision_is_final_unless_it_is_an_inferred_copy() {
    let lineage = |lines| parse(&format!("cluster 2\nreplaces 1\naddress old:1\n{lines}"));
    for (lines, intent, opposite) in [
        ("as copy", Intent::Copy, Intent::Successor),
        ("as successor", Intent::Successor, Intent::Copy),
        ("as successor\ninferred", Intent::Successor, Intent::Copy),
    ] {
        let again =
            |intent| lineage(lines).decide(&Claim::new(intent, []), &mut Listener(Answer::Locked));
        assert_eq!(again(None), Ok(lineage(lines)));
        assert_eq!(again(Some(intent)), Ok(lineage(lines)));
        assert_eq!(again(Some(opposite)), Err(Objection::Contradicts(intent)));
    }

    let inferred = lineage("as copy\ninferred");
    assert_eq!(decide(&inferred, None, "old:1"), inferred);
    assert_eq!(
        decide(&inferred, Some(Intent::Copy), "old:1"),
        lineage("as copy")
    );
}

#[test]
fn a_lineage_of_release_5_is_demoted_only_if_it_has_grown_and_nothing_is_stated() {
    for (line, stated, expected) in [
        ("grown", None, Ok(Intent::Copy)),
        ("grown", Some(Intent::Successor), Err(running(OLD))),
        ("", None, Err(running(OLD))),
        ("explicit", None, Ok(Intent::Successor)),
    ] {
        let lineage = parse(&format!("cluster 2\nreplaces 1\naddress old:1\n{line}"));
        let own = if line == "explicit" { "new:1" } else { "old:1" };
        let decided = lineage.decide(
            &Claim::new(stated, [own.into()]),
            &mut Listener(Answer::Earlier(OLD)),
        );
        assert_eq!(
            decided.map(|decided| decided.succession().unwrap().intent),
            expected
        );
    }
}

#[test]
fn a_review_stores_each_new_decision_about_its_own_cluster() {
    let mut directory = SimulatedDirectory::new();
    proposal(2, "old:1").store(&mut directory).unwrap();
    let mut review = |cluster, intent| {
        let found = Lineage::review(
            &mut directory,
            ClusterId::new(cluster),
            &Claim::new(intent, []),
            &mut Reachable(&[]),
        )
        .unwrap();
        assert_eq!(
            Lineage::load(&mut directory).unwrap().unwrap().succession(),
            found
        );
        found.map(|succession| succession.to_string())
    };
    assert_eq!(review(3, None), None);
    assert_eq!(
        review(2, None).unwrap(),
        "copy of cluster 0000000000000001 (inferred from its addresses)"
    );
    for intent in [Some(Intent::Successor), Some(Intent::Successor), None] {
        assert_eq!(
            review(2, intent).unwrap(),
            "successor of cluster 0000000000000001"
        );
    }
}

fn objection_at_start(
    directory: &mut SimulatedDirectory,
    claim: &Claim,
    inquiry: &mut dyn Inquiry,
) -> Option<Objection> {
    let error = Lineage::review(directory, ClusterId::new(2), claim, inquiry).err()?;
    Some(Objection::of(&error).unwrap().clone())
}

#[test]
fn a_refused_start_stays_refused_until_the_operator_acts() {
    const CAUSE: &str = "a node of cluster 0000000000000001 is still running at old:1";
    let inferred_copy = decide(&proposal(2, "old:1"), None, "new:1");
    let (claim, nobody) = (successor_at("new:1"), &mut Reachable(&[]));
    let acts: [fn(&mut SimulatedDirectory); 3] = [
        |directory| assert!(resume(directory).unwrap()),
        |directory| proposal(2, "old:1").store(directory).unwrap(),
        |directory| {
            let found = objection_at_start(directory, &replacing(OLD), &mut Reachable(&[]));
            assert_eq!(found, None);
        },
    ];
    for lineage in [proposal(2, "old:1"), inferred_copy] {
        for act in acts {
            let directory = &mut SimulatedDirectory::new();
            lineage.clone().store(directory).unwrap();
            let old = &mut Listener(Answer::Earlier(OLD));
            assert_eq!(
                objection_at_start(directory, &claim, old),
                Some(running(OLD))
            );
            let stored = file::load(directory, "refused").unwrap().unwrap();
            assert_eq!(stored, format!("member {CAUSE}").as_bytes());

            let later = objection_at_start(directory, &claim, nobody);
            assert_eq!(later, Some(Objection::RefusedBefore(CAUSE.into())));
            act(directory);
            assert_eq!(objection_at_start(directory, &claim, nobody), None);
            assert!(!resume(directory).unwrap());
        }
    }
}

#[test]
fn a_forced_start_that_another_successor_has_refused_stays_refused() {
    let rival = decide(&proposal(3, "host-1:1"), Some(Intent::Successor), "");
    let rival = [successor(3, (1, 1), rival)];
    let directory = &mut SimulatedDirectory::new();
    proposal(2, "host-1:1").store(directory).unwrap();
    let first = objection_at_start(directory, &replacing(OLD), &mut Reachable(&rival));
    assert_matches!(first, Some(Objection::Rival { .. }));
    let stored = file::load(directory, "refused").unwrap().unwrap();
    assert!(stored.starts_with(b"rival the old cluster was replaced"));
    let later = objection_at_start(directory, &replacing(OLD), &mut Reachable(&[]));
    assert_matches!(later, Some(Objection::RefusedBefore(_)));
}

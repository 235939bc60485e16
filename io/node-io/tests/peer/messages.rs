//! What an operator is told about stops, closed connections and restores.

use std::io::ErrorKind;

use node_io::ClusterId;
use node_io::peer::{Closed, Conflict, Intent, Objection, Refusal, Stop};

use super::id;

const OURS: ClusterId = ClusterId::new(0xa);
const THEIRS: ClusterId = ClusterId::new(0xb);

#[test]
fn a_stop_names_the_peer_the_cause_and_the_remedy() {
    let peer = id(7);
    let cluster = THEIRS;
    for (stop, cause, advice) in [
        (
            Stop::RolledBack { peer },
            "older copy: node 7",
            "remove this node",
        ),
        (
            Stop::Duplicate { peer },
            "is connected to node 7",
            "stop that process",
        ),
        (
            Stop::Displaced { peer, cluster },
            "node 7 of another cluster, 000000000000000b",
            "put the right directory back",
        ),
        (
            Stop::Replaced { peer, cluster },
            "node 7 belongs to cluster 000000000000000b",
            "keep this directory",
        ),
        (
            Stop::StillRunning { peer, cluster },
            "node 7 of the running cluster 000000000000000b",
            "stop all members first",
        ),
    ] {
        assert!(
            stop.cause().contains(cause) && stop.advice().contains(advice),
            "{stop}"
        );
        assert_eq!(
            Closed::Stop(stop).to_string(),
            format!("{}; {}", stop.cause(), stop.advice())
        );
    }
}

#[test]
fn a_closed_connection_says_why_and_what_it_has_learned_of_the_other_end() {
    let foreign = Refusal::Cluster {
        theirs: THEIRS,
        ours: OURS,
    };
    for (closed, text, hides_peer, cluster) in [
        (
            Closed::Lost(ErrorKind::TimedOut),
            "lost: timed out",
            false,
            None,
        ),
        (Closed::Silent, "is silent", true, None),
        (Closed::Replaced, "a newer connection", false, None),
        (Closed::Deferred, "an earlier process", false, None),
        (
            Closed::RefusedByPeer("no".into()),
            "refuses this node: no",
            false,
            None,
        ),
        (Refusal::UnexpectedTls.into(), "speaks TLS", true, None),
        (foreign.into(), "another cluster", false, Some(THEIRS)),
    ] {
        assert!(closed.to_string().contains(text), "{closed}");
        assert_eq!(
            (closed.hides_peer(), closed.other_cluster()),
            (hides_peer, cluster)
        );
        assert!(!closed.is_own_id(), "{closed}");
    }
}

#[test]
fn an_objection_names_the_obstacle_and_the_remedy() {
    let address = || "old:1".to_owned();
    let running = |node| Objection::Running {
        cluster: THEIRS,
        node,
        address: address(),
    };
    let other = |found| Objection::OtherCluster { named: OURS, found };
    let rival = Objection::Rival {
        cluster: THEIRS,
        address: address(),
    };
    for (objection, cause, advice) in [
        (
            running(Some(id(7))),
            "node 7 of cluster 000000000000000b is still running at old:1",
            "stop all members",
        ),
        (running(None), "a node of cluster", "stop all members"),
        (
            Objection::Unidentified { address: address() },
            "old:1, where a listener hangs",
            "stop all members",
        ),
        (
            rival,
            "already, by cluster 000000000000000b",
            "join that cluster",
        ),
        (
            Objection::OriginalAddress { address: address() },
            "announce old:1",
            "addresses of its own",
        ),
        (
            other(Some(THEIRS)),
            "000b, and not of 000000000000000a",
            "correct `--replace`",
        ),
        (other(None), "too old", "correct `--replace`"),
        (
            Objection::Contradicts(Intent::Copy),
            "is a copy",
            "leave out `--as`",
        ),
        (Objection::NotRestored, "of a member", "recover it"),
        (Objection::Unstated, "needs its intent", "`--as successor`"),
        (Objection::RefusedBefore("why".into()), "(why)", "`resume`"),
    ] {
        assert!(
            objection.cause().contains(cause) && objection.advice().contains(advice),
            "{objection}"
        );
        assert_eq!(
            objection.to_string(),
            format!("{}; {}", objection.cause(), objection.advice())
        );
    }
}

#[test]
fn a_conflict_names_the_other_cluster_and_the_remedy() {
    for (conflict, advice) in [
        (Conflict::DialledByOriginal(THEIRS), "`--as successor`"),
        (Conflict::SecondSuccessor(THEIRS), "stop one of the two"),
    ] {
        let text = conflict.to_string();
        assert!(
            text.contains("000000000000000b") && text.contains(advice),
            "{text}"
        );
    }
}

#[test]
fn an_unknown_intent_is_refused_with_the_known_ones() {
    let text = "clone".parse::<Intent>().unwrap_err();
    assert!(text.contains("`successor`") && text.contains("`copy`"));
}

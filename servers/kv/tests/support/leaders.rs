//! Finds and asks a group's leader. On a busy machine an election can happen at any moment.

use super::{Client, Node, stable_trio, wait_for, wait_until};

/// Which of the nodes leads.
pub fn leader(nodes: &[Node]) -> Option<usize> {
    nodes.iter().position(Node::leads)
}

/// Waits until one of the nodes leads, and says which.
#[track_caller]
pub fn wait_for_leader(nodes: &[Node]) -> usize {
    wait_for("a leader", || leader(nodes))
}

fn view(node: &Node) -> Option<(String, String)> {
    node.field("raft_term").zip(node.field("raft_leader_id"))
}

/// Waits until all of the nodes follow one leader in one term, and says which.
#[track_caller]
pub fn settled_leader(nodes: &[Node]) -> usize {
    wait_for("a leader that all follow", || {
        let leading = leader(nodes)?;
        let own = view(&nodes[leading])?;
        let is_shared = nodes.iter().all(|node| view(node).as_ref() == Some(&own));
        (is_shared && nodes[leading].leads()).then_some(leading)
    })
}

/// Repeats `observe`, which gets the leader's index, until no election has disturbed it. Returns
/// that index and the result.
///
/// The results of other attempts are dropped, so `observe` itself must check all values, as
/// [`expect`] does. It returns `None` after a refusal, which only an election excuses.
#[track_caller]
pub fn with_one_leader<T>(
    nodes: &[Node],
    mut observe: impl FnMut(usize) -> Option<T>,
) -> (usize, T) {
    wait_for("a time without an election", || {
        let leading = settled_leader(nodes);
        let before = view(&nodes[leading]);
        let observed = observe(leading);
        let is_same = nodes.iter().all(|node| view(node) == before);
        (is_same && nodes[leading].leads())
            .then(|| (leading, observed.expect("a refusal without an election")))
    })
}

/// As [`with_one_leader`], for a test that changes the leader itself. Each attempt gets a new
/// group, with the leader first, and counts the elections that it causes in its second argument.
pub fn with_new_trio(
    protocol: &str,
    options: &[&str],
    attempt: impl Fn(&mut [Node], &mut usize) -> Option<()>,
) {
    wait_for("an attempt without a stray election", || {
        let mut nodes = stable_trio(protocol, options);
        let (leading, mut planned) = with_one_leader(&nodes, |_| Some(elections(&nodes)));
        nodes.rotate_left(leading);
        let outcome = attempt(&mut nodes, &mut planned);
        wait_until("an election that explains the refusal", || {
            outcome.is_some() || elections(&nodes) > planned
        });
        outcome
    });
}

/// How many elections these nodes have won. Their logs also tell that of paused and dead nodes.
fn elections(nodes: &[Node]) -> usize {
    let log: String = nodes.iter().map(Node::log).collect();
    log.matches("now Leader").count() + log.matches("now the leader").count()
}

/// The answer, unless it is a refusal. A former leader may also close the connection.
pub fn accepted(answer: String) -> Option<String> {
    if is_excuse(&answer) || answer.is_empty() {
        eprintln!("refused: {answer:?}");
        return None;
    }
    Some(answer)
}

/// Returns `None` for an unexpected refusal, and panics for any other unexpected answer.
#[track_caller]
pub fn expect(answer: &str, expected: &str) -> Option<()> {
    if answer != expected {
        assert_eq!(accepted(answer.to_owned())?, expected);
    }
    Some(())
}

/// What a client that asks the wrong node, or at the wrong time, is told.
pub fn is_excuse(answer: &str) -> bool {
    let words = ["-MOVED ", "-CLUSTERDOWN ", "-TRYAGAIN ", "-UNCERTAIN "];
    words.iter().any(|word| answer.starts_with(word))
}

#[track_caller]
fn call_leader(nodes: &[Node], words: &[&str]) -> (usize, Client, String) {
    wait_for("an answer of the leader", || {
        let leading = leader(nodes)?;
        let mut client = nodes[leading].connect();
        let answer = client.call(words);
        (!is_excuse(&answer)).then_some((leading, client, answer))
    })
}

/// The reply of the current leader. An election can end a term while a write is in flight, so a
/// write may be applied twice.
#[track_caller]
pub fn ask_leader(nodes: &[Node], words: &[&str]) -> String {
    call_leader(nodes, words).2
}

/// Sets a key. Returns the index of the leader that has done it, and the connection to it.
#[track_caller]
pub fn set_at_leader(nodes: &[Node], key: &str, value: &str) -> (usize, Client) {
    let (leading, client, answer) = call_leader(nodes, &["SET", key, value]);
    assert_eq!(answer, "+OK");
    (leading, client)
}

/// Removes a member.
#[track_caller]
pub fn remove(nodes: &[Node], id: u64) {
    let (id, mut was_uncertain) = (id.to_string(), false);
    wait_for("the removal", || {
        let mut client = nodes[leader(nodes)?].connect();
        let answer = client.call(&["RAFT.NODE", "REMOVE", &id]);
        if answer == "+OK" || (was_uncertain && answer.ends_with("is no member")) {
            return Some(());
        }
        was_uncertain |= answer.starts_with("-UNCERTAIN ");
        // A starved voter seems to be down.
        let is_unwise = answer.starts_with("-ERR of the voters after this change");
        assert!(is_excuse(&answer) || is_unwise, "{answer}");
        None
    });
}

#[test]
#[should_panic(expected = "stale")]
fn a_refusal_is_excused_and_a_wrong_value_is_not() {
    assert_eq!(expect("1", "1"), Some(()));
    assert_eq!(expect("-TRYAGAIN later", "1"), None);
    expect("stale", "1");
}

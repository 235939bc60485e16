//! The example does what it says.

#[allow(dead_code, reason = "its main function")]
#[path = "../examples/failing_server.rs"]
mod failing_server;

use std::assert_matches;

use resilience_core::client::NoAnswer;

#[test]
fn a_server_that_fails_for_a_while_is_left_alone_and_found_again() {
    let results = failing_server::run().expect("a port for the server");
    assert_matches!(results.first(), Some(Ok(_)), "{results:?}");
    assert_matches!(results.last(), Some(Ok(5..)), "{results:?}");
    let refused = |result: &&Result<_, _>| matches!(result, Err(NoAnswer::Open(_)));
    assert!(results.iter().filter(refused).count() > 1, "{results:?}");
}

use proptest::prelude::*;
use resp::decode::{Decoder, Limits};
use resp::encode;

use super::*;
use crate::operation::{Condition, Expiry, Unit};

/// Parses `words` as a request, and passes the result to `inspect`.
fn with_parsed<T>(words: &[&str], inspect: impl FnOnce(Parsed<'_>) -> T) -> T {
    let mut bytes = Vec::new();
    encode::request(&mut bytes, words.iter().map(|word| word.as_bytes()));
    let mut decoder = Decoder::new(Limits::TRUSTED);
    let request = decoder.decode(&bytes).unwrap().unwrap();
    inspect(parse(request.args))
}

#[track_caller]
fn assert_operation(words: &[&str], expected: Operation<'_>) {
    with_parsed(words, |command| match command {
        Ok(Command::One(task)) => {
            assert_eq!((task.work, task.key), (Work::One(expected), &b"k"[..]))
        }
        other => panic!("{words:?}: {other:?}"),
    });
}

#[track_caller]
fn assert_refused(words: &[&str], text: &str) {
    with_parsed(words, |command| {
        assert_eq!(command.unwrap_err().to_string(), text, "{words:?}");
    });
}

#[test]
fn commands_about_one_key_are_understood_in_any_case() {
    assert_operation(&["GeT", "k"], Operation::Get);
    assert_operation(&["incrby", "k", "-3"], Operation::Add(-3));
    assert_operation(&["PTTL", "k"], Operation::Lifetime(Unit::Millis));
    let value = &b"v"[..];
    let expiry = Expiry::Never;
    let condition = Condition::IfAbsent;
    assert_operation(
        &["SET", "k", "v", "nx"],
        Operation::Set {
            value,
            expiry,
            condition,
        },
    );
}

#[test]
fn expiry_is_a_time_from_now_on() {
    for words in [
        &["SET", "k", "v", "EX", "10"][..],
        &["SETEX", "k", "10", "v"],
    ] {
        let before = crate::now();
        with_parsed(words, |command| {
            let Ok(Command::One(Task {
                work: Work::One(Operation::Set { value, expiry, .. }),
                ..
            })) = command
            else {
                panic!("{command:?}");
            };
            let Expiry::At(at) = expiry else {
                panic!("{expiry:?}");
            };
            assert_eq!(value, b"v");
            assert!((before + 10_000..=crate::now() + 10_000).contains(&at));
        });
    }
}

#[test]
fn wrong_requests_are_refused_in_the_words_of_redis() {
    assert_refused(&["NOPE"], "ERR unknown command 'NOPE'");
    assert_refused(&["GET"], "ERR wrong number of arguments for 'get' command");
    assert_refused(
        &["MSET", "a", "1", "b"],
        "ERR wrong number of arguments for 'mset' command",
    );
    assert_refused(&["SET", "k", "v", "NX", "XX"], "ERR syntax error");
    assert_refused(&["SET", "k", "v", "EX"], "ERR syntax error");
    assert_refused(
        &["SET", "k", "v", "EX", "x"],
        "ERR value is not an integer or out of range",
    );
    assert_refused(
        &["SET", "k", "v", "PX", "0"],
        "ERR invalid expire time in 'set' command",
    );
    assert_refused(
        &["EXPIRE", "k", "9223372036854775807"],
        "ERR invalid expire time in 'expire' command",
    );
    assert_refused(&["EXPIRE", "k", "1", "x"], "ERR Unsupported option x");
    assert_refused(
        &["EXPIRE", "k", "1", "NX", "GT"],
        "ERR NX and XX, GT or LT options at the same time are not compatible",
    );
    assert_refused(
        &["EXPIRE", "k", "1", "LT", "GT"],
        "ERR GT and LT options at the same time are not compatible",
    );
    assert_refused(&["SELECT", "1"], "ERR DB index is out of range");
    assert_refused(
        &["GET", &"k".repeat(table::KEY_LEN_MAX + 1)],
        "ERR the key is too long (there may be at most 4096 bytes)",
    );
    assert_refused(&["CACHE.DO", "MGET", "a", "b"], "ERR syntax error");
    assert_refused(&["CACHE.DO", "CACHE.DO", "GET", "a"], "ERR syntax error");
}

#[test]
fn words_that_would_have_no_effect_are_refused() {
    for (line, error) in [
        ("FLUSHALL users", "syntax error"),
        ("FLUSHDB ASYNC 1", "syntax error"),
        ("CACHE.LEAVE 1 2", "wrong number"),
        ("PING a b", "wrong number"),
        (
            "HELLO 3 SETNAME a AUTH default secret",
            "without any password",
        ),
        ("HELLO 3 SETNAME", "syntax error"),
        ("CLIENT SETNAME", "syntax error"),
        ("CLIENT NO-TOUCH ON", "unknown subcommand"),
    ] {
        with_parsed(&Vec::from_iter(line.split(' ')), |command| {
            let text = command.expect_err(line).to_string();
            assert!(text.contains(error), "{line}: {text}");
        });
    }
}

#[test]
fn a_sequence_keeps_its_bytes_and_has_one_key() {
    let mut request = SequenceRequest::default();
    request.push(&Task::get(b"k"));
    with_parsed(&["DEL", "k"], |command| match command {
        Ok(Command::One(task)) => request.push(&task),
        other => panic!("{other:?}"),
    });
    let fixture = b"*7\r\n$8\r\nCACHE.DO\r\n$1\r\n2\r\n$3\r\nGET\r\n$1\r\nk\r\n\
        $1\r\n2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";
    assert_eq!(request.encode(), fixture);
    let expected = Work::Sequence(vec![Operation::Get, Operation::Delete]);
    assert_eq!(with_task(fixture, |task| task.work == expected), Some(true));

    for words in [
        "2 GET a 2 GET b",
        "3 GET a",
        "2 GET a x",
        "3 CACHE.DO GET a",
    ] {
        let line = format!("CACHE.DO {words}");
        assert_refused(&Vec::from_iter(line.split(' ')), "ERR syntax error");
    }
}

#[test]
fn forwarded_task_parses_to_the_same_operation() {
    for words in [
        &["SET", "k", "v", "KEEPTTL"][..],
        &["DEL", "k"],
        &["MGET", "k"],
        &["MSET", "k", "v"],
    ] {
        with_parsed(words, |command| {
            let task = match command {
                Ok(Command::One(task)) => task,
                Ok(Command::Many(_, tasks)) => tasks[0].clone(),
                Ok(Command::GetMany(keys)) => Task::get(keys[0]),
                other => panic!("{other:?}"),
            };
            let request = task.request();
            let mut decoder = Decoder::new(Limits::TRUSTED);
            let request = decoder.decode(&request).unwrap().unwrap();
            let Ok(Command::Peer(Peer::Do(forwarded))) = parse(request.args) else {
                panic!("{request:?}");
            };
            assert_eq!((forwarded.work, forwarded.key), (task.work, task.key));
        });
    }
}

#[test]
fn commands_describe_themselves() {
    for (words, start) in [
        (&["COMMAND"][..], "*"),
        (&["COMMAND", "DOCS", "get"], "*2\r\n$3\r\nget"),
        (
            &["COMMAND", "INFO", "get", "nope"],
            "*2\r\n*10\r\n$3\r\nget",
        ),
    ] {
        with_parsed(words, |command| {
            let Ok(Command::Describe(question)) = command else {
                panic!("{command:?}");
            };
            let mut out = Vec::new();
            table::answer(
                question,
                &mut encode::Encoder::new(&mut out, Protocol::Resp2),
            );
            assert!(
                String::from_utf8(out).unwrap().starts_with(start),
                "{words:?}"
            );
        });
    }
}

proptest! {
    #[test]
    fn any_words_are_understood_or_refused(
        name in "(SET|MSET|EXPIRE|CLIENT|COMMAND|HELLO|CACHE\\.(DO|PUT|LEND|BEAT|PULL|JOIN|LEAVE))",
        words in proptest::collection::vec("(NX|EX|PX|GET|SET|k|[0-3]|-?[0-9]{1,20}|[ -~]{0,8})", 0..6),
    ) {
        let mut all = vec![name.as_str()];
        all.extend(words.iter().map(String::as_str));
        with_parsed(&all, |command| drop(command));
    }
}

#[test]
fn requests_about_missed_writes_keep_their_arguments() {
    with_parsed(&["CACHE.DROP", "10", "20"], |command| match command {
        Ok(Command::Peer(Peer::Drop { first, last })) => {
            assert_eq!((first.time.bits(), last.time.bits()), (10, 20));
        }
        other => panic!("{other:?}"),
    });
    let words = ["CACHE.VIA", "12", "CACHE.DROP", "10", "20"];
    let fixture = b"*3\r\n$10\r\nCACHE.DROP\r\n$2\r\n10\r\n$2\r\n20\r\n";
    with_parsed(&words, |command| match command {
        Ok(Command::Peer(Peer::Via { to: 12, request })) => assert_eq!(request, fixture),
        other => panic!("{other:?}"),
    });
}

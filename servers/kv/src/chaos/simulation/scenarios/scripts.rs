//! Changes of leader between a script and the writes that it has seen.

use tokio::task::spawn_local;

use super::super::clients::Answer;
use super::*;

const COUNT: &str = "redis.call('set', 'count', #redis.call('keys', 'job:*'))";

#[test]
fn a_script_that_has_listed_a_lost_key_takes_no_effect() {
    play(async |world| {
        operator::found(world).await;
        lead(world, 1).await;

        // Only node 1 gets these writes, each in a slot of its own.
        faults::isolate(world, world.host(1), 10 * SECOND);
        for words in [
            ["SET", "job:1", "x"],
            ["SET", "job:2", "x"],
            ["EVAL", COUNT, "0"],
        ] {
            let shared = Rc::clone(world);
            spawn_local(async move { Client::at(&shared, 1).send(&words).await });
            sleep(SECOND / 20).await;
        }

        // The next leader fills the first of those slots, and fails before node 1 is back. With
        // Paxos, the third leader then finds the other slots at node 1.
        sleep(5 * SECOND).await;
        let next = world.leader().unwrap();
        Client::at(world, next).insist("SET other x").await;
        world.host(next).cut_power(20 * SECOND);
        sleep(20 * SECOND).await;
        settle(world).await;

        assert_eq!(ask(world, "EXISTS job:1").await, ":0");
        assert_eq!(ask(world, "EXISTS count").await, ":0");

        // Without a fault, such a script goes through beside another write.
        lead(world, 1).await;
        let shared = Rc::clone(world);
        spawn_local(async move { Client::at(&shared, 1).insist("SET job:1 x").await });
        let answer = Client::at(world, 1).send(&["EVAL", COUNT, "0"]).await;
        std::assert_matches!(answer, Answer::Reply(_));
    });
}

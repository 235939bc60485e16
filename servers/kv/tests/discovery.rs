//! `SENTINEL`, `WAIT`, and clients that a change of leader leaves at the wrong node.

use crate::forward::{talk, transfer};
use crate::subscribers::{hear, subscribe};
use crate::support::{ask_leader, for_both, stable_trio, trio, wait_for_leader, wait_until};

for_both! {
    #[slow] sentinel_clients_follow_a_transfer;
    #[slow] wait_counts_the_followers_that_hold_a_write;
    #[slow] subscribers_of_a_node_without_a_leader_are_sent_away;
}

fn sentinel_clients_follow_a_transfer(protocol: &str) {
    let mut nodes = stable_trio(protocol, &["--sentinel-name", "kv"]);
    let first = wait_for_leader(&nodes);
    nodes.rotate_left(first);
    let ports = [0, 1, 2].map(|node| nodes[node].client.port());
    for node in &nodes {
        let mut client = node.connect();
        let mut ask = |question, name| client.call(&["SENTINEL", question, name]);
        let address = format!("127.0.0.1\n{}", ports[0]);
        wait_until("the master", || {
            ask("get-master-addr-by-name", "kv") == address
        });
        wait_until("all members", || {
            ask("master", "kv").ends_with("sentinels\n2\nquorum\n2")
        });
        for (question, absent) in [("replicas", ports[0]), ("sentinels", node.client.port())] {
            let listed = ask(question, "kv");
            for port in ports {
                assert_eq!(
                    listed.contains(&format!("\nport\n{port}\n")),
                    port != absent
                );
            }
        }
        assert_eq!(ask("get-master-addr-by-name", "other"), "null");
        assert_eq!(ask("master", "other"), "-ERR No such master with that name");
        let master = ask("master", "kv");
        assert!(master.starts_with("name\nkv\n") && master.contains("flags\nmaster\n"));
        assert_eq!(client.call(&["SENTINEL", "masters"]), master);
    }
    let mut listener = subscribe(&nodes[0], "subscribe", "+switch-master");
    // The patterns of node-redis and of Lettuce.
    let patterns = ["+slave", "*"].map(|it| subscribe(&nodes[0], "psubscribe", it));
    let [mut pooled, mut clustered] = [(); 2].map(|()| nodes[0].connect());
    assert_eq!(pooled.call(&["SET", "a", "1"]), "+OK");
    talk(&mut clustered, "CLUSTER SLOTS; GET a");
    transfer(&nodes, 1);
    let switch = format!("\nkv 127.0.0.1 {} 127.0.0.1 {}", ports[0], ports[1]);
    wait_until("the switch", || listener.answer().ends_with(&switch));
    let replica = format!("127.0.0.1 {} @ kv 127.0.0.1 {}", ports[0], ports[1]);
    for (mut listener, end) in patterns.into_iter().zip([&replica, &switch]) {
        wait_until(end, || listener.answer().ends_with(end));
    }
    assert_eq!(pooled.answer(), "", "closed");
    assert!(clustered.call(&["GET", "a"]).starts_with("-MOVED "));
    assert_eq!(listener.call(&["PING"]), "pong\n");
}

fn wait_counts_the_followers_that_hold_a_write(protocol: &str) {
    let mut nodes = stable_trio(protocol, &[]);
    let first = wait_for_leader(&nodes);
    nodes.rotate_left(first);
    let mut client = nodes[0].connect();
    assert_eq!(talk(&mut client, "INCR a; WAIT 2 0"), ":1; :2");
    nodes[2].kill();
    assert_eq!(
        talk(
            &mut client,
            "INCR a; WAIT 1 0; WAIT 2 30; WAIT 2 -1; MULTI; WAIT 2 0; EXEC"
        ),
        ":2; :1; :1; -ERR timeout is negative; +OK; +QUEUED; *1 :1"
    );
    client.push(&["WAIT", "2", "0"]);
    nodes[2].start();
    assert_eq!(client.answer(), ":2");
}

fn subscribers_of_a_node_without_a_leader_are_sent_away(protocol: &str) {
    let mut nodes = trio(protocol);
    // Neither a leader nor a learner campaigns, so only the silence tells them.
    ask_leader(&nodes, &["RAFT.NODE", "DEMOTE", "3"]);
    transfer(&nodes, 1);
    let clients = [1, 2].map(|node| {
        let mut watcher = subscribe(&nodes[node], "subscribe", "__changes@now__:key");
        assert_eq!(hear(&mut watcher).1, "key current");
        (watcher, subscribe(&nodes[node], "subscribe", "news"))
    });
    nodes[0].kill();
    let mut client = nodes[1].connect();
    let address = ["SENTINEL", "get-master-addr-by-name", "mymaster"];
    wait_until("no master", || client.call(&address) == "null");
    assert!(
        client
            .call(&["SENTINEL", "masters"])
            .contains("master,s_down")
    );
    let mut late = subscribe(&nodes[1], "subscribe", "__changes@1-1__:key");
    assert_eq!(hear(&mut late), ("1-1".into(), "key leaderless".into()));
    assert_eq!(late.answer(), "");
    assert_eq!(client.call(&["PING"]), "+PONG");
    for (mut watcher, mut listener) in clients {
        assert_eq!(hear(&mut watcher).1, "key leaderless");
        assert_eq!([watcher.answer(), listener.answer()], ["", ""]);
        // With Paxos the learner still hears this node.
        nodes[1].kill();
    }
}

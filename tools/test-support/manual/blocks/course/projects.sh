# The lines that set up a project. tests/pages.rs and the step `package` compile the pages' Rust.
@online
@page README.md
@replace $PWD => $QUORATE
@run cargo new --lib ../board
@run cargo new ../map
@page docs/tutorial.md
@replace $PWD => $QUORATE
@run cargo new
@page docs/checking-a-protocol.md
@replace $PWD => $QUORATE
@run cargo new
cd ..
@page docs/testing-your-state.md
@run cargo new

for core in raft paxos; do cargo new ../$core-service; done
cd ../raft-service
@page raft-core/examples/event_loop/README.md
@run tokio@1
cd ../paxos-service
@page paxos-core/examples/three_nodes/README.md
@run tokio@1

cargo new ../firmware
cd ../firmware
@page paxos-core/README.md
@run --features egalitarian
@page drivers/raft-driver/README.md
@run --features runner
@page docs/hardware.md
@run critical-section

mkdir .cargo
@page raft-core/README.md
@save .cargo/config.toml rustflags
cargo verify-project
for name in $(grep -o 'raft_core_\w*' .cargo/config.toml); do
  grep -w "$name" "$QUORATE/raft-core/Cargo.toml"
done

@page tools/test-support/README.md
@save dependency harness =
git -C "$QUORATE" grep -F "$(cat dependency)" -- '*Cargo.toml'

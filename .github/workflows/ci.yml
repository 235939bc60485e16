name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        # The steps of a job share their builds. A list must not begin with a step that is also a
        # command, such as `upgrade`, which would take the other steps as its arguments.
        include:
          - name: test
            command: cargo xtask unit
          - name: integration
            command: cargo xtask integration slow-tests counts on-paxos
          - name: text
            command: cargo xtask fmt style deny workflows monitoring scripts book
          - name: lints
            command: cargo xtask clippy doc usable compat bench
          - name: faults
            command: cargo xtask chaos kv-simulation upgrade
          - name: full-stop
            command: cargo xtask full-stop
          - name: files
            command: cargo xtask files s3-clients mishaps deploy
          - name: machines
            command: cargo xtask network power-cuts network-long power-cuts-long
          - name: manual
            command: cargo xtask clients course c-api ntp playground
          - name: grpc
            command: cargo xtask grpc
          - name: models
            command: cargo xtask simulate simulate-long proof loom
          - name: firmware
            command: cargo xtask bare-metal portability boards templates compat-long big-endian
          - name: mutation
            command: cargo xtask features mutation
          - name: coverage
            command: cargo xtask coverage
          - name: fuzz
            command: cargo xtask corpora fuzz
          - name: packages
            command: cargo xtask package release lowest-versions
    uses: ./.github/workflows/linux.yml
    with:
      name: ${{ matrix.name }}
      command: ${{ matrix.command }}
      minutes: 90

  libraries:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      # Some crates include documents through symbolic links.
      - run: git config --global core.symlinks true
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal --no-self-update
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo test -p demo
      - run: cargo test-core
      # The package all-features turns on the features of the others.
      - run: >-
          cargo test-all --no-fail-fast -p all-features -p quorate-paxos-driver
          -p quorate-quorum -p quorate-clocks -p quorate-hashring -p quorate-membership-core -p quorate-resilience-core
          -p quorate-coordination-core -p quorate-replication-core -p quorate-raft-core -p quorate-paxos-core -p quorate-pbft-core
          -p quorate-replication-driver -p quorate-pbft-driver -p quorate-flashlog -p quorate-links -p quorate-node-io -p quorate-proof-kit
      - run: cargo test-all -p all-features -p quorate-raft-driver --lib
      - run: cargo test-all -p all-features -p quorate-raft-driver --doc
      # These tests copy and move whole data directories, which open files prevent on Windows.
      - if: runner.os == 'macOS'
        run: cargo test-all -p all-features -p quorate-raft-driver --test all

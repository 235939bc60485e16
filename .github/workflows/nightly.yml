name: Nightly

on:
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:

permissions:
  contents: read

concurrency: nightly

jobs:
  linux:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          # The number of the run chooses the shard, so that each night has new seeds.
          - name: soak
            command: cargo xtask soak --hours 3 --shard ${{ github.run_number }}/100000
          # These stations have only a few slices, which the later shards never reach.
          - name: search
            command: >-
              cargo xtask soak --hours 4 --station search --station paxos-search --station models
              --station topologies --station determinism --station coverage
          - name: mishaps
            command: cargo xtask mishaps all
    uses: ./.github/workflows/linux.yml
    with:
      name: ${{ matrix.name }}
      command: ${{ matrix.command }}
      # The limit of a hosted runner. Builds do not count towards `--hours`.
      minutes: 360

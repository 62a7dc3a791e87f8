# Every suite that .ci/run leaves out, each night. docs/internals/testing.md says how to repeat a shard.
name: Slow suites

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

jobs:
  shard:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # Unprivileged containers must reach the checkout, and the runner's home directory is closed to them.
      - run: sudo cp -r "$GITHUB_WORKSPACE" /srv/checkout
      # All shards of a run have one seed.
      - run: |
          SEED=$((1000000 + GITHUB_RUN_NUMBER))
          sudo env "PATH=$PATH" CI=true npm --prefix /srv/checkout run test:all -- --beyond-ci --yes --shard "$SHARD" --seed "$SEED"
        env:
          SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}

name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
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
      - run: sudo env "PATH=$PATH" CI=true sh /srv/checkout/.ci/run

# The container runs as root on Debian, where `make` installs what it needs. Some tests mount disks, which takes privileges.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than the container's.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      # RocksDB and the tools.
      - uses: actions/cache@v4
        with:
          path: ~/.cache/conclave
          key: conclave-${{ hashFiles('Cargo.lock', '.ci/rocksdb', '.ci/tools') }}
          restore-keys: conclave-
      - run: .ci/run

# Builds Conclave on each system itself, and tries it there. `packages` attaches the files to a release.
name: platforms

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1
  CARGO_INCREMENTAL: 0

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target wasm32-unknown-unknown
      - run: sudo apt-get update && sudo apt-get install --yes libclang-dev rpm
      # It provides the compiler for glibc 2.28.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: astral-sh/setup-uv@v6
      - uses: Swatinem/rust-cache@v2
        with:
          cache-directories: ~/.cache/conclave
      - run: make dist
      - run: uvx --from target/dist/*.whl conclave demo --fast
      - name: The RPM on a system with glibc 2.28
        run: docker run --rm --volume "$PWD/target/dist:/dist:ro" almalinux:8 sh -ec 'dnf install --assumeyes /dist/*.rpm; conclave demo --fast'
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: |
            target/dist/conclave*
            ${{ runner.arch == 'X64' && 'target/dist/verify.html' || '' }}

  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: brew install make bash
      - uses: Swatinem/rust-cache@v2
        with:
          cache-directories: ~/.cache/conclave
      - run: cargo test --locked -p conclave-system --all-features
      - run: gmake production
      - run: target/production/conclave demo --fast
      - run: tar -czf conclave-aarch64-macos.tar.gz -C target/production conclave conclave-node conclave-demo conclave-traitor -C ../.. LICENSE
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: conclave-*.tar.gz

  windows:
    runs-on: windows-2025
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked -p conclave-system --all-features
      - run: cargo build --locked --profile production -p conclave-client --bin conclave
      # Windows runs no replica, so these are the commands that need none.
      - run: |
          conclave=target/production/conclave.exe
          $conclave init --genesis tests/vectors/genesis.toml --organization acme --home "$RUNNER_TEMP/home"
          $conclave receipt verify tests/vectors/valid/attested.json --genesis tests/vectors/genesis.toml
      - run: 7z a conclave-x86_64-windows.zip ./target/production/conclave.exe LICENSE
      - uses: actions/upload-artifact@v4
        with:
          name: windows
          path: conclave-*.zip

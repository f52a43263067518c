# Runs the gate, which docs/internals/testing.md describes.
name: gate

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    # Tries fresh seeds. Advisories and registries also change while the code does not.
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"
  SEED_FLAG: ${{ github.event_name == 'schedule' && format('--seed {0}', github.run_id) || '' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile default
      - run: cargo xtask ci $SEED_FLAG

  full:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      # `--install` takes Debian's packages. The drills need network namespaces and loop devices.
      image: rust:1.100-trixie
      options: --privileged --init --ulimit memlock=-1 --volume /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade drills build the last release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - name: Install the programs that the tests start
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update
          apt-get install --yes --no-install-recommends default-jdk-headless e2fsprogs iproute2 \
            python3-pip systemd
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: cargo xtask full --install $SEED_FLAG
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: full-output
          path: target/nextest

  soak:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask soak --minutes 60

  advisories:
    # The gate checks licences too, but it does not fetch the database of advisories.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install Rust and cargo-deny
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          cargo install --locked --version '^0.19' cargo-deny
      - run: cargo deny --workspace --locked check

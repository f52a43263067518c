# Builds, verifies and publishes a release for a tag such as v1.2.3. A manual run publishes nothing.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  # These files suit every machine, so they are built once. A wrong tag fails here, early.
  portable:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: azure/setup-helm@v5
        with:
          version: v4.2.0
      - run: cargo xtask release build clients chart
      - uses: actions/upload-artifact@v7
        with:
          name: portable
          path: target/package/starcite*
          if-no-files-found: error

  test:
    needs: portable
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile default
      - run: cargo test --locked

  server:
    needs: portable
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      # The runner's own glibc is too new. The server needs io_uring while its profile is recorded.
      image: rust:1.100-bookworm
      options: --privileged --init --ulimit memlock=-1
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component llvm-tools
      - run: cargo install --locked --version 3.8.0 cargo-deb
      - run: cargo xtask package
      - uses: actions/upload-artifact@v7
        with:
          name: server-${{ matrix.runner }}
          path: target/package/starcite*
          if-no-files-found: error

  verify:
    needs: server
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: azure/setup-helm@v5
        with:
          version: v4.2.0
      - uses: helm/kind-action@v1
        with:
          install_only: true
      - uses: actions/download-artifact@v8
        with:
          name: portable
          path: target/package
      - uses: actions/download-artifact@v8
        with:
          name: server-${{ matrix.runner }}
          path: target/package
      - run: cargo xtask release build image
      - run: cargo xtask release verify glibc tar clients image chart
      # Root has no cargo, so this runs the program that `cargo xtask` has built.
      - run: sudo target/xtask/starcite-xtask release verify deb
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.runner }}
          path: target/package/starcite-image-*
          if-no-files-found: error

  publish:
    needs: [test, verify]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: actions/download-artifact@v8
        with:
          path: target/package
          merge-multiple: true
      - run: cargo xtask release build checksums
      - if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          cargo xtask release publish

# Builds and publishes a release from a tag such as v0.6.0. This workflow has been linted, but has never run.
#
# The environment `release` needs the secret RELEASE_KEY and the variable MAINTAINER; see node/packaging/release.
# The secret UPGRADE_KEY, a minisign key without a password, is optional.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  compile:
    strategy:
      matrix:
        include:
          - { kind: node, platform: linux-x86_64, triple: x86_64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { kind: node, platform: linux-aarch64, triple: aarch64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { kind: client, platform: linux-x86_64, triple: x86_64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { kind: client, platform: linux-aarch64, triple: aarch64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { kind: client, platform: windows-x86_64, triple: x86_64-pc-windows-gnu, runner: ubuntu-24.04 }
          - { kind: client, platform: macos-aarch64, triple: aarch64-apple-darwin, runner: macos-15 }
          - { kind: client, platform: macos-x86_64, triple: x86_64-apple-darwin, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - run: rustup update stable && rustup target add ${{ matrix.triple }}
      - if: runner.os == 'Linux'
        run: |
          .ci/tools zig
          sudo apt-get update && sudo apt-get install --yes binutils-mingw-w64-x86-64
          echo "$PWD/target/tools/zig/bin" >>"$GITHUB_PATH"
      - run: |
          binary=$(node/packaging/compile ${{ matrix.kind }} ${{ matrix.platform }})
          cp "$binary" ${{ matrix.kind }}-${{ matrix.platform }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.kind }}-${{ matrix.platform }}
          path: ${{ matrix.kind }}-${{ matrix.platform }}

  test-client:
    strategy:
      matrix:
        runner: [macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - run: rustup update stable
      - run: cargo test --locked --package shoal-commands --test client

  publish:
    needs: [compile, test-client]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: ${{ runner.temp }}/binaries
          merge-multiple: true
      - run: |
          rustup update stable
          sudo apt-get update
          sudo apt-get install --yes rpm mmdebstrap debian-archive-keyring minisign qemu-user-static \
            binutils-aarch64-linux-gnu libc6-arm64-cross libgcc-s1-arm64-cross
      - env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
          UPGRADE_KEY: ${{ secrets.UPGRADE_KEY }}
          MAINTAINER: ${{ vars.MAINTAINER }}
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          umask 077
          printenv RELEASE_KEY >"$RUNNER_TEMP/release.key"
          options=(--key "$RUNNER_TEMP/release.key" --maintainer "$MAINTAINER" --out "$RUNNER_TEMP/release")
          options+=(--url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME")
          if [ -n "$UPGRADE_KEY" ]; then
            printenv UPGRADE_KEY >"$RUNNER_TEMP/upgrade.key"
            options+=(--upgrade-key "$RUNNER_TEMP/upgrade.key")
          fi
          for file in "$RUNNER_TEMP"/binaries/node-*; do options+=(--node "$file"); done
          for file in "$RUNNER_TEMP"/binaries/client-*; do options+=(--client "${file##*/client-}=$file"); done
          env -u RELEASE_KEY -u UPGRADE_KEY node/packaging/release "${options[@]}"
      - env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." "$RUNNER_TEMP"/release/*

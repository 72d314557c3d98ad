# Builds the archive. Signing and publishing need a wallet, and stay with its holder.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: rust:1.100.1-bookworm
    env:
      # The checkout belongs to the runner's user, and the container runs as root.
      GIT_CONFIG_COUNT: "1"
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-go@4b73464bb391d4059bd26b0524d20df3927bd417 # v6.3.0
        with:
          go-version: "1.27.5"
          cache: false
      - run: cargo xtask audit
      - run: cargo xtask dist
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: oramaos
          path: |
            target/dist/oramaos-*.tar.gz*
            target/dist/oramaos-*-inputs.tar
            target/dist/oramaos-*-tools.txt
          if-no-files-found: error
          compression-level: 0

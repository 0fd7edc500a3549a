# Publishes a release when a tag such as v1.2.3 is pushed. The steps are in deploy/release, where they can run by hand.
#
# The image goes to the repository that the variable IMAGE names, in the form REGISTRY/OWNER/highwater. The login is the
# variable REGISTRY_USER with the secret REGISTRY_PASSWORD. Without IMAGE, the image is attached to the release.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build the released versions from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install
      # The faults of disks and networks need root.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run --full

  package:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { architecture: arm64, runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: deploy/release check "$GITHUB_REF_NAME"
      - name: Install the tools
        env:
          TARGET: ${{ matrix.target }}
        run: |
          sudo apt-get update
          sudo apt-get install --yes buildah musl-tools
          rustup toolchain install
          rustup target add "$TARGET"
      - run: deploy/package
      - run: sudo deploy/release image
      - run: sudo deploy/release smoke-test
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.architecture }}
          path: target/packages
          if-no-files-found: error
          retention-days: 7

  # Compiles nothing, so no build script of a dependency runs in the job that may write.
  publish:
    needs: [gate, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: target/packages
          merge-multiple: true
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes buildah
      - name: Assemble the release, and push the image
        env:
          IMAGE: ${{ vars.IMAGE }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: sudo --preserve-env=IMAGE,REGISTRY_USER,REGISTRY_PASSWORD deploy/release assemble
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: deploy/release publish

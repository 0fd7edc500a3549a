# Publishes a release when a tag such as v1.2.3 is pushed. The steps are in deploy/release, where they can run by hand.
#
# A manual run does all but publish: it leaves the release's files as an artifact of the run.
#
# The image and the chart go to GitHub's registry, with the workflow's token. For another registry, set the variables
# IMAGE, in the form REGISTRY/OWNER/highwater, and REGISTRY_USER, and the secret REGISTRY_PASSWORD.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions: {}

concurrency: release-${{ github.ref }}

env:
  IMAGE: ${{ vars.IMAGE || format('ghcr.io/{0}/highwater', github.repository_owner) }}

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
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          # The upgrade tests build the released versions from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/languages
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
    timeout-minutes: 240
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/languages
      - name: Check the version
        env:
          TAG: ${{ github.event_name == 'push' && github.ref_name || '' }}
        run: deploy/release check ${TAG:+"$TAG"}
      - name: Install the tools
        env:
          TARGET: ${{ matrix.target }}
        run: |
          sudo apt-get update
          sudo apt-get install --yes buildah musl-tools
          rustup toolchain install
          rustup target add "$TARGET"
          rustup component add llvm-tools
      - name: Build and package
        env:
          TARGET: ${{ matrix.target }}
        run: |
          deploy/build-trained "$TARGET"
          deploy/package "target/$TARGET/dist/highwater"
      - run: sudo deploy/release image
      - run: sudo deploy/release smoke-test
      - run: sudo deploy/release docker-test
      # One architecture is enough for the chart.
      - if: matrix.architecture == 'amd64'
        run: deploy/release kind-test
      # The gate tests a build for glibc, and musl has another resolver.
      - name: Test the static binary
        env:
          HIGHWATER_BINARY: target/${{ matrix.target }}/dist/highwater
          HIGHWATER_DEPTH: quick
        run: |
          tests/e2e/run -k 'not spring and not kafkajs and not all_languages'
          sudo --preserve-env=HIGHWATER_BINARY env "PATH=$PATH" tests/deploy/containers/run
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-${{ matrix.architecture }}
          path: target/packages
          if-no-files-found: error
          retention-days: 7

  assemble:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: packages-*
          path: target/packages
          merge-multiple: true
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes buildah
      - uses: ./.github/actions/languages
      - run: deploy/release chart
      - run: deploy/release clients
      - run: sudo --preserve-env=IMAGE deploy/release assemble
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: |
            target/packages
            target/release-files
            target/release-notes.md
          if-no-files-found: error
          retention-days: 7

  # Compiles nothing, so no build script of a dependency runs in the job that may write.
  publish:
    if: github.event_name == 'push'
    needs: [gate, assemble]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes buildah
      - name: Push the image and the chart
        id: push
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          # The workflow's token must never go to another registry.
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || (startsWith(env.IMAGE, 'ghcr.io/') && github.token) || '' }}
        run: sudo --preserve-env=IMAGE,REGISTRY_USER,REGISTRY_PASSWORD deploy/release push | tee --append "$GITHUB_OUTPUT"
      # Most of GitHub's plans have attestations only for public repositories.
      - name: Attest the files
        if: ${{ !github.event.repository.private }}
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: target/release-files/*
      - name: Attest the image
        if: ${{ !github.event.repository.private }}
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: deploy/release publish

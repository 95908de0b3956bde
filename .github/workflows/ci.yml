name: CI

on:
  push:
    branches: ["**"]
  # The release workflow calls this one for a tag. The event is then its push.
  workflow_call:
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

# The scripts install Debian packages and create namespaces, so all jobs run in a privileged Debian
# container. The init process reaps the orphans that the process tests leave.
jobs:
  gate:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 20
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      # The checkout belongs to the runner's user, and the scripts clone it as root.
      - run: git config --global --add safe.directory '*'
      - run: .ci/run

  full:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    # Together, the stages of .ci/full take over three hours.
    strategy:
      fail-fast: false
      matrix:
        stage: [fresh-clone, node-versions, install, simulation, peers, traffic, versions, differential, demo, systemd, docker, site]
    timeout-minutes: 90
    container:
      image: node:26-bookworm
      options: --privileged --init
      # The tests' Docker engine keeps its data in /tmp, which must not be on an overlay filesystem.
      volumes:
        - /tmp
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build the previous release.
          fetch-depth: 0
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/full ${{ matrix.stage }}

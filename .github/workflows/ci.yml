# Runs .ci/run as root on Debian 12, where it can install all programs that the tests use. It publishes nothing.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:
    inputs:
      targets:
        description: Targets of make that run in place of CI's tests
        type: string
      minutes:
        description: Time limit
        type: number

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes || 90 }}
    container:
      # It has git, make and a compiler.
      image: python:3.14-bookworm
      # Tests wait until killed processes are gone, which needs an init process. Browsers need shared memory.
      options: --init --shm-size 2g
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      - name: Make room for the models, and for the CUDA libraries that PyPI's torch brings
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades install earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Run all checks and tests
        # The runner's user owns the checkout and the default home. git, Firefox and Wine refuse another user's folders.
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          chown -R root:root .
          # shellcheck disable=SC2086
          HOME=/root .ci/run $TARGETS

# The gate for each change, and the nightly jobs. docs/internals/testing.md explains both.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  # A start by hand runs the nightly jobs.
  workflow_dispatch:

permissions:
  contents: read

# A newer commit of a pull request makes its running gate pointless. Two nightly runs would overwrite each other's records.
concurrency:
  group: ${{ github.event_name == 'workflow_dispatch' && 'schedule' || github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 'gate' || 'nightly' }}
    # The repository's variable CADOLE_RUNNER names another runner, such as one with a larger disk.
    runs-on: ${{ vars.CADOLE_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 350
    container:
      image: rust:1.100-bookworm
      # The tests need namespaces, FUSE, io_uring, and loop devices that appear after the start.
      options: --privileged --volume /dev:/dev
    env:
      IS_NIGHTLY: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
      XDG_CACHE_HOME: /var/cache
      XDG_STATE_HOME: /var/state
      # With this variable, a missing release fails the gate.
      CADOLE_RELEASED: /var/cache/cadole/released
    steps:
      - uses: actions/checkout@v4
        with:
          # The released versions are built from their commits, and commit messages declare the fixes of seeds.
          fetch-depth: 0
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory '*'
          rustup component add clippy rustfmt
          mkdir -p "$CADOLE_RELEASED"
      - uses: actions/setup-node@v4
        with:
          node-version-file: tests/portal/package.json
      # It provides a prebuilt RocksDB, MinIO and actionlint.
      - uses: mamba-org/setup-micromamba@v2

      - name: Restore the released versions
        id: released
        uses: actions/cache/restore@v4
        with:
          path: ${{ env.CADOLE_RELEASED }}
          key: released-${{ hashFiles('tests/prerequisites/src/releases.rs', 'xtask/folder/*.py') }}
      - name: Build the released versions
        if: steps.released.outputs.cache-hit != 'true'
        run: cargo xtask rebuild-release
      - name: Save the released versions
        if: steps.released.outputs.cache-hit != 'true'
        uses: actions/cache/save@v4
        with:
          path: ${{ env.CADOLE_RELEASED }}
          key: ${{ steps.released.outputs.cache-primary-key }}

      - name: Run the gate
        if: env.IS_NIGHTLY == 'false'
        run: .ci/run

      - name: Restore the records and the failed seeds
        id: records
        if: env.IS_NIGHTLY == 'true'
        uses: actions/cache/restore@v4
        with:
          path: |
            /var/cache/cadole/nightly
            /var/state/cadole/failed-seeds
          key: nightly-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: nightly-
      # Jobs that do not fit into the budget run first in the next night.
      - name: Run the nightly jobs
        if: env.IS_NIGHTLY == 'true'
        run: cargo xtask nightly --budget 200
      - name: Save the records and the failed seeds
        if: always() && steps.records.outcome == 'success'
        uses: actions/cache/save@v4
        with:
          path: |
            /var/cache/cadole/nightly
            /var/state/cadole/failed-seeds
          key: ${{ steps.records.outputs.cache-primary-key }}
      # A forge may evict its caches, so the failed seeds are also published with the run.
      - name: Publish the failed seeds with their logs
        if: failure() && env.IS_NIGHTLY == 'true'
        uses: actions/upload-artifact@v4
        with:
          name: failed-seeds
          path: /var/state/cadole/failed-seeds
          if-no-files-found: ignore

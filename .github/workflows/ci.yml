# Checked with actionlint; it has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests create network namespaces and mount file systems.
      options: --privileged --init
    steps:
      - name: Install git
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # test --deep builds the releases from the history
          persist-credentials: false
      - name: Trust the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Run all checks
        run: .ci/run
      - name: Build the Debian package
        run: ./capstan package
      - uses: actions/upload-artifact@v4
        with:
          name: debian-package
          path: build/package/*.deb
          if-no-files-found: error

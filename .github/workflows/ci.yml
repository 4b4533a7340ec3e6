# Checked with actionlint; it has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_call:  # from release.yml, which publishes the artifacts

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        system: ["debian:12", "debian:13"]
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: ${{ matrix.system }}
      # The tests create network namespaces and mount file systems.
      options: --privileged --init
    steps:
      - name: Install git, and update the libraries that the tar archive copies
        run: |
          apt-get update && apt-get upgrade --yes
          apt-get install --yes --no-install-recommends bzip2 ca-certificates curl git
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install GCC, CMake and Node.js
        run: deploy/install-toolchain.sh /opt/toolchain && echo /opt/toolchain/bin >>"$GITHUB_PATH"
      - name: Trust the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Run all checks
        run: .ci/run
      - name: Run the unit tests under ASan and UBSan
        run: CAPSTAN_STRICT=yes ./capstan sanitize address
      - name: Build the package and the tar archive
        run: ./capstan package
      - name: Download the sources of the archive's libraries
        if: github.ref_type == 'tag' && matrix.system == 'debian:12'
        run: deploy/archive/sources.sh build/package/capstan-*.tar.gz
      - name: Name the package
        id: package
        run: . /etc/os-release && echo "name=capstan-$ID-$VERSION_ID-$(dpkg --print-architecture)" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ steps.package.outputs.name }}
          path: build/package/capstan*
          if-no-files-found: error

  # The packages that these tests download change without a commit here, so this job also runs weekly.
  toolchains:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: debian:13
      options: --privileged --init
    steps:
      - name: Install git
        run: apt-get update && apt-get install --yes --no-install-recommends bzip2 ca-certificates curl git
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install GCC, CMake and Node.js
        run: deploy/install-toolchain.sh /opt/toolchain && echo /opt/toolchain/bin >>"$GITHUB_PATH"
      - name: Build with Clang, in a Debian 13 root, and as an image
        run: |
          git config --global --add safe.directory '*'
          CAPSTAN_STRICT=yes ./capstan test --deep toolchains/ container/image

# shellcheck shell=bash
# Finds or installs the programs and libraries that the project needs. Needs settings.sh.

# The Debian packages, by purpose. `up` needs only the first list, in which redis-tools is for talking to the nodes.
# Debian's GCC, CMake and Node.js are too old, so they are in no list.
server_packages=(binutils libc6-dev ninja-build pkg-config ccache libevent-dev liblmdb-dev libxxhash-dev libspdlog-dev
  libfmt-dev libabsl-dev libjemalloc-dev libssl-dev nlohmann-json3-dev liblua5.1-0-dev lua-cjson-dev lua-bitop-dev
  liblzf-dev liblz4-dev libre2-dev libboost-dev libsimdjson-dev redis-tools mold)
build_packages=("${server_packages[@]}" libcli11-dev libcurl4-openssl-dev libpugixml-dev libzstd-dev zlib1g-dev
  python3)
packaging_packages=(dpkg-dev file patchelf)
test_libraries=(libboost-test-dev libhiredis-dev libfuse3-dev)
test_packages=(git ca-certificates redis-server python3-redis iproute2 openssl python3-pytest python3-pytest-xdist
  python3-pytest-timeout python3-celery python3-rq ruby-sidekiq btrfs-progs e2fsprogs xfsprogs curl prometheus
  openapi-specification python3-jsonschema python3-yaml spin python3-django-redis haproxy python3-seccomp)
# shellcheck disable=SC2034  # the scripts that source this file use these
{
  lint_packages=(git clang-22 clang-format clang-tidy-22 flake8 mypy shellcheck)
  debug_packages=(clang-22)
  sanitizer_packages=(clang-22 libclang-rt-22-dev)
  machine_packages=(iproute2 e2fsprogs mount libfuse3-dev)  # for `bench large` and `chaos soak --large`
}

as_root() {
  if ((EUID == 0)); then "$@"; else sudo "$@"; fi
}

are_installed() {  # packages…
  local states
  states=$(dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>/dev/null) && [[ $(sort -u <<<"$states") == installed ]]
}

missing() {  # packages…
  local package
  if are_installed "$@"; then return; fi  # one query for all is much faster
  for package in "$@"; do
    are_installed "$package" || printf '%s\n' "$package"
  done
}

has_program() { command -v "$1" >/dev/null; }
has_module() { "${python:?}" -c "import ${1//-/_}" 2>/dev/null; }
has_library() { pkg-config --exists "$1" 2>/dev/null; }
has_header() { printf '#if !__has_include(<%s>)\n#error\n#endif\n' "$1" | "${CXX:-c++}" -E -x c++ - &>/dev/null; }

# Stops unless the command prints a version number that is at least the minimum.
require_release() {  # name, minimum, command…
  local found
  found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+([.][0-9]+)*' | head -n 1) || true
  printf '%s\n' "$2" "$found" | sort --version-sort --check=quiet ||
    die "needs $1 $2 or later, and found ${found:-none}; see Requirements in docs/reference/deployment.md"
}

# Succeeds if a package is optional, or if its contents are present, however they were installed.
can_do_without() {  # package
  case $1 in
    ccache | mold | iproute2 | libclang-rt-* | chromium* | python3-selenium | btrfs-progs | xfsprogs) ;;
    e2fsprogs | debootstrap | mmdebstrap | buildah | qemu-* | ca-certificates | lintian | jq | systemd) ;;
    dpkg-dev | patchelf) ! has_program apt-get ;;
    binutils) has_program strip ;;
    libc6-dev) has_header stdio.h ;;
    openapi-specification) [[ -d /usr/share/$1 ]] ;;
    ninja-build) has_program ninja ;;
    redis-tools) has_program redis-cli ;;
    python3-pytest-xdist) has_module xdist ;;
    python3-*) has_module "${1#python3-}" ;;
    libcli11-dev) has_header CLI/CLI.hpp ;;
    libboost-dev) has_header boost/beast/http/basic_parser.hpp ;;
    libboost-test-dev) has_header boost/test/unit_test.hpp ;;
    nlohmann-json3-dev) has_header nlohmann/json.hpp ;;
    liblua5.1-0-dev) has_library lua5.1-c++ ;;
    lua-*-dev) has_library "lua5.1-${1:4:-4}" ;;
    ruby-sidekiq) has_program sidekiq ;;
    libcurl4-openssl-dev) has_library libcurl ;;
    zlib1g-dev) has_library zlib ;;
    libabsl-dev) has_library absl_base ;;
    lib*-dev) has_library "${1%-dev}" || has_library "${1:3:-4}" ;;
    *) has_program "$1" ;;
  esac
}

# Installs those of the named packages that are not there; while another apt-get installs (a fresh machine updates
# itself), it waits. Services they bring are neither started nor enabled.
install_packages() {
  local wanted package required=() policy=/usr/sbin/policy-rc.d status=0
  mapfile -t wanted < <(missing "$@")
  ((${#wanted[@]})) || return 0
  if ((EUID != 0)) || ! has_program apt-get; then
    for package in "${wanted[@]}"; do can_do_without "$package" || required+=("$package"); done
    if ! has_program apt-get; then
      ((${#required[@]})) || return 0
      die "there is no apt-get; install the equivalents of these Debian packages: ${required[*]}"
    elif ((${#required[@]})); then
      { has_program sudo && sudo true; } || die "run once as root: apt-get install ${wanted[*]}"
    elif ! sudo -n true 2>/dev/null; then  # optional packages are not worth asking for a password in every run
      say "going on without these packages, which \`sudo apt-get install\` adds: ${wanted[*]}"
      return 0
    fi
  fi
  say "installing Debian packages: ${wanted[*]}"
  if [[ ! -e $policy ]]; then
    printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null
    as_root chmod +x "$policy"
    # shellcheck disable=SC2064  # the path is to be expanded now
    trap "as_root rm -f $policy" EXIT
  fi
  as_root env DEBIAN_FRONTEND=noninteractive sh -c '
    apt-get update -qq &&
      apt-get install -qq -y --no-install-recommends -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=600 "$@" >/dev/null' \
    sh "${wanted[@]}" </dev/null >&2 || status=$?
  for package in redis-server prometheus; do
    [[ " ${wanted[*]} " == *" $package "* ]] || continue
    as_root update-rc.d "$package" disable >/dev/null 2>&1 || say "could not disable the $package service"
  done
  if [[ -n $(trap -p EXIT) ]]; then
    as_root rm -f "$policy"
    trap - EXIT
  fi
  ((status == 0)) || die "apt-get failed"
}

install_test_packages() {
  local systemd=()
  require_release Node.js 26 node --version
  # For systemd-analyze. The package does not replace the init system, but apt would remove elogind for it.
  if [[ -n $(missing elogind) ]]; then systemd=(systemd); fi
  install_packages "${build_packages[@]}" "${packaging_packages[@]}" "${test_libraries[@]}" "${test_packages[@]}" \
    "${systemd[@]}"
}

# All of these are optional, so those that this system does not offer are left out.
install_deep_packages() {
  local offered
  has_program apt-cache || return 0
  if ! apt-cache show debootstrap buildah 2>/dev/null | grep '^Filename:' >/dev/null; then  # the lists are empty
    as_root apt-get update -qq || say "apt has no package lists, so the optional packages are not installed"
  fi
  mapfile -t offered < <(apt-cache pkgnames | grep -xF -e clang-22 -e chromium -e chromium-driver -e python3-selenium \
    -e debootstrap -e mmdebstrap -e buildah -e qemu-system-x86 -e lintian -e jq)
  install_packages "${offered[@]}"
}

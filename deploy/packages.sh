# shellcheck shell=bash
# Finds or installs the programs and libraries that the project needs. Sourced by ./capstan.

# Every Debian package the project needs. To build and to talk to a server:
build_packages=(g++ cmake ninja-build pkg-config ccache python3 libevent-dev liblmdb-dev libxxhash-dev libspdlog-dev
  libfmt-dev libboost-test-dev libhiredis-dev libabsl-dev libjemalloc-dev libssl-dev redis-tools)
# To test and to compare (nodejs and npm besides, unless `node` and `npm` are there already):
test_packages=(redis-server python3-redis clang libclang-rt-dev clang-format clang-tidy iproute2 openssl)

as_root() {
  if ((EUID == 0)); then "$@"; else sudo "$@"; fi
}

missing() {
  local package
  for package in "$@"; do
    [[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || printf '%s\n' "$package"
  done
}

# Installs those of the named packages that are not there; while another apt-get installs (a fresh machine updates
# itself), it waits. Services they bring are neither started nor enabled.
install_packages() {
  local wanted policy=/usr/sbin/policy-rc.d status=0
  mapfile -t wanted < <(missing "$@")
  ((${#wanted[@]})) || return 0
  command -v apt-get >/dev/null || die "needs these Debian packages, and finds no apt-get: ${wanted[*]}"
  ((EUID == 0)) || command -v sudo >/dev/null || die "run once as root: apt-get install ${wanted[*]}"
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
  if [[ " ${wanted[*]} " == *" redis-server "* ]]; then
    as_root update-rc.d redis-server disable >/dev/null 2>&1 || say "could not disable the redis-server service"
  fi
  if [[ -n $(trap -p EXIT) ]]; then
    as_root rm -f "$policy"
    trap - EXIT
  fi
  ((status == 0)) || die "apt-get failed"
}

install_build_packages() { install_packages "${build_packages[@]}"; }

install_test_packages() {
  local node=()
  if ! command -v node >/dev/null || ! command -v npm >/dev/null; then node=(nodejs npm); fi
  install_packages "${build_packages[@]}" "${test_packages[@]}" "${node[@]}"
}

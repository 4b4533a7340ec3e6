#!/usr/bin/env bash
# Gives the test runner the shell functions with which ./capstan installs packages and builds.
# usage: shell.sh FUNCTION ARGUMENT…
set -euo pipefail
source deploy/local/settings.sh
source deploy/local/packages.sh
source deploy/local/building.sh

install_for() {  # purposes…
  local purpose
  for purpose in "$@"; do
    case $purpose in
      unit-tests) install_packages "${build_packages[@]}" "${test_libraries[@]}" ;;
      black-box) install_test_packages ;;
      debug) install_packages "${debug_packages[@]}" ;;
      deep) install_deep_packages ;;
      linters) install_packages "${lint_packages[@]}" ;;
      sanitizers) install_packages "${sanitizer_packages[@]}" ;;
      *) die "there are no packages for \"$purpose\"" ;;
    esac
  done
}

with_progress() {  # label, command…
  "${@:2}" | progress "$1"
}

"$@"

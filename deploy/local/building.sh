# shellcheck shell=bash
# Configures and compiles a build folder. Needs settings.sh and packages.sh.

# Succeeds if the folder was configured for this source tree, with all of these values.
is_configured() {  # build folder, -DNAME=VALUE…
  local cache definition
  [[ -e $1/build.ninja && -e $1/CMakeCache.txt ]] || return 1
  cache=$(sed -nE 's/^(\w+):\w+=/-D\1=/p' "$1/CMakeCache.txt")
  for definition in "-DCMAKE_HOME_DIRECTORY=$PWD" "${@:2}"; do
    [[ $'\n'$cache$'\n' == *$'\n'"$definition"$'\n'* ]] || return 1
  done
}

configure() {  # build folder, -DNAME=VALUE…
  local definitions=("-DCAPSTAN_WERROR=${strict:?}" "${@:2}") log=$1.configure.log
  mkdir -p build
  # Ninja runs CMake again only if one of its inputs has changed. It does not notice a new package, which may provide
  # an optional library.
  if is_configured "$1" "${definitions[@]}" && [[ ! /var/lib/dpkg/status -nt $1/build.ninja ]]; then
    if cmake --build "$1" --target build.ninja &>"$log"; then return; fi
  fi
  require_release CMake 4.4 cmake --version
  require_release GCC 16 "${CXX:-g++}" -dumpversion
  cmake -S . -B "$1" -G Ninja "${definitions[@]}" &>"$log" || {
    cat "$log" >&2
    # The next run starts with the server alone again, and looks for the compiler anew.
    rm -f "$1/build.ninja" "$1/CMakeCache.txt"
    die "cmake failed for $1"
  }
}

# A new folder has only the server. The tools and the tests need more libraries, and stay once they were added.
configure_release() {  # server, tools or tests
  local parts=()
  [[ -e ${release:?}/build.ninja ]] || parts=(-DCAPSTAN_TOOLS=OFF -DCAPSTAN_TESTS=OFF)
  [[ $1 == server ]] || parts+=(-DCAPSTAN_TOOLS=ON)
  [[ $1 != tests ]] || parts+=(-DCAPSTAN_TESTS=ON)
  configure "$release" -DCMAKE_BUILD_TYPE=Release "${parts[@]}"
}

# Replaces the lines that Ninja and CTest print for each step with one line that grows, and passes on all others.
progress() {  # label
  local line shown=0 tenths open='' step='^ *\[?([0-9]+)/([0-9]+)(\] | Test .*( Passed |\(Disabled\)))'
  while IFS= read -r line; do
    if [[ $line =~ $step ]]; then
      tenths=$((BASH_REMATCH[1] * 10 / BASH_REMATCH[2]))
      ((BASH_REMATCH[2] > 2)) || continue  # Ninja looks for new source files in two steps
      [[ $open ]] || printf '%s:' "$1"
      open=yes
      ((tenths <= shown)) || printf ' %d0%%' $((shown = tenths))
    elif [[ ! $line =~ ^\ +Start\ +[0-9]+: && $line != 'ninja: no work to do.' ]]; then
      printf '%s\n' "${open:+$'\n'}$line"
      open=''
    fi
  done
  [[ ! $open ]] || echo
}

compile() {  # build folder, targets…
  cmake --build "$1" -j "${jobs:?}" --target "${@:2}" | progress "building in $1"
}

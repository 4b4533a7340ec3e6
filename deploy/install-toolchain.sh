#!/usr/bin/env bash
# Installs GCC 16, CMake 4.4 and Node.js 26 from conda-forge, for a system that has only older releases. Needs
# micromamba. The container image and the GitHub workflow use it. Afterwards, put FOLDER/bin first on the PATH.
set -euo pipefail

if (($# != 1)) || [[ $1 == -* ]]; then
  echo "usage: $0 FOLDER" >&2
  exit 2
fi
if ! command -v micromamba >/dev/null; then
  echo "$0: micromamba is not on the PATH" >&2
  exit 1
fi
folder=$(realpath -m "$1")
if [[ $folder == *[[:space:]]* ]]; then
  echo "$0: this compiler cannot link from a folder with a space in its path: $folder" >&2
  exit 2
fi
machine=$(uname -m)

create() {  # environment, packages…
  micromamba create --quiet --yes --prefix "$folder/$1" --override-channels --channel conda-forge "${@:2}"
}

# conda-forge's compiler has a system root of its own. The wrapper makes it use Debian's headers and libraries.
wrap_compiler() {  # name, program
  printf '#!/bin/bash\nexec %q --sysroot=/ "$@"\n' "$folder/gcc/bin/$machine-conda-linux-gnu-$2" >"$folder/bin/$1"
  chmod +x "$folder/bin/$1"
}

# The compiler searches its environment for libraries, so that must not hold those of CMake and Node.js.
create gcc "gxx_impl_linux-${machine/x86_/}=16"
create tools cmake=4.4 nodejs=26

mkdir -p "$folder/bin"
wrap_compiler cc gcc
wrap_compiler gcc gcc
wrap_compiler c++ g++
wrap_compiler g++ g++
for program in gcc-ar gcc-nm gcc-ranlib; do
  ln -sf "../gcc/bin/$machine-conda-linux-gnu-$program" "$folder/bin/$program"
done
for program in cmake cpack ctest node npm; do
  ln -sf "../tools/bin/$program" "$folder/bin/$program"
done

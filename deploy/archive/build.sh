#!/usr/bin/env bash
# Makes the tar archive from the Debian package, on the system that built the package.
#
# The archive has the package's files, and a bundle of every library that the programs load, with glibc and its loader.
# Static programs would need another link-time optimisation, and static libraries that Debian lacks for libcurl. They
# would also keep users from replacing the libraries that are under the LGPL.
set -euo pipefail
shopt -s inherit_errexit nullglob
umask 022
export LC_ALL=C

die() {
  echo "$0: $*" >&2
  exit 1
}

if (($# != 2)) || [[ $1 == -* ]]; then die "takes the package, and a folder for the archive"; fi
here=$(dirname "$0") package=$1
name=capstan-$(dpkg-deb --field "$package" Version)-linux-$(uname -m)
archive=$2/$name.tar.gz
stage=$(mktemp -d)
trap 'rm -rf "$stage" "$archive.new"' EXIT
top=$stage/$name
root=$top/package
# The package's programs search lib/capstan. They must not find another glibc there after a switch to the package.
bundle=$root/usr/lib/capstan/bundle
licences=$root/usr/share/doc/capstan/licences
header_libraries=(/usr/include/{boost/beast.hpp,CLI/CLI.hpp,nlohmann/json.hpp})

list_libraries() {
  local loaded
  loaded=$(env -u LD_PRELOAD ldd "${programs[@]}")
  [[ $loaded != *'not found'* ]] || die "libraries are missing: $(grep 'not found' <<<"$loaded")"
  sed -nE 's|^\t(.* => )?(/.*) \(0x.*|\2|p' <<<"$loaded" | sort -u
}

# Prints a row of sources.txt for each library or header: its name, origin, source package and version.
# dpkg knows some files of /usr/lib as /lib, so the files are compared without /usr.
list_sources() {  # files…
  local -A owners sources
  local paths path owner source i files=("$@")
  mapfile -t paths < <(realpath "$@")
  while IFS=' ' read -r owner path; do
    owners[${path#/usr}]=${owner%%:*}
  done < <(dpkg-query --search "${paths[@]}" "${paths[@]#/usr}" 2>/dev/null)
  while read -r owner source; do
    sources[$owner]=$source
  done < <(dpkg-query --show -f '${Package} ${source:Package} ${source:Version}\n')
  for i in "${!files[@]}"; do
    if owner=${owners[${paths[i]#/usr}]-} && [[ $owner ]]; then
      copy_licence "$owner" "${sources[$owner]% *}"
      echo "${files[i]##*/} debian ${sources[$owner]}"
    elif [[ ${files[i]##*/} == @(libstdc++|libgcc_s|libatomic).so.* ]]; then
      copy_licence libstdc++6 gcc  # Debian's older GCC has the same terms
      echo "${files[i]##*/} gnu gcc $("${CXX:-c++}" -dumpfullversion)"
    else
      die "the licence of ${files[i]} is unknown, because no Debian package has installed it"
    fi
  done
}

copy_licence() {  # Debian package, folder's name
  [[ -d $licences/$2 ]] || install -D -m 644 -t "$licences/$2" "/usr/share/doc/$1/copyright" "/usr/share/doc/$1"/NOTICE*
}

fill_bundle() {
  local listed libraries gconv
  listed=$(list_libraries)
  mapfile -t libraries <<<"$listed"
  install -D -t "$bundle" "${libraries[@]}"
  ln -s "$(basename "$(patchelf --print-interpreter "${programs[0]}")")" "$bundle/ld.so"
  "${CC:-cc}" -std=c23 -O2 -Wall -Wextra -shared -fPIC -s -o "$bundle/libcapstan-environment.so" "$here/environment.c"
  # glibc loads a module to read a configuration file in UTF-16.
  gconv=$(dirname "$(grep '/libc\.so' <<<"$listed")")/gconv
  install -D -m 644 -t "$bundle/gconv" "$gconv/UTF-16.so"
  grep '^module.*\sUTF-16\s' "$gconv/gconv-modules" >"$bundle/gconv/gconv-modules"

  mkdir "$licences"
  list_sources "${libraries[@]}" "$gconv/UTF-16.so" "${header_libraries[@]}" | sort >"$licences/sources.txt"
  cp -RL /usr/share/common-licenses "$licences"  # Debian's copyright files refer to these texts
}

# The kernel needs the loader's absolute path. A placeholder makes room for it, which install.sh fills.
link_to_bundle() {  # program
  local placeholder offset
  placeholder=/run-install.sh-first/$(printf '%01000d' 0)
  patchelf --set-interpreter "$placeholder" "$1"
  # Unlike a RUNPATH, an RPATH also applies to the libraries' own dependencies.
  # shellcheck disable=SC2016  # the loader expands it
  patchelf --force-rpath --set-rpath '$ORIGIN/../lib/capstan/bundle' "$1"
  patchelf --add-needed libcapstan-environment.so "$1"
  offset=$(readelf --program-headers --wide "$1" | awk '$1 == "INTERP" { print $2 }')
  echo "${1##*/} $((offset)) ${#placeholder}"
}

mkdir "$top"
dpkg-deb --raw-extract "$package" "$root"
rm -r "$root/usr/share/lintian"
find "$root/DEBIAN" -type f ! -name conffiles ! -name control ! -name postinst -delete  # install.sh uses these three
programs=("$root"/usr/bin/*)
fill_bundle
rm "$root"/usr/lib/capstan/*.so.*  # the bundle has them
for program in "${programs[@]}"; do link_to_bundle "$program"; done >"$top/loader-fields"
install "$here/install.sh" "$top"
install -m 644 "$here/README" "$top"

tar --create --directory "$stage" --owner=0 --group=0 --numeric-owner --sort=name "$name" | gzip -n >"$archive.new"
mv "$archive.new" "$archive"
echo "$archive"

#!/bin/sh
# Installs, upgrades or removes Capstan. It needs only the commands of BusyBox, and useradd for the service.
set -eu
umask 022

usage() {
  cat <<END
usage: $0 [--remove] [--prefix FOLDER]

Installs the programs, the configuration and the systemd units at the paths of the Debian package. That needs root.
An upgrade keeps the configuration, and restarts nothing.

  --prefix FOLDER  install only the programs and the manual, into FOLDER/bin, FOLDER/lib and FOLDER/share
  --remove         stop the services and remove the programs; the configuration, logs and data stay
END
}

die() {
  echo "capstan: $*" >&2
  exit 1
}

has_program() { command -v "$1" >/dev/null; }
has_systemd() { [ -d /run/systemd/system ]; }

action=install_all service=yes prefix=/usr
while [ $# -gt 0 ]; do
  case $1 in
    --remove) action=remove_all ;;
    --prefix)
      [ -n "${2-}" ] || die "--prefix needs a folder"
      service='' prefix=$2
      shift
      ;;
    -h | --help) usage && exit ;;
    *) usage >&2 && exit 2 ;;
  esac
  shift
done
case $prefix in /*) ;; *) prefix=$PWD/$prefix ;; esac
here=$(CDPATH='' cd "$(dirname "$0")" && pwd -P)
package=$here/package
state=$prefix/lib/capstan
PATH=$PATH:/usr/sbin:/sbin

check_system() {
  if [ "$service" ] && [ "$(id -u)" != 0 ]; then die "run this as root, or name a folder with --prefix"; fi
  if dpkg-query --search "$prefix/bin/capstan-server" >/dev/null 2>&1; then
    die "the Debian package is installed; keep using it, or first run: apt-get remove capstan"
  fi
}

# Lists the archive's files below the prefix.
list_files() (
  cd "$package/usr"
  if [ "$service" ]; then find . ! -type d; else find . ! -type d ! -path './lib/systemd/*'; fi
)

# A running program keeps a file that was removed, but would crash if the file were overwritten.
remove_listed_files() (
  cd "$prefix"
  xargs rm -f <"$state/files"
  find lib/capstan share/capstan share/doc/capstan -depth -type d -exec rmdir {} + 2>/dev/null || true
)

copy_files() (
  cd "$package/usr"
  sed 's|/[^/]*$||' "$state/files" | sort -u | while read -r folder; do
    mkdir -p "$prefix/$folder"
    find "$folder" -maxdepth 1 ! -type d -exec sh -c 'cp -P "$@" "$0"' "$prefix/$folder" {} +
  done
  cd "$prefix"
  xargs chmod a+rX <"$state/files"  # the archive may have been unpacked with a strict umask
)

set_loader() {
  while read -r program offset bytes; do
    printf '%s\0' "$state/bundle/ld.so" | head -c "$bytes" |
      dd of="$prefix/bin/$program" bs=1 seek="$offset" conv=notrunc status=none
  done <"$here/loader-fields"
}

# As for dpkg, the package's script gets the previous version, which is empty at the first installation.
set_up_service() {
  while read -r file; do
    mkdir -p "${file%/*}"
    [ -e "$file" ] || cp "$package$file" "$file"
  done <"$package/DEBIAN/conffiles"
  sh "$package/DEBIAN/postinst" configure "$(cat "$state/version" 2>/dev/null || true)"
  sed -n 's/^Version: //p' "$package/DEBIAN/control" >"$state/version"
}

install_all() {
  if [ "$service" ] && ! { has_program useradd && has_program getent; }; then
    die "creating the user capstan needs useradd and getent; install them, or name a folder with --prefix"
  fi
  case $prefix in *[:\$]*) die "the loader cannot search a folder with : or \$ in its path" ;; esac
  "$package/usr/lib/capstan/bundle/ld.so" "$package/usr/bin/capstan-server" --version >/dev/null ||
    die "the programs do not run here; the archive must be for $(uname -m), and unpacked where programs may run"
  mkdir -p "$prefix"
  case $(cd "$prefix" && pwd -P)/ in "$package"/*) die "the prefix must be outside $package" ;; esac
  mkdir -p "$state"
  list_files >>"$state/files"
  remove_listed_files
  list_files >"$state/files"
  copy_files
  set_loader
  version=$("$prefix/bin/capstan-server" --version)
  echo "capstan: installed in $prefix/bin: $version"
  [ -z "$service" ] || set_up_service
}

remove_all() {
  [ -e "$state/files" ] || die "no archive is installed in $prefix"
  if [ "$service" ] && has_systemd; then
    sed -n 's|^./lib/systemd/system/||p' "$state/files" | xargs -r systemctl disable --now
  fi
  remove_listed_files
  rm -f "$state/files" "$state/version"
  rmdir "$state" || true
  if [ "$service" ] && has_systemd; then systemctl daemon-reload; fi
  echo "capstan: removed from $prefix; the configuration, logs and data are kept"
}

check_system
$action

#!/usr/bin/env bash
# Downloads the sources of the libraries in a tar archive, and writes them to NAME-library-sources.tar beside it.
# apt must offer the versions in the archive, so run this on the system that built it, before its next update.
set -euo pipefail

if (($# != 1)) || [[ $1 != *.tar.gz ]]; then
  echo "usage: $0 ARCHIVE.tar.gz" >&2
  exit 2
fi
name=$(realpath "${1%.tar.gz}")-library-sources
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$stage"/{lists/partial,parts,"${name##*/}"}
tar -xOf "$1" --wildcards '*/licences/sources.txt' >"$stage/${name##*/}/sources.txt"
cd "$stage/${name##*/}"

# These lists of source packages are private, so the system's settings of apt stay as they are.
# shellcheck disable=SC2016  # apt expands the fields
apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Origin: Debian' | sort -u >"$stage/sources.list"
apt=(apt-get -qq -o "Dir::Etc::SourceList=$stage/sources.list" -o "Dir::Etc::SourceParts=$stage/parts"
  -o "Dir::State::Lists=$stage/lists" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=)
"${apt[@]}" update
awk '$2 == "debian" { print $3 "=" $4 }' sources.txt | sort -u | xargs "${apt[@]}" source --only-source --download-only
awk '$2 == "gnu" { print "https://ftp.gnu.org/gnu/" $3 "/" $3 "-" $4 "/" $3 "-" $4 ".tar.xz" }' sources.txt | sort -u |
  xargs -r curl --fail --silent --show-error --location --remote-name-all

tar -cf "$name.tar" -C "$stage" "${name##*/}"
echo "$name.tar"

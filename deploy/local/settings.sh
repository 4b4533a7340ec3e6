# shellcheck shell=bash disable=SC2034  # the scripts that source this file use its variables
# The settings from the environment, and the messages of the scripts. The working directory is the project's root.

say() { printf '%s\n' "capstan: $*" >&2; }
die() {
  say "$*"
  exit 1
}

check_count() {  # option, value, maximum
  [[ $2 =~ ^[1-9][0-9]{0,5}$ && $2 -le $3 ]] || die "$1 takes a number from 1 to $3, not \"$2\""
}

python=/usr/bin/python3  # the one that python3-redis is installed for
[[ -x $python ]] || python=python3
release=build/release

# One job per core, but no more than fit into memory: the largest batches need 2 GiB.
jobs=${JOBS:-$(awk -v cores="$(nproc)" '/^MemTotal:/ { fit = int($2 / 2^21 + 0.5) }
  END { print (fit < 1 ? 1 : fit < cores ? fit : cores) }' /proc/meminfo)}
check_count JOBS "$jobs" 1024

# Only the project's own CI is strict. A newer compiler's warning or linter's finding must not fail a user's run.
strict=OFF
case ${CAPSTAN_STRICT-} in
  yes) strict=ON ;;
  '' | no) ;;
  *) die "CAPSTAN_STRICT must be yes or no" ;;
esac

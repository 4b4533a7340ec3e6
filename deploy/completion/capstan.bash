# shellcheck shell=bash
# Completes the Capstan programs in bash, and in zsh after bashcompinit. The names come from the program's own --help,
# so they always match its version. Other words complete as file names.

_capstan_subcommands() {
  "$1" --help 2>/dev/null | sed -nE '/^(Subcommands|SUBCOMMANDS|Commands):/,/^$/ s/^  ([a-z][a-z-]*) .*/\1/p'
}

# Arguments: the program, and perhaps a subcommand. Skips the descriptions of CLI11, which may name other options.
_capstan_options() {
  "$@" --help 2>/dev/null | sed -nE '/^ +(-|capstan-)/ { s/^( +-[^ ]+ [A-Z]*) {2,}[A-Z].*/\1/; p; }' |
    grep -oE -- '--[a-z][a-z0-9-]*' | grep -vx -- --directive
}

# The long and short options that take a value.
_capstan_valued_options() {
  "$1" --help 2>/dev/null | sed -nE 's/^ +(-[^ ]+(, +-[^ ]+)*) [A-Z]{2}.*/\1/p' | tr -s ', ' '\n'
}

_capstan_directives() {
  "$1" --print-compatibility 2>/dev/null | sed -n '/^## Directives/ { n; n; p; }' | tr '`' '\n' |
    sed -nE 's/^[a-z0-9-]+$/--&/p'
}

_capstan() {
  local program=${COMP_WORDS[0]/#\~/$HOME} current=${COMP_WORDS[COMP_CWORD]} subcommands subcommand='' names='' name i
  local valued is_value=''
  subcommands=$(_capstan_subcommands "$program")
  valued=$(_capstan_valued_options "$program")
  for ((i = 1; i < COMP_CWORD; i++)); do
    if [[ ${COMP_WORDS[i]} == [=:] ]]; then # bash splits words at these
      is_value=1
    elif [[ -n $is_value ]]; then
      is_value=''
    elif grep -qxF -- "${COMP_WORDS[i]}" <<<"$valued"; then
      is_value=1
    elif [[ -z $subcommand ]]; then
      subcommand=$(grep -xF -- "${COMP_WORDS[i]}" <<<"$subcommands")
    fi
  done
  if [[ $current == -* ]]; then
    names=$(
      _capstan_options "$program"
      [[ -z $subcommand ]] || _capstan_options "$program" "$subcommand"
      [[ $program != *capstan-server ]] || _capstan_directives "$program"
    )
  elif [[ -z $subcommand && -z $is_value ]]; then
    names=$subcommands
  fi
  COMPREPLY=()
  while read -r name; do
    [[ -z $name || $name != "$current"* ]] || COMPREPLY+=("$name")
  done < <(sort -u <<<"$names")
}

complete -o default -F _capstan capstan-admin capstan-bench capstan-inspect capstan-server

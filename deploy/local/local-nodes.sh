# shellcheck shell=bash
# Runs nodes on this machine: up, down, status, kill, pause and start. Sourced by ./capstan.

# Each node has a folder: data/n1, data/n2 and so on, or data itself with --single. The folder holds the node's data, its
# log, its configuration (in a cluster), and capstan.pid with "pid port" of its latest start.
port_file=data/first-port  # the value of --port
# Marks data that began with the logins and the cluster scope. Data of release 0.5 and earlier get neither.
logins_file=data/with-logins
levels=(strong eventual local)
server=$PWD/${release:?}/bin/capstan-server
max_nodes=64 # processes on one machine
max_shards=16384
started=()

set_node_count() { mapfile -t nodes < <(seq -f 'data/n%g' "$1"); }

stored_shards() {
  { compgen -G 'data/shards/[0-9]*' || compgen -G 'data/n*/shards/[0-9]*' || echo 0; } | sed 's|.*/||' | sort -u | wc -l
}

# Sets `nodes` and `shards` to those of ./data, or to the defaults if it is empty.
read_layout() {
  local configurations=(data/n*/capstan.conf) count
  set_node_count 3
  shards=1
  if [[ -d data/shards ]]; then
    nodes=(data) shards=$(stored_shards)
  elif [[ -r ${configurations[0]} ]]; then
    if count=$(grep -c '^cluster node n[0-9]* ' "${configurations[0]}"); then set_node_count "$count"; fi
    shards=$(awk 'BEGIN { n = 1 } $1 == "shards" { n = $2 } END { print n }' "${configurations[0]}")
  elif compgen -G 'data/n*/shards/0' >/dev/null; then  # the configurations were deleted
    set_node_count "$(printf '%s\n' data/n[0-9]*/ | tr -dc '0-9\n' | sort -n | tail -n 1)"
    shards=$(stored_shards)
  fi
}
read_layout

# Prints "pid port" of a node that runs, paused or not. Its number alone may long belong to another process.
running() {  # folder
  local pid port
  [[ -r $1/capstan.pid ]] && read -r pid port <"$1/capstan.pid" || return 1
  [[ $(readlink "/proc/$pid/exe" 2>/dev/null) == "$server"* ]] || return 1
  grep -qzxF -- "$1" "/proc/$pid/cmdline" 2>/dev/null || return 1
  printf '%s %s\n' "$pid" "$port"
}

# The letter that /proc/PID/stat has for a process; nothing if there is none.
process_state() {  # pid
  sed -n 's/.*) \(.\) .*/\1/p' "/proc/$1/stat" 2>/dev/null || true
}

state() {  # folder
  local pid
  if ! read -r pid _ < <(running "$1"); then
    echo down
  elif [[ $(process_state "$pid") == T ]]; then
    echo paused
  else
    echo running
  fi
}

states() {
  local folder
  for folder in "${nodes[@]}"; do state "$folder"; done | sort -u
}

is_paused() { [[ $(state "$1") == paused ]]; }
is_gone() { [[ $(process_state "$1") == @(|Z|X) ]]; }  # not before have its ports and its folder been let go
in_use() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

wait_until() {  # seconds, command…
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    ((SECONDS < deadline)) || return 1
    sleep 0.05
  done
}

# A server's answer, if it has one within a second.
ask() {  # port, command…
  timeout 1 redis-cli -p "$1" "${@:2}" 2>/dev/null || true
}

# Whether a node gives the answer that is expected (which is left in `answer`), or has ended. Who set a password says it
# in REDISCLI_AUTH, or is content with what can be seen from outside.
answers_or_ended() {  # folder, pattern, command…
  local port
  read -r _ port < <(running "$1") || return 0
  answer=$(ask "$port" "${@:3}")
  # shellcheck disable=SC2053  # it is a pattern
  [[ $answer == $2 || $answer == NOAUTH* || $answer == 'ERR max number of clients'* ]]
}

await() {  # folder, seconds, pattern, command…
  local answer=''
  wait_until "$2" answers_or_ended "$1" "${@:3}" ||
    die "node ${1##*/} does not work: ${*:4} is answered with \"$answer\"; its log is $1/capstan.log"
  running "$1" >/dev/null || {
    tail -n 20 "$1/capstan.log" >&2
    die "node ${1##*/} did not start; the above is the end of $1/capstan.log"
  }
}

# Prints the ports that the configuration of a cluster node names: for clients, for the other nodes, and the rest.
ports() {  # folder
  local port peers
  port=$(sed -n 's/^port //p' "$1/capstan.conf")
  peers=$(sed -n "s/^cluster node ${1##*/} .*cluster-port \([0-9]*\).*/\1/p" "$1/capstan.conf")
  echo "$port ${peers:-$((port + 10000))}"
  sed -n 's/^\(redirect\|sentinel\)-port //p' "$1/capstan.conf"
}

# Prints a new node's configuration. Three nodes get conf/three-nodes; any other number gets consecutive ports that
# begin with the port of its first node.
configuration() {  # name
  local first redirect number
  if ((${#nodes[@]} == 3)); then
    sed "s/^shards .*/shards $shards/" "conf/three-nodes/$1.conf"
    return
  fi
  first=$(sed -n 's/^port //p' conf/three-nodes/n1.conf)
  redirect=$(sed -n 's/^redirect-port //p' conf/three-nodes/n1.conf)
  printf '%s\n' "# Node $1 of ${#nodes[@]} on one machine; conf/three-nodes/n1.conf explains these lines." '' \
    "port $((first + ${1#n} - 1))" "redirect-port $((redirect + ${1#n} - 1))" \
    'bind 127.0.0.1' "dir data/$1" "shards $shards" '' "cluster me $1"
  for ((number = 1; number <= ${#nodes[@]}; number++)); do
    echo "cluster node n$number 127.0.0.1:$((first + number - 1))"
  done
}

# Renumbers the ports in a node's configuration by --port.
move_ports() {  # folder
  local number base=$(($(<$port_file) - 1)) own=${1#data/n} script
  script="s/^port .*/port $((base + own))/; s/^redirect-port .*/redirect-port $((base + 100 + own))/"
  for ((number = 1; number <= ${#nodes[@]}; number++)); do
    script+="; s/^(cluster node n$number [^ ]*:)[0-9]+( cluster-port [0-9]+)?/\\1$((base + number))/"
  done
  sed -Ei "$script" "$1/capstan.conf"
}

write_configuration() {  # folder
  configuration "${1##*/}" >"$1/capstan.conf"
  ((${#nodes[@]} > 1)) || touch "$1/new-cluster"
  [[ ! -e $port_file ]] || move_ports "$1"
}

# Gives a node that is down what it needs before it can start.
prepare() {  # folder
  local port
  mkdir -p "$1"
  [[ $(state "$1") == down ]] || return 0
  if [[ $1 == data ]]; then
    [[ ! -e $port_file ]] || ! in_use "$(<$port_file)" || die "port $(<$port_file) is taken; free it, or use --port"
    return
  fi
  [[ -e $1/capstan.conf ]] || write_configuration "$1"
  for port in $(ports "$1"); do
    ! in_use "$port" ||
      die "port $port of node ${1##*/} is taken; free it, name another one in data/n*/capstan.conf, or give a new cluster --port N"
  done
}

# Prints the configured HTTP port of a node that is down, or else a free one that no other node was given.
choose_http_port() {  # folder
  local folder port taken=' '
  port=$(sed -n 's/^http-port //p' "$1/capstan.conf" 2>/dev/null | tail -n 1) || true
  if [[ ! $port ]]; then
    for folder in "${nodes[@]}"; do
      [[ $folder == "$1" || ! -r $folder/capstan.http ]] || taken+="$(<"$folder/capstan.http") "
    done
    port=${FIRST_HTTP_PORT:-8081}
    [[ ! -e $port_file ]] || port=$(($(<$port_file) + 8081 - 7001))
    while [[ $taken == *" $port "* ]] || in_use "$port"; do port=$((port + 1)); done
  fi
  echo "$port"
}

# The logins' passwords are public. So they are flags, which a start leaves out once the user restricts access.
offers_logins() {  # folder
  local own='requirepass|aclfile|include|user\W+(default|strong|eventual|local)\W'
  [[ -e $logins_file && ! ${!CAPSTAN_REQUIREPASS*}${CAPSTAN_ACLFILE-}${CAPSTAN_INCLUDE-}${CAPSTAN_USER-} ]] &&
    ! grep -Eqsi "^\s*($own)" "$1/capstan.conf"
}

ask_as() { ask "$2" --user "$1" --pass "$1" "${@:3}"; }  # login, port, command…

# Deletes the logins that a node accepts although it asks for a password: it got that while running, or has stored them.
withdraw_logins() {
  local folder port level
  [[ -e $logins_file ]] || return 0
  for folder in "${nodes[@]}"; do
    read -r _ port < <(running "$folder") || continue
    [[ $(unset REDISCLI_AUTH && ask "$port" SELECT 0) == NOAUTH* ]] || continue
    for level in "${levels[@]}"; do
      accepts_login "$level" "$port" || continue
      say "deleting the login $level, because node ${folder##*/} has a password"
      wait_until 10 delete_login "$level" "$port" || say "WARNING: it still works; run ACL DELUSER $level"
    done
  done
}

accepts_login() { [[ $(ask "$2" AUTH "$1" "$1") == OK ]]; }  # login, port

delete_login() {  # login, port
  ask_as "$1" "$2" ACL DELUSER "$1" >/dev/null
  [[ $(ask "$2" AUTH "$1" "$1") == WRONGPASS* ]]
}

print_logins() {  # port
  local level working=()
  [[ -e $logins_file ]] || return 0
  for level in "${levels[@]}"; do
    [[ $(ask_as "$level" "$1" CLIENT INFO) != *" user=$level "*"consistency=$level"* ]] || working+=("$level")
  done
  ((${#working[@]})) || return 0
  echo "  levels:   give each a client of its own, with its URL"
  for level in "${working[@]}"; do echo "              redis://$level:$level@127.0.0.1:$1"; done
  echo "            when you set a password, also run ACL DELUSER ${working[*]}"
}

launch() {  # folder
  local level port=6379 words=("$1/capstan.conf")
  if [[ $1 == data ]]; then
    [[ ! -e $port_file ]] || port=$(<$port_file)
    while in_use "$port"; do port=$((port + 1)); done
    words=(--port "$port" --bind 127.0.0.1 --shards "$shards")
  else
    read -r port _ < <(ports "$1")
  fi
  choose_http_port "$1" >"$1/capstan.http"
  words+=(--http-port "$(<"$1/capstan.http")")
  if offers_logins "$1"; then
    for level in "${levels[@]}"; do words+=(--user "$level" on ">$level" '~*' '&*' +@all "consistency=$level"); done
  fi
  setsid "$server" "${words[@]}" --dir "$1" </dev/null >>"$1/capstan.log" 2>&1 &
  echo "$! $port" >"$1/capstan.pid"
  started+=("$1")
  # The process is a shell and `setsid` before it is a server.
  while kill -0 $! 2>/dev/null && ! running "$1" >/dev/null; do sleep 0.01; done
}

wake() {  # folder
  local pid
  case $(state "$1") in
    down) launch "$1" ;;
    paused) read -r pid _ < <(running "$1") && kill -s CONT "$pid" ;;
  esac
}

stop() {  # signal, folders…
  local folder pid pids=()
  for folder in "${@:2}"; do
    read -r pid _ < <(running "$folder") || continue
    kill -s CONT "$pid"
    kill -s "$1" "$pid"
    pids+=("$pid")
  done
  for pid in "${pids[@]}"; do
    wait_until 300 is_gone "$pid" || die "process $pid has not stopped yet; see the logs in ./data"
  done
}

# What a node leads, as it says itself. The answer is a list of names and values, one a line.
role() {  # port
  local answer name='' value led=0 shards=0
  answer=$(ask "$1" CAPSTAN SHARDS)
  while read -r value; do
    if [[ $name == leads ]]; then
      shards=$((shards + 1)) led=$((led + value))
    fi
    name=$value
  done <<<"$answer"
  if ((shards > 0)); then
    echo "leads $led of $shards"
  else
    echo "${answer:-no answer}"
  fi
}

status() {
  local folder pid port state role address row='%-6s%-17s%-9s%-9s%s\n'
  # shellcheck disable=SC2059  # the format is ours
  printf "$row" node address process state shards
  for folder in "${nodes[@]}"; do
    pid=- address=- role=- state=$(state "$folder")
    [[ ! -r $folder/capstan.pid ]] || { read -r pid port <"$folder/capstan.pid" && address=127.0.0.1:$port; }
    case $state in
      running) role=$(role "$port") ;;
      down) pid=- ;;
    esac
    # shellcheck disable=SC2059
    printf "$row" "${folder##*/}" "$address" "$pid" "$state" "$role"
  done
}

how_to() {
  local pid port
  read -r pid port < <(running "${nodes[0]}")
  if [[ ${nodes[0]} == data ]]; then
    echo "Capstan runs on 127.0.0.1:$port (process $pid, data and log in $PWD/data)."
  else
    status
    echo "Capstan runs as a cluster of ${#nodes[@]} (configuration, data and log of each in $PWD/data)."
    echo "  lose one: ./capstan kill 1, or pause 1; then status, and start 1"
  fi
  echo "  connect:  redis-cli -p $port"
  print_logins "$port"
  if port=$(grep -sx '[1-9][0-9]*' "${nodes[0]}/capstan.http"); then echo "  console:  http://127.0.0.1:$port/"; fi
  echo "  tools:    ./capstan build adds capstan-admin to $release/bin"
  echo "  stop:     ./capstan down"
}

# The ports between nodes are 10000 higher.
check_port() {  # value
  [[ $1 =~ ^[1-9][0-9]{3,4}$ && $1 -ge 1024 && $1 -le 55000 ]] || die "--port takes a number from 1024 to 55000, not \"$1\""
}

check_order() {  # value
  [[ $1 =~ ^(connection|key|strong|shard)$ ]] || die "--order takes connection, key, strong or shard, not \"$1\""
}

refuse_layout() {  # description of ./data
  local again=up
  [[ ! -d data/shards ]] || again='up --single'
  die "./data holds $1: \`./capstan $again\` goes on with it. To start afresh, run \`./capstan down\` and then" \
    "\`mv data data.old\`"
}

exists() { compgen -G "$1" >/dev/null; }

# Applies the options of `up` to `nodes`, `shards`, `first_port` and `order`, unless they contradict ./data.
choose_layout() {
  local single='' node_count='' shard_count=''
  while (($#)); do
    case $1 in
      --single) single=yes ;;
      --nodes) check_count "$1" "${2-}" $max_nodes && node_count=$2 && shift ;;
      --shards) check_count "$1" "${2-}" $max_shards && shard_count=$2 && shift ;;
      --port) check_port "${2-}" && first_port=$2 && shift ;;
      --order) check_order "${2-}" && order=$2 && shift ;;
      *) die "up takes --shards N, --nodes N, --port N, --order ORDER and --single, not \"$1\"" ;;
    esac
    shift
  done
  if [[ $single ]]; then
    [[ ! $node_count ]] || die "--single and --nodes cannot be combined"
    [[ ! $order ]] || die "--single and --order cannot be combined: on one server all levels are the same"
    ! exists 'data/n*/shards' || refuse_layout "a cluster"
    [[ -d data/shards ]] || nodes=(data) shards=1
  elif [[ -d data/shards ]]; then
    refuse_layout "a single node"
  elif [[ $node_count && $node_count != "${#nodes[@]}" ]]; then
    ! exists 'data/n*/capstan.conf' || refuse_layout "a cluster with --nodes ${#nodes[@]}"
    set_node_count "$node_count"
  fi
  [[ $shard_count && $shard_count != "$shards" ]] || return 0
  if exists data/shards || exists 'data/n*/shards'; then
    # After a split or merge, the configurations keep the initial number.
    [[ $shard_count == "$(stored_shards)" ]] || refuse_layout "data with --shards $(stored_shards)"
    return
  fi
  shards=$shard_count
  # An `up` that was interrupted before its nodes started leaves configurations without data.
  ! exists 'data/n*/capstan.conf' || sed -i "s/^shards .*/shards $shards/" data/n*/capstan.conf
}

# Records `first_port`. A cluster with data keeps its ports, because its nodes have stored each other's addresses.
choose_port() {
  local folder port=''
  if exists 'data/n*/shards'; then
    [[ -e data/n1/capstan.conf ]] || prepare data/n1
    read -r port _ < <(ports data/n1)
    [[ $port == "$first_port" ]] || refuse_layout "a cluster with --port $port"
    return
  fi
  ! read -r _ port < <(running data) || [[ $port == "$first_port" ]] ||
    die "the server runs on port $port; run \`./capstan down\` first"
  echo "$first_port" >$port_file
  for folder in "${nodes[@]}"; do
    [[ $folder == data || ! -e $folder/capstan.conf ]] || move_ports "$folder"
  done
}

# Whether a node has `order`; if not, it is told. A value that is stored for the cluster overrides the node's file.
takes_order() {  # folder
  local port stored=''
  read -r _ port < <(running "$1")
  case $(ask "$port" CONFIG GET pipeline-order) in
    *$'\n'"$order") return 0 ;;
    NOAUTH* | NOPERM*)
      [[ " ${started[*]} " != *" $1 "* ]] || return 0
      die "node ${1##*/} does not take CONFIG SET pipeline-order; put its password into REDISCLI_AUTH, or stop it first"
      ;;
  esac
  [[ $(ask "$port" CAPSTAN CONFIG GET pipeline-order) != pipeline-order* ]] || stored=CAPSTAN
  ask "$port" $stored CONFIG SET pipeline-order "$order" >/dev/null
  return 1
}

up() {
  local folder order='' first_port=''
  choose_layout "$@"
  mkdir -p data
  exists data/shards || exists 'data/n*/shards' || exists 'data/n*/capstan.conf' || touch $logins_file
  [[ ! $first_port ]] || choose_port
  for folder in "${nodes[@]}"; do
    prepare "$folder"
    [[ ! $order ]] || sed -i -e "\$a pipeline-order $order" -e '/^pipeline-order /d' "$folder/capstan.conf"
  done
  if [[ $(states) == running ]]; then say "already running"; else wake_all; fi
  withdraw_logins
  # Only now, because with the cluster scope CONFIG SET needs a majority.
  for folder in "${nodes[@]}"; do
    [[ ! $order ]] || wait_until 30 takes_order "$folder" || die "node ${folder##*/} does not take pipeline-order $order"
  done
  how_to
}

wake_all() {
  local folder
  build_server
  trap 'stop TERM "${started[@]}"' EXIT  # if it comes to nothing
  for folder in "${nodes[@]}"; do wake "$folder"; done
  # The journal may take a while to read. Then a STRONG read is answered as soon as a majority has agreed.
  for folder in "${nodes[@]}"; do await "$folder" 300 PONG PING; done
  for folder in "${nodes[@]}"; do await "$folder" 60 '[01]' CONSISTENCY STRONG TIMEOUT 500 EXISTS capstan; done
  trap - EXIT
}

down() {
  [[ $(states) != down ]] || die "no server of \`./capstan up\` is running"
  stop TERM "${nodes[@]}"
  say "stopped; the data are in ./data"
}

# Prints the folder of a node, which must be in one of the states.
chosen() {  # number, states…
  local number=${1#n} state
  exists 'data/n*/capstan.conf' || die "there is no cluster in ./data, and ${command:?} is only for the nodes of one"
  check_count "${command:?}" "$number" ${#nodes[@]}
  state=$(state "data/n$number")
  [[ " ${*:2} " == *" $state "* ]] || die "node n$number is $state"
  echo "data/n$number"
}

kill_node() {
  local folder
  folder=$(chosen "${1-}" running paused)
  stop KILL "$folder"
  say "node ${folder##*/} is killed"
}

pause_node() {
  local folder pid
  folder=$(chosen "${1-}" running)
  read -r pid _ < <(running "$folder")
  kill -s STOP "$pid"
  wait_until 10 is_paused "$folder" || die "process $pid does not stop"
  say "node ${folder##*/} is paused"
}

start_node() {
  local folder
  folder=$(chosen "${1-}" down paused)
  prepare "$folder"
  wake "$folder"
  await "$folder" 300 PONG PING
  withdraw_logins
  say "node ${folder##*/} is running"
}

#!/bin/bash
# The manager makes the nodes match the chart's values. It generates the Secrets, sets the StatefulSet's size, removes
# nodes from the cluster before their pods go, and restarts outdated pods. templates/manager.yaml sets its variables.
#
# Helm's hooks cannot do this, because `kubectl apply` and `--no-hooks` would shrink the StatefulSet without them.
#
# Each pass reads the state anew, and ends after one change to the nodes. So the manager may be stopped at any point.
# A command that fails ends the pass too: without an answer, nothing is stopped or deleted. Bash ignores a failure
# inside an argument, so the inputs of a change are assigned to variables first.
# shellcheck disable=SC2016,SC2153  # jq's variables are in single quotes, and the pod's have no assignment
set -uo pipefail
shopt -s inherit_errexit

account=/var/run/secrets/kubernetes.io/serviceaccount
core=api/v1/namespaces/$NAMESPACE
stateful_set_path=apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME
of_nodes=labelSelector=app.kubernetes.io/name=capstan,app.kubernetes.io/instance=$RELEASE
definitions='
  def ordinal: (.metadata.name // .name) | split("-") | last | tonumber;
  def ready: .metadata.deletionTimestamp == null and any(.status.conditions[]?; .type == "Ready" and .status == "True");
  def running: any(.status.containerStatuses[]?; .state.running);
  def of_release: .metadata.labels["app.kubernetes.io/instance"] == env.RELEASE;
  def leaving: .metadata.annotations["capstan/leaving"] == "true";'

# Ends the pass.
report() {
  echo "$*"
  exit 1
}

query() {  # JSON, filter, jq's options...
  jq --raw-output --compact-output "${@:3}" "$definitions $2" <<<"$1"
}

# ---- Kubernetes

# Prints the reply, or null if the object of a GET or DELETE does not exist. Secrets stay out of the arguments.
api() {  # method, path, body
  local host=$KUBERNETES_SERVICE_HOST type=json reply
  [[ $host != *:* ]] || host=[$host]
  [[ $1 != PATCH ]] || type=merge-patch+json
  echo "Authorization: Bearer $(<$account/token)" >/tmp/authorization
  reply=$(curl --silent --show-error --globoff --noproxy '*' --max-time 30 --cacert $account/ca.crt --request "$1" \
    --header @/tmp/authorization --header "Content-Type: application/$type" ${3:+--data-binary @-} \
    --write-out '%{http_code}' "https://$host:$KUBERNETES_SERVICE_PORT/$2" <<<"${3-}")
  case $1:${reply: -3} in
    *:2??) echo "${reply%???}" ;;
    GET:404 | DELETE:404) echo null ;;
    *) report "$1 $2: $(query "${reply%???}" .message)" >&2 ;;
  esac
}

read_objects() {
  stateful_set=$(api GET "$stateful_set_path")
  [[ $(query "$stateful_set" '.metadata.annotations["capstan/values-checksum"] == env.VALUES_CHECKSUM and
    .status.observedGeneration == .metadata.generation') == true ]] ||
    report "Waiting for the StatefulSet to have this release's values."
  fixed=$(api GET "$core/configmaps/$NAME-fixed")
  [[ $(query "$fixed" '.data == (env.FIXED_VALUES | fromjson)') == true ]] ||
    report "Refusing to change the fixed values from $(query "$fixed" .data) to $FIXED_VALUES."
  size=$(query "$stateful_set" .spec.replicas)
  revision=$(query "$stateful_set" .status.updateRevision)
  pods=$(api GET "$core/pods?$of_nodes")
  pods=$(query "$pods" '.items | map(select(.metadata.name | test("^\(env.NAME)-[0-9]+$")))')
  claims=$(api GET "$core/persistentvolumeclaims")  # a claim that was restored from a snapshot may have no labels
  [[ $(query "$claims" '.items | map(select(.metadata.name | test("^data-.*-1$"))) | all(.metadata.name != "data-\(env.NAME)-1") and
    any(of_release and .metadata.labels["app.kubernetes.io/name"] == "capstan")') == false ]] ||
    report "Refusing to change the name to $NAME, because the release's volumes have another."
  claims=$(query "$claims" '.items | map(select(.metadata.name | test("^data-\(env.NAME)-[0-9]+$")))')
}

resize() {
  local scale
  scale=$(query "$stateful_set" "{metadata: (.metadata | {resourceVersion}), spec: {replicas: $1}}")
  api PATCH "$stateful_set_path/scale" "$scale" >/dev/null
  report "Changed the number of pods from $size to $1."
}

# Deletes the object only if it has not changed since it was read.
delete() {  # kind, object
  local name options
  name=$(query "$2" .metadata.name)
  options=$(query "$2" '{preconditions: (.metadata | {uid, resourceVersion})}')
  api DELETE "$core/$1/$name" "$options" >/dev/null
}

# Argo CD may take an object with the release's label for its own, and prune it because the chart does not render it.
keep() {  # kind, list of objects
  local names name
  names=$(query "$2" '.[] | select(of_release) | .metadata | select(.annotations != .annotations + (env.KEEP | fromjson)) | .name')
  for name in $names; do api PATCH "$core/$1/$name" "{\"metadata\":{\"annotations\":$KEEP}}" >/dev/null; done
}

# ---- Secrets

# Prints the Secret. If it is missing, creates it from a filter, in which each `input` is a random word.
secret() {  # name, whether it may be generated, filter
  local found random new
  found=$(api GET "$core/secrets/$1")
  if [[ $found == null ]]; then
    [[ $2 ]] || report "The Secret $1 is missing. Create or restore it: see \"Secrets\" in docs/reference/kubernetes.md." >&2
    random=$(openssl rand -hex 32 && openssl rand -hex 32)
    new=$(query "$random" "{stringData: $3,"' metadata: {$name, annotations: (env.KEEP | fromjson),
      labels: {"app.kubernetes.io/instance": env.RELEASE}}}' --null-input --raw-input --arg name "$1")
    found=$(api POST "$core/secrets" "$new")
    echo "Generated the Secret $1." >&2
  fi
  echo "$found"
}

# The StatefulSet starts with one pod, and grows only after this step. So a second claim shows that the Secrets have
# existed, and new ones would lock out the clients or make the backups unreadable.
read_secrets() {
  local is_new auth key
  is_new=$(query "$claims" 'select(all(ordinal == 0)) | "yes"')
  auth=$(secret "$AUTH_SECRET" "${is_new:+$GENERATE_AUTH}" '{password: input, "cluster-secret": input}')
  key=$(api GET "$core/secrets/$BACKUP_KEY_SECRET")
  [[ $key != null || ! $ENCRYPTS_BACKUPS$is_new ]] ||
    key=$(secret "$BACKUP_KEY_SECRET" "${is_new:+$GENERATE_BACKUP_KEY}" '{"backup.key": input}')
  [[ ! $GENERATE_AUTH ]] || keep secrets "[$auth]"
  [[ ! $GENERATE_BACKUP_KEY ]] || keep secrets "[$key]"
  query "$auth" '.data | .password // error("the Secret has no key `password`") | @base64d' >/tmp/password
  REDISCLI_AUTH=$(CAPSTAN_REQUIREPASS_FILE=/tmp/password capstan-entrypoint printenv REDISCLI_AUTH)
  export REDISCLI_AUTH
}

# ---- Capstan

ask() {  # node, command...
  local tls=()
  [[ ! -e /run/secrets/tls/ca.crt ]] || tls=(--tls --cacert /run/secrets/tls/ca.crt)
  timeout 10 redis-cli -e --json "${tls[@]}" -h "$1.$DOMAIN" "${@:2}"
}

admin() { capstan-admin -h "$contact.$DOMAIN" "$@"; }

check_config() {
  local result
  result=$(capstan-server --check-config /etc/capstan/capstan.conf 2>&1) && [[ $result != *'no meaning here'* ]] && return
  report "Refusing the values under config: ${result%the configuration is valid}"
}

# Sets `map` to a summary of the newest cluster map, `contact` to a node that has it, and `silent` to the members that
# do not answer. Ready nodes are preferred, because one that is cut off would find its own restart unsafe.
read_map() {
  local node reply answers='' rejecting='' error='no pod is running'
  for node in $(query "$pods" 'sort_by((ready | not), ordinal) | .[] | select(running) | .metadata.name'); do
    if reply=$(ask "$node" CAPSTAN MAP 2>&1) && [[ $reply == '{'* ]]; then
      answers+="{\"name\": \"$node\", \"map\": $reply}"
    elif [[ $reply == *WRONGPASS* ]]; then
      rejecting+=${rejecting:+, }$node
    else
      error="$node: ${reply%%$'\n'*}"
    fi
  done
  [[ ! $rejecting ]] || report "The password in the Secret $AUTH_SECRET is rejected by $rejecting, because a running node" \
    "keeps its password when the Secret changes. Log in with the old one and run 'ACL SETUSER default >OLD >NEW', or go" \
    "back to the old Secret. Before you delete a pod, see \"Change the password\" in docs/reference/kubernetes.md."
  [[ $answers ]] || report "Waiting for a node to answer ($error)."
  answers=$(query "$answers" 'to_entries | sort_by(-.value.map.epoch, .key) | map(.value)' --slurp)
  map=$(query "$answers" '.[0].map | {nodes, copies: (.shards | map(.target | length) | max)}')
  contact=$(query "$answers" '.[0].name')
  silent=$(query "$answers" '(.[0].map.nodes | map(.name)) - map(.name) | join(", ")')
}

# A node that is missing from the answers may know a newer map.
require_all_members() { [[ ! $silent ]] || report "Waiting for an answer from $silent."; }

require_no_moves() {
  local moves
  moves=$(ask "$contact" CAPSTAN MOVES)
  [[ $moves == '[]' ]] || report "Waiting for replicas to move."
}

# Prometheus gets a user that may only read metrics.
grant_metrics() {
  local login name hash user
  [[ $MONITORED ]] || return 0
  login=$(secret "$NAME-metrics" yes '{username: "capstan-metrics", password: input}')
  keep secrets "[$login]"
  name=$(query "$login" '.data.username | @base64d')
  hash=$(query "$login" '.data.password | @base64d' --join-output | sha256sum | cut -c-64)
  user=$(ask "$contact" ACL GETUSER "$name")
  [[ $user == *"$hash"* ]] || ask "$contact" ACL SETUSER "$name" reset on "#$hash" '+capstan|metrics' >/dev/null
}

# Keeps a note for as long as the volumes exist.
record() {  # name, JSON: a string or null
  [[ $(query "$fixed" ".metadata.annotations[\"capstan/$1\"] == $2") == true ]] ||
    api PATCH "$core/configmaps/$NAME-fixed" "{\"metadata\":{\"annotations\":{\"capstan/$1\":$2}}}" >/dev/null
}

# A template cannot tell a new cluster from an upgraded one without `lookup`, which is empty in GitOps.
record_new_cluster() {
  [[ $size != 1 || $(query "$claims" 'all(ordinal == 0)') != true ]] || record default-scope '"cluster"'
}

# The scope is stored in the cluster, so nodes that join get it too. The default does not replace a stored one.
set_command_scope() {
  local scope stored
  scope=${COMMAND_SCOPE:-$(query "$fixed" '.metadata.annotations["capstan/default-scope"] // ""')}
  [[ $scope ]] || return 0
  stored=$(ask "$contact" CAPSTAN CONFIG GET command-scope)
  [[ $stored == *\"command-scope\":\""$COMMAND_SCOPE"* ]] || ask "$contact" CAPSTAN CONFIG SET command-scope "$scope" >/dev/null
}

# Records that the archive's subscription is the chart's. That of an archiver outside the chart must not be ended.
mark_archiving() { record archiving "$1"; }

# The nodes keep changes for a removed archiver until they are told to stop. A running one would subscribe again.
end_archiving() {
  local archivers
  [[ ! $ARCHIVES && $(query "$fixed" '.metadata.annotations["capstan/archiving"]') == true ]] || return 0
  archivers=$(api GET "$core/pods?${of_nodes/=capstan,/=capstan-archive,}")
  [[ $(query "$archivers" '.items | length') == 0 ]] || report "Waiting for the Deployment $NAME-archive to be deleted."
  admin archive --stop
  mark_archiving null
}

# ---- The steps of a pass

# Prints the next outdated pod that meets the condition, or nothing. Pods that are not ready come first.
outdated_pod() {  # condition
  query "$pods" "map(select(.metadata.labels[\"controller-revision-hash\"] != \$revision and
    .metadata.deletionTimestamp == null and $1)) | sort_by(ready, -ordinal) | .[0] // empty" --arg revision "$revision"
}

# A pod without a running server serves nothing. Replacing it at once lets a rollback repair a failed upgrade.
replace_stopped_pod() {
  local pod
  pod=$(outdated_pod '(running | not)')
  [[ $pod ]] || return 0
  delete pods "$pod"
  report "Replaced $(query "$pod" .metadata.name), which was outdated and not running."
}

# Every member needs its pod, whatever the values say: a reinstall with fewer replicas first starts all nodes.
fit_size_to_members() {
  local needed
  needed=$(query "$map" "[$REPLICAS, (.nodes[] | ordinal + 1)] | max")
  ((needed >= size)) || require_all_members
  ((needed == size)) || resize "$needed"
}

mark_claim() {  # node
  api PATCH "$core/persistentvolumeclaims/data-$1" '{"metadata":{"annotations":{"capstan/leaving":"true"}}}' >/dev/null
}

# A node that has left has handed over all its data, and cannot start on its volume again. A volume is deleted only if
# it was marked while its node was leaving, so that of a dead node stays after `leave --force`.
clean_up_after_leavers() {
  local node claim pod
  for node in $(query "$map" '.nodes[] | select(.state == "leaving" and ordinal >= 3) | .name'); do
    mark_claim "$node"
    report "Waiting for $node to hand over its replicas."
  done
  claim=$(query "$claims" "map(select(leaving and (ordinal | IN(\$map.nodes[] | ordinal) | not) and
    (ordinal < $REPLICAS or ordinal >= $size))) | .[0] // empty" --argjson map "$map")
  [[ $claim ]] || return 0
  require_all_members
  delete persistentvolumeclaims "$claim"
  node=$(query "$claim" '.metadata.name | ltrimstr("data-")')
  # If `replicas` was raised again meanwhile, the pod exists and holds the claim.
  pod=$(query "$pods" '.[] | select(.metadata.name == $node)' --arg node "$node")
  [[ ! $pod ]] || delete pods "$pod"
  report "Deleted the volume of $node, which has left."
}

# An abandoned growth leaves claims without pods. Only one that never had a volume is certain to hold no data.
clean_up_spare_claims() {
  local spare claim
  spare=$(query "$claims" "map(select(ordinal >= $size and .metadata.deletionTimestamp == null))")
  claim=$(query "$spare" 'map(select(of_release and (.spec | .volumeName // .dataSourceRef // .selector | not)))[0] // empty')
  query "$spare" '.[] | select(.spec.volumeName) | "No node uses the claim \(.metadata.name). It may hold data, so it stays."'
  [[ $claim ]] || return 0
  delete persistentvolumeclaims "$claim"
  report "Deleted the claim $(query "$claim" .metadata.name), which never had a volume."
}

# A node checks more than check_config can, such as the files for TLS, and may so have started with a copy: see start.sh.
require_config_in_use() {
  local checksum nodes node info
  checksum=$(sha256sum </etc/capstan/capstan.conf | cut -c-64)
  nodes=$(query "$pods" '.[] | select(ready) | .metadata | select(.labels["controller-revision-hash"] == $revision) | .name' \
    --arg revision "$revision")
  for node in $nodes; do
    info=$(ask "$node" INFO server 2>&1) || report "Waiting for an answer from $node."
    [[ $info != *config_file:/data/* || $info == *"$checksum"* ]] ||
      report "$node has refused the values under config, and runs with its previous ones. The start of its log says why." \
        "Correct the values, or delete the pod if they are right by now."
  done
}

# A terminating pod still answers safe-to-stop, so Kubernetes is asked too. An eviction also respects the disruption
# budget, and so cannot coincide with a machine's drain.
restart_outdated_pod() {
  local pod node others ready available reply eviction
  pod=$(outdated_pod true)
  [[ $pod ]] || return 0
  node=$(query "$pod" .metadata.name)
  others=$(query "$pods" "map(select(ready and .metadata.name != \"$node\")) | length")
  ready=$(query "$pods" 'map(select(ready)) | length')
  available=$(query "$stateful_set" '.status.availableReplicas // 0')  # ready for minReadySeconds
  ((others == size - 1 && available >= ready)) ||
    report "Waiting for the other pods to be ready before $node restarts."
  reply=$(admin --json safe-to-stop "$node" --wait 10 2>/dev/null) ||
    report "Not restarting $node: $(query "$reply" .error)."
  eviction=$(query "$pod" '.metadata |
    {apiVersion: "policy/v1", kind: "Eviction", metadata: {name}, deleteOptions: {preconditions: {uid}}}')
  api POST "$core/pods/$node/eviction" "$eviction" >/dev/null
  report "Restarting $node."
}

require_ready_pods() {
  [[ $(query "$pods" "length == $size and all(ready)") == true ]] || report "Waiting for all pods to be ready."
}

remove_last_node() {
  local node=$NAME-$((size - 1)) copies
  ((size > REPLICAS)) || return 0
  copies=$(query "$map" .copies)
  ((copies <= REPLICAS)) || report "Refusing to shrink to $REPLICAS nodes, because a shard has $copies replicas."
  admin leave "$node" --no-wait >/dev/null
  mark_claim "$node"
  report "$node is leaving."
}

pass() {
  read_objects
  [[ ! $ARCHIVES ]] || mark_archiving '"true"'
  record_new_cluster
  read_secrets
  ((size >= REPLICAS)) || resize "$REPLICAS"
  keep persistentvolumeclaims "$claims"
  check_config
  replace_stopped_pod
  read_map
  fit_size_to_members
  clean_up_after_leavers
  require_config_in_use
  restart_outdated_pod
  set_command_scope
  require_all_members
  require_ready_pods
  require_no_moves
  remove_last_node
  grant_metrics
  end_archiving
  clean_up_spare_claims
  echo "All $size nodes are ready and up to date."
}

trap exit TERM
rm -f /tmp/ready
logged=''
while true; do
  state=$(set -e; pass 2>&1)
  status=$?
  [[ $state == "$logged" ]] || echo "$state"
  logged=$state
  if ((status == 0)); then touch /tmp/ready; else rm -f /tmp/ready; fi
  sleep $((status == 0 ? 10 : 2)) &
  wait
done

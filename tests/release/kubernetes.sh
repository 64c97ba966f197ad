#!/usr/bin/env bash
# kubernetes.sh [DOZOR] - the manifest of `dozor new`, under a real API server, scheduler and controller manager.
#
# There is no kubelet and no container image. This script takes the kubelet's place: it runs each scheduled pod as a real node,
# with the pod's arguments, environment, user and volumes, in namespaces of its own. It reports the results of the readiness
# probe to the API server, so the real controllers drive the rolling update and the evictions.
#
# Needs root, Debian's postgresql, iproute2 and jq, and conda-forge's kubernetes-server, kubernetes-client and etcd on PATH.
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
dozor="$(realpath "${1:-$here/../../build/release/dozor}")"
PATH="$PATH:/usr/sbin:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)"
for tool in "$dozor" etcd kube-apiserver kube-controller-manager kube-scheduler kubectl initdb ip jq curl openssl; do
  command -v "$tool" >/dev/null || { echo "kubernetes.sh: $tool is not installed" >&2; exit 1; }
done
# No process, interface or mount outlives these namespaces, and the fixed ports below exist only inside them.
[ $$ = 1 ] || exec unshare --net --mount --pid --fork --kill-child --mount-proc bash "${BASH_SOURCE[0]}" "$dozor"
mount -t tmpfs -o mode=755 tmpfs /run || exit 1
export TMPDIR=/run no_proxy='*'
source "$here/../integration/lib.sh"
cd "$work" && chmod 755 . && mkdir bin pods control && cp "$dozor" bin/dozor || exit 1
export KUBECONFIG="$work/control/kubeconfig"

network=10.77.0
token="$(openssl rand -hex 16)"
pods=api/v1/namespaces/default/pods

api() { # api PATH [CURL_ARGUMENT...]
  curl -sk --max-time 10 -H "Authorization: Bearer $token" "${@:2}" "https://127.0.0.1:6443/$1"
}

# Like wait_until, for conditions that cost too much to be checked continuously.
eventually() { # eventually SECONDS COMMAND...
  paced() { "$@" || { sleep 0.3; false; }; }
  wait_until "$1" paced "${@:2}"
}

# --- the servers ---

start_postgres() {
  local as_nobody=(setpriv --reuid nobody --regid nogroup --clear-groups)
  install -d -o nobody postgres
  echo "$token" >postgres/password
  run 0 "${as_nobody[@]}" initdb -D postgres/data -U shop -A scram-sha-256 --pwfile postgres/password -E UTF8 --no-sync
  echo "host all all $network.0/24 scram-sha-256" >>postgres/data/pg_hba.conf
  "${as_nobody[@]}" postgres -D postgres/data -k '' -h "$network.1" >postgres/log 2>&1 &
}

start_control_plane() {
  local machine
  openssl genrsa -out control/accounts.key 2048 2>/dev/null
  echo "$token,admin,1,system:masters" >control/tokens
  etcd --data-dir control/etcd >control/etcd.log 2>&1 &
  # Without a kubelet, nothing would remove the taint that a new machine gets.
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir control --token-auth-file control/tokens \
    --advertise-address "$network.1" --service-cluster-ip-range 10.78.0.0/24 --service-account-issuer https://kubernetes \
    --service-account-key-file control/accounts.key --service-account-signing-key-file control/accounts.key \
    --disable-admission-plugins TaintNodesByCondition >control/apiserver.log 2>&1 &
  eventually 90 api readyz --fail -o /dev/null || fail "the API server does not start: $(tail -n 5 control/*.log)"
  run 0 kubectl config set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify
  run 0 kubectl config set-credentials admin --token "$token"
  run 0 kubectl config set-context test --cluster test --user admin
  run 0 kubectl config use-context test
  kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --controllers deployment,replicaset,disruption,endpointslice,serviceaccount >control/controllers.log 2>&1 &
  kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 >control/scheduler.log 2>&1 &
  for machine in one two three; do
    jq -n --arg name "$machine" '{ apiVersion: "v1", kind: "Node", metadata: { $name, labels: { "kubernetes.io/hostname": $name } },
      status: { capacity: { cpu: "4", memory: "8Gi", pods: "10" } } }' | run 0 kubectl create -f -
  done
  run 0 kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted
}

# --- in place of the kubelet: each pod has a directory in pods/ ---

spec() { jq -r "${@:3}" ".spec | $2" "pods/$1/pod.json"; } # spec POD FILTER [JQ_ARGUMENT...]
secret_value() { api "api/v1/namespaces/default/secrets/$1" | jq -j --arg key "$2" '.data[$key] // empty | @base64d'; }

write_environment() { # write_environment POD
  local name kind first second
  local -A known=([metadata.name]="$1" [status.podIP]="$(cat "pods/$1/ip")") values=()
  spec "$1" '.containers[0].env[] | [.name] + if .value then ["text", .value]
    else .valueFrom | if .fieldRef then ["field", .fieldRef.fieldPath] else ["secret", .secretKeyRef.name, .secretKeyRef.key] end
    end | @tsv' | while IFS=$'\t' read -r name kind first second; do
    case "$kind" in
      field) first="${known[$first]}" ;;
      secret) first="$(secret_value "$first" "$second")" ;;
      text) for second in "${!values[@]}"; do first="${first//"\$($second)"/${values[$second]}}"; done ;;
    esac
    values[$name]="$first"
    echo "$name=$first"
  done >"pods/$1/environment"
}

create_pod() { # create_pod POD
  local number volume secret key path
  number="$(find pods -maxdepth 1 | wc -l)"
  echo "$network.$number" >"pods/$1/ip"
  ip netns add "$1"
  ip link add "pod$number" master pods up type veth peer name eth0 netns "$1"
  printf '%s\n' "address add $network.$number/24 dev eth0" "link set eth0 up" "link set lo up" | ip -n "$1" -batch -
  write_environment "$1"
  for volume in $(spec "$1" '.volumes[].name'); do install -d -m 777 "pods/$1/volumes/$volume"; done
  spec "$1" '.volumes[] | select(.secret) | [.name, .secret.secretName] + (.secret.items[] | [.key, .path]) | @tsv' |
    while read -r volume secret key path; do secret_value "$secret" "$key" >"pods/$1/volumes/$volume/$path"; done
}

as_container() { # as_container POD ARGUMENT...: becomes dozor, with the pod's user and environment
  local environment
  mapfile -t environment <"pods/$1/environment"
  exec setpriv --reuid "$(spec "$1" .securityContext.runAsUser)" --regid "$(spec "$1" .securityContext.runAsGroup)" \
    --clear-groups --no-new-privs --bounding-set -all env -i -C "$work/shop" "${environment[@]}" "$work/bin/dozor" "${@:2}"
}

enter_container() { # enter_container POD: runs as process 1 of the pod's namespaces
  local target volume mode arguments mounts name value
  hostname "$1" || exit 1
  mapfile -t arguments < <(spec "$1" '.containers[0].args[]')
  while IFS='=' read -r name value; do arguments=("${arguments[@]//"\$($name)"/"$value"}"); done <"pods/$1/environment"
  mounts="$(spec "$1" '.containers[0].volumeMounts[] | [.mountPath, .name, if .readOnly then "ro" else "rw" end] | @tsv')"
  while read -r target _; do mkdir -p "$target"; done <<<"$mounts"
  for target in $(findmnt -rno TARGET | grep -vE '^/(proc|sys|dev|run/netns)(/|$)'); do
    mount -o remount,bind,ro "$target" || exit 1
  done
  while read -r target volume mode; do
    mount --bind "pods/$1/volumes/$volume" "$target" && mount -o "remount,bind,$mode" "$target" || exit 1
  done <<<"$mounts"
  as_container "$1" "${arguments[@]}"
}
export -f spec as_container enter_container
export work

start_container() { # start_container POD
  rm -f "pods/$1/exit_code"
  {
    unshare --pid --mount --uts --mount-proc --fork nsenter --net="/run/netns/$1" bash -c 'enter_container "$1"' - "$1" &
    echo $! >"pods/$1/parent"
    wait $!
    echo $? >"pods/$1/exit_code"
  } >>"$1.log" 2>&1 &
}

process_of() { pgrep -P "$(cat "pods/$1/parent")"; }

probe() { # probe POD readinessProbe|livenessProbe
  curl -sf -o /dev/null --max-time "$(spec "$1" ".containers[0].$2.timeoutSeconds")" "$(cat "pods/$1/ip"):$(spec "$1" \
    ".containers[0] | .$2.httpGet as \$get | .ports[] | select(.name == \$get.port) | \"\(.containerPort)\(\$get.path)\"")"
}

report_status() { # report_status POD
  local ready=False
  ! probe "$1" readinessProbe || ready=True
  [ "$ready" != "$(cat "pods/$1/ready" 2>/dev/null)" ] || return 0
  jq -n --arg ip "$(cat "pods/$1/ip")" --arg status "$ready" '{ status: { phase: "Running", podIP: $ip, podIPs: [{ $ip }],
    conditions: [{ type: "Ready", $status, lastTransitionTime: (now | todate) }] } }' |
    api "$pods/$1/status" --fail -o /dev/null -X PATCH -H 'Content-Type: application/strategic-merge-patch+json' -d @- &&
    echo "$ready" >"pods/$1/ready"
}

stop_pod() { # stop_pod POD
  if [ -s "pods/$1/exit_code" ]; then
    api "$pods/$1?gracePeriodSeconds=0" -o /dev/null -X DELETE
  elif [ ! -e "pods/$1/deadline" ]; then
    echo $((SECONDS + $(spec "$1" .terminationGracePeriodSeconds))) >"pods/$1/deadline"
    kill -TERM "$(process_of "$1")"
    send_late_visit "$1" &
  elif [ "$SECONDS" -ge "$(cat "pods/$1/deadline")" ]; then
    kill -KILL "$(process_of "$1")"
  fi
}

sync_pods() {
  local pod deleted json
  api "$pods" | jq -r '.items[] | select(.spec.nodeName) | "\(.metadata.name) \(.metadata.deletionTimestamp) \(tojson)"' |
    while read -r pod deleted json; do
      if [ ! -d "pods/$pod" ]; then
        write "pods/$pod/pod.json" <<<"$json"
        create_pod "$pod"
        start_container "$pod"
      elif [ "$deleted" != null ]; then
        stop_pod "$pod"
      elif [ -s "pods/$pod/exit_code" ]; then
        echo "$pod" >>restarts
        start_container "$pod"
      else
        report_status "$pod"
      fi
    done
}

# --- the clients ---

endpoints() {
  api "apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name=shop" |
    jq -r '.items[] | .ports[0].port as $port | .endpoints[]? | select(.conditions.ready) | "\(.addresses[0]):\($port)"'
}

visit() { curl -s --max-time 20 -o /dev/null -w '%{http_code}\n' "$1/page-$((RANDOM % 20))?visitor=Ann" >>visits; }

send_visits() {
  local addresses
  while [ ! -e stop_visits ]; do
    mapfile -t addresses < <(endpoints)
    for _ in {1..20}; do visit "${addresses[RANDOM % ${#addresses[@]}]}"; done
  done
}

# A real proxy learns late that a pod is stopping. This one still sends it a request two seconds after SIGTERM.
send_late_visit() { # send_late_visit POD
  sleep 2
  visit "$(cat "pods/$1/ip"):8080"
}

saved_visits() { curl -s "$(endpoints | head -n 1)/page-[0-19]/count" | jq -s 'map(.count) | add'; }
pod_names() { api "$pods" | jq -r '.items[].metadata.name'; }
has_three_pods() { [ "$(pod_names | wc -l)" = 3 ] && [ "$(endpoints | wc -l)" = 3 ]; }

is_one_cluster() { # as `kubectl exec POD -- dozor status` would report it, for every pod
  local pod
  has_three_pods || return 1
  for pod in $(pod_names); do
    nsenter --target "$(process_of "$pod")" --mount --net --pid --uts --wdns="$work" \
      bash -c 'as_container "$1" status' - "$pod" >status.log 2>&1 && says status "3 nodes" || return 1
  done
}

evict() {
  jq -n --arg name "$1" '{ apiVersion: "policy/v1", kind: "Eviction", metadata: { $name } }' |
    api "$pods/$1/eviction" -o /dev/null -w '%{http_code}' -H 'Content-Type: application/json' -d @-
}

# --- the test ---

ip link set lo up && ip link add pods up type bridge && ip address add "$network.1/24" dev pods || fail "there is no network"
start_control_plane
kubectl version | grep Server
apply=(kubectl apply --validate=strict --warnings-as-errors)

echo "the API server accepts the manifest for any project name, and refuses a misspelt field or a privileged pod"
for name in shop dozor No My_Shop_ "$(printf 'a%.0s' {1..64})"; do
  run 0 "$dozor" new "$name"
  run 0 "${apply[@]}" --dry-run=server -f "$name/kubernetes.yaml"
done
sed s/periodSeconds/periodSecond/ shop/kubernetes.yaml | run 1 "${apply[@]}" --dry-run=server -f -
expect err "unknown field"
sed 's/runAsNonRoot: true/runAsNonRoot: false/' shop/kubernetes.yaml | run 1 "${apply[@]}" --dry-run=server -f -
expect err "would violate PodSecurity"

echo "until the database is up, the pods are alive but not ready"
run 0 kubectl create secret generic shop --from-literal=cluster-secret="$(openssl rand -hex 32)" \
  --from-literal=store="postgresql://shop:$token@$network.1/postgres"
run 0 "${apply[@]}" -f shop/kubernetes.yaml
while sleep 0.5; do sync_pods; done >kubelet.log 2>&1 &
are_waiting() { [ "$(grep -ls store_unavailable shop-*.log | wc -l)" = 3 ]; }
eventually 60 are_waiting || fail "three pods do not start"
for pod in $(pod_names); do
  probe "$pod" livenessProbe || fail "$pod would be restarted"
  ! probe "$pod" readinessProbe || fail "$pod is ready"
done

echo "three pods on three machines form one cluster"
start_postgres
eventually 60 is_one_cluster || fail "they do not form a cluster"
[ "$(api "$pods" | jq '[.items[].spec.nodeName] | unique | length')" = 3 ] || fail "pods share a machine"
! grep -qs "postgresql://.*$token" /proc/[0-9]*/cmdline shop-*.log || fail "a command line or a log shows the database's password"

echo "no request fails during a rolling update"
send_visits &
visits=$!
old="$(pod_names)"
run 0 kubectl set image deployment/shop dozor=registry.example.com/shop:2
kubectl rollout status deployment/shop --timeout 120s >rollout.log 2>&1 || fail "the update does not end"
eventually 60 is_one_cluster || fail "the new pods do not form a cluster"

echo "no request fails while the secret is changed, with the commands of the guide"
first_secret="$(secret_value shop cluster-secret)"
(
  kubectl() {
    timeout 120 kubectl "$@" || exit 1
    [ "$2" != status ] || eventually 60 is_one_cluster || exit 1
  }
  eval "$(sed -n '/^## Changing the secret/,/^## /{/^~~~sh$/,/^~~~$/{/^~~~/!p}}' "$here/../../docs/operate/kubernetes.md")"
) >rollout.log 2>&1 || fail "a rollout does not end"
[ "$(secret_value shop cluster-secret)" != "$first_secret" ] || fail "the secret has not changed"
! grep -s secret_mismatch shop-*.log || fail "a pod was refused"

echo "the disruption budget allows one eviction at a time, and no request fails"
mapfile -t new < <(pod_names)
[ "$(evict "${new[0]}") $(evict "${new[1]}")" = "201 429" ] || fail "not exactly one eviction is allowed"
eventually 60 test -s "pods/${new[0]}/exit_code" && eventually 60 is_one_cluster || fail "the evicted pod is not replaced"
touch stop_visits
wait "$visits"
for pod in $old "${new[0]}"; do
  [ "$(cat "pods/$pod/exit_code")" = 0 ] || fail "$pod has not stopped gracefully"
done
[ ! -e restarts ] || fail "containers have restarted: $(cat restarts)"
sent="$(wc -l <visits)"
[ "$sent" -gt 100 ] && [ "$(sort -u visits)" = 200 ] || fail "statuses of the requests: $(sort visits | uniq -c | xargs)"
[ "$(saved_visits)" = "$sent" ] || fail "$sent visits were sent, but $(saved_visits) are saved"

echo "a killed container returns to the cluster, and no visit is lost"
kill -KILL "$(process_of "${new[1]}")"
eventually 30 test -e restarts && eventually 60 is_one_cluster || fail "it does not return"
[ "$(saved_visits)" = "$sent" ] || fail "$sent visits were sent, but $(saved_visits) are saved"

echo "PASSED: $sent requests"

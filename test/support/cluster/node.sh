#!/usr/bin/env bash
# Runs a command beside a Kubernetes node. scripts/test-cluster.ts starts this as process 1 of private user, mount, pid,
# network, IPC and UTS namespaces, so everything ends with it.
#   node.sh <folder for logs> <command>...
set -euo pipefail
logs=$1
shift

if [ $$ != 1 ] || [ "$(xargs </proc/self/uid_map)" != '0 0 65536' ] || [ -n "$(ip -o link show up)" ]; then
  echo 'node.sh runs in private namespaces only: use npm test -- cluster' >&2
  exit 1
fi

for folder in /run /var/lib /var/log; do mount -t tmpfs tmpfs "$folder"; done
# A kubelet changes kernel settings and cgroups of the whole machine if it can. Limits of pods therefore have no effect.
for folder in /proc/sys/vm /proc/sys/kernel; do mount --bind "$folder" "$folder"; done
mapfile -t cgroups < <(findmnt --submounts --raw --noheadings --output TARGET /sys/fs/cgroup)
for folder in /proc/sys/vm /proc/sys/kernel /sys/fs/cgroup "${cgroups[@]}"; do
  mount -o remount,bind,ro "$folder"
  if [[ "$(findmnt --raw --noheadings --output VFS-OPTIONS "$folder" | tail -1)" != ro* ]]; then
    echo "$folder is still writable" >&2
    exit 1
  fi
done

export NODE_ADDRESS=10.88.0.1 HOME=/run/node TMPDIR=/run/node/tmp KUBECONFIG=/run/node/kubeconfig
hostname node
ip link set lo up
# Without an address of its own, a bridge takes that of a pod, and changes it when the pod ends.
ip link add cni0 address 02:00:0a:58:00:01 type bridge
ip address add "$NODE_ADDRESS/24" dev cni0
ip link set cni0 up

mkdir -p "$TMPDIR" ~/cni
pushd ~ >/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key
cat >kubeconfig <<EOF
apiVersion: v1
kind: Config
current-context: test
contexts: [{ name: test, context: { cluster: test, user: admin } }]
clusters: [{ name: test, cluster: { server: "https://$NODE_ADDRESS:6443", insecure-skip-tls-verify: true } }]
users: [{ name: admin, user: { token: "$token" } }]
EOF
cat >cni/bridge.conf <<EOF
{ "cniVersion": "0.4.0", "name": "pods", "type": "bridge", "bridge": "cni0", "isGateway": true,
  "ipam": { "type": "host-local", "subnet": "10.88.0.0/24" } }
EOF
cat >containerd.toml <<EOF
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
sandbox_image = "localhost/sandbox:latest"
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$HOME/cni" }
EOF
cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: { KubeletInUserNamespace: true }
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
makeIPTablesUtilChains: false
resolvConf: ""
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: 1Mi }
volumePluginDir: $HOME/volume-plugins
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
EOF

start() { "$@" >"$logs/$1.log" 2>&1 & }
await() {
  local until=$((SECONDS + 240))
  until "$@" >/dev/null 2>&1; do
    if ((SECONDS > until)); then
      echo "the node did not start ($*): see $logs" >&2
      exit 1
    fi
    sleep 2
  done
}

start etcd --data-dir /var/lib/etcd
start containerd --config containerd.toml
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$NODE_ADDRESS" --cert-dir certificates \
  --token-auth-file tokens.csv --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP \
  --service-account-issuer test --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
await kubectl get --raw /readyz
control=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
start kube-controller-manager "${control[@]}" --flex-volume-plugin-dir ~/volume-plugins
start kube-scheduler "${control[@]}"
start kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$NODE_ADDRESS"
await kubectl wait --for condition=Ready node/node
await kubectl get serviceaccount default
kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
kubectl apply -f - <<<'{ "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": { "name": "simulated" }, "handler": "runc" }'
popd >/dev/null

status=0
"$@" || status=$?
kubectl describe pods >"$logs/pods.log"
kubectl logs --all-containers --ignore-errors --prefix --tail 200 --selector app.kubernetes.io/name >>"$logs/pods.log" || true
exit $status

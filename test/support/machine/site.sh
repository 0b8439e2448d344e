#!/bin/bash
# Runs a command on a private network with a name server and a registry; the command may boot machines there. This is
# process 1 of private user, mount, pid, network, IPC, UTS and cgroup namespaces, and writes to memory only, so everything
# ends with it.
#   site.sh <root of the machines> <storage of the base images> <command>...
set -euo pipefail
root=$1 images=$2
shift 2

if [ $$ != 1 ] || [ "$(xargs </proc/self/uid_map)" != '0 0 65536' ] || [ -n "$(ip -o link show up)" ]; then
  echo 'site.sh runs in private namespaces only: use npm test -- machine' >&2
  exit 1
fi

site=/run/site
resolver=$(realpath -m /etc/resolv.conf)
mount -t tmpfs -o mode=755,size=75% tmpfs /run
mkdir -p $site/{root,cgroup,names,tls,tmp,services/{root,upper,work},registry/{upper,work}}
mount --bind -o ro "$root" $site/root
mount -t cgroup2 cgroup2 $site/cgroup

ip link set lo up
# Without an address of its own, a bridge takes that of a machine, and changes it when that one stops.
ip link add site address 02:00:0a:4d:00:01 type bridge
ip address add 10.77.0.1/24 dev site
ip address add 10.77.0.2/24 dev site
ip link set site up
echo 'nameserver 10.77.0.1' >$site/resolv.conf
# Where the file is a link into /run, it has just been hidden.
if [[ $resolver == /run/* ]]; then install -D /dev/null "$resolver"; fi
mount --bind $site/resolv.conf "$resolver"

certify() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 30 "$@" 2>$site/openssl.log; }
certify -subj '/CN=Test site' -keyout $site/tls/ca.key -out $site/tls/ca.pem
certify -subj '/CN=example.com' -keyout $site/tls/key.pem -out $site/tls/cert.pem -CA $site/tls/ca.pem -CAkey $site/tls/ca.key \
  -addext 'subjectAltName=DNS:*.example.com,DNS:*.gateway.example.com' -addext basicConstraints=CA:FALSE

services=$site/services/root
mount -t overlay overlay -o "userxattr,lowerdir=$site/root,upperdir=$site/services/upper,workdir=$site/services/work" $services
mkdir -p $services/{names,registry}
cp -r $site/tls $services/
mount --bind $site/names $services/names
mount -t overlay overlay -o "userxattr,lowerdir=$images,upperdir=$site/registry/upper,workdir=$site/registry/work" $services/registry
for device in null urandom; do
  rm -f $services/dev/$device
  touch $services/dev/$device
  mount --bind -o ro /dev/$device $services/dev/$device
done
cat >$services/registry.yaml <<'YAML'
version: 0.1
log: { level: error, accesslog: { disabled: true } }
storage: { filesystem: { rootdirectory: /registry }, maintenance: { uploadpurging: { enabled: false } } }
http: { addr: '10.77.0.2:443', tls: { certificate: /tls/cert.pem, key: /tls/key.pem } }
YAML
chroot $services docker-registry serve /registry.yaml >$site/registry.log 2>&1 &
# A machine is <name>.example.com. Every other name of that domain is the test itself, and no other domain exists.
# A test can take the other names away through the file `servers` (cloud/names.ts).
touch $services/servers
chroot $services dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --user=root --bind-interfaces --listen-address=10.77.0.1 \
  --servers-file=/servers --pid-file=/dnsmasq.pid \
  --hostsdir=/names --host-record=registry.example.com,10.77.0.2 --address=/example.com/10.77.0.1 --local=/example.com/ --address=/#/
curl --silent --show-error --fail --output /dev/null --retry 30 --retry-connrefused --retry-delay 1 \
  --cacert $site/tls/ca.pem https://registry.example.com/v2/ 2>$site/curl.log || { cat $site/{curl,registry}.log >&2 && exit 1; }

# Not `exec`: process 1 has to collect the orphans.
HOME=$site/tmp TMPDIR=$site/tmp "$@"

#!/usr/bin/env bash
# `npm test -- awkward [<arguments of npm test>]`: runs `npm test` on a copy of this checkout, on a machine that is
# as unlike CI's as we can make it. Needs root, and changes nothing outside its private namespaces.
set -euo pipefail
cd "$(dirname "$0")/.."
[ "$$" = 1 ] || exec unshare --mount --net --pid --fork --kill-child --mount-proc bash scripts/test-awkward.sh "$@"

# No network but loopback, and no IPv6.
ip link set lo up
[ ! -d /proc/sys/net/ipv6 ] || echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6

# Paths have spaces, and are too long for a unix socket.
mount -t tmpfs tmpfs /run
home="/run/Zoë O'Neil"
long="$home/My Projects (2)/a folder with a name that goes on for longer than anybody had thought of"
checkout="$long/dstack node"
mkdir -p "$checkout" "$long/tmp" /run/bin
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - node_modules | tar -xC "$checkout"
chown -R 4711:4711 "$home"

# Only the programs that CONTRIBUTING.md asks for and those of every system, and a WireGuard without an interface.
for program in $(dpkg -L coreutils bash dash grep sed tar gzip | grep /bin/) $(type -P curl c++ as ld); do
  ln -sf "$program" /run/bin/
done
ln -s "$checkout/node_modules/.bin/node" /run/bin/node
cp -r "$(dirname "$(realpath "$(type -P npm)")")/.." /run/npm
ln -s /run/npm/bin/npm-cli.js /run/bin/npm
ln -s /bin/true /run/bin/wg
mount -t tmpfs tmpfs /tmp

# A Docker engine and a proxy, which no test may call.
node --eval "for (const address of [{ path: '/run/docker.sock', writableAll: true }, { host: '127.0.0.1', port: 3128 }])
  net.createServer((socket) => socket.on('error', () => {}).once('data', (data) => {
    fs.appendFileSync('/run/called', String(data).split('\n')[0] + '\n');
    socket.destroy();
  })).listen(address)" &
proxy=http://127.0.0.1:3128
echo "proxy = $proxy" >"$home/.curlrc"

# A user without a name, in a shell of `npm start`, which holds the default ports.
cd "$checkout"
setpriv --reuid 4711 --regid 4711 --clear-groups env -i PATH=/run/bin HOME="$home" TMPDIR="$long/tmp" \
  LC_ALL=tr_TR.UTF-8 TZ=Pacific/Chatham bash -ec '
  umask 077
  node scripts/start.mjs >~/start.log 2>&1 &
  until grep -qsx ready ~/start.log; do kill -0 $! || { cat ~/start.log; exit 1; }; sleep 1; done
  . ~/.dstack-dev/env
  export {http,https,all}_proxy=$0 {HTTP,HTTPS,ALL}_PROXY=$0 NODE_USE_ENV_PROXY=1 OTEL_EXPORTER_OTLP_ENDPOINT=$0
  export NODE_ENV=production RUST_LOG=trace FORCE_COLOR=1 DSTACK_KMS_ADMIN_TOKEN=production
  npm_config_update_notifier=false npm test -- "$@"' "$proxy" "$@" || status=$?

if [ -e /run/called ]; then
  echo "Tests called the machine's Docker engine or proxy:"
  sort /run/called | uniq -c
  exit 1
fi
exit "${status:-0}"

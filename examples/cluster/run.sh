#!/usr/bin/env bash
# Builds the services, and runs them on a KMS and four agents of their own: see examples/cluster/README.md.
set -euo pipefail
example=$(dirname "$0")
bash "$example/build.sh"

system=$(mktemp -d)
trap 'rm -rf "$system"' EXIT
dev=(node "$example/../../bin/dstack.mjs" dev --dir "$system")
for name in payments orders invoices stranger; do dev+=(--compose "$example/$name/docker-compose.yaml"); done

# No container runs here, so the setting for PEM files goes into the agents' own files, which a first start writes.
"${dev[@]}" -- true
for name in orders stranger; do
  printf '\n[identity]\ndirectory = "%s"\n' "$system/apps/$name/svid" >>"$system/apps/$name/dstack.toml"
done
"${dev[@]}" -- node "$example/demo.mjs"

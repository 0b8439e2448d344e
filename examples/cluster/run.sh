#!/usr/bin/env bash
# Builds the services, and runs them on a KMS and four agents of their own: see examples/cluster/README.md.
set -euo pipefail
example=$(dirname "$0")
bash "$example/build.sh"
exec node "$example/../../bin/dstack.mjs" dev \
  --compose "$example/payments/docker-compose.yaml" \
  --compose "$example/orders/docker-compose.yaml" \
  --compose "$example/invoices/docker-compose.yaml" \
  --compose "$example/stranger/docker-compose.yaml" \
  -- node "$example/demo.mjs"

#!/usr/bin/env bash
# Copies the services to build/cluster-example in the current folder, generates their gRPC code, and builds them there.
set -euo pipefail
example=$(cd "$(dirname "$0")" && pwd)
python=${PYTHON:-python3}
if ! command -v go >/dev/null || ! command -v npm >/dev/null || ! "$python" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null; then
  echo 'This example needs npm, Go 1.27, and Python 3.15 with venv.' >&2
  exit 1
fi

mkdir -p build/cluster-example/{dstack,sdk}
cd build/cluster-example
cp -R "$example"/{payments,orders,invoices,stamp.proto,../../proto} .
cp -R "$example"/../../sdk/typescript/{package.json,dist} sdk

echo 'installing the packages of orders …' >&2
[ -x venv/bin/pip ] || "$python" -m venv venv
venv/bin/python -m pip install --quiet --disable-pip-version-check --requirement orders/requirements.txt grpcio-tools==1.86.1

echo 'installing the packages of invoices …' >&2
npm --prefix invoices install --include=dev --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null

echo 'generating the gRPC code …' >&2
printf 'module dstack\ngo 1.27.0\n' >dstack/go.mod
GOBIN="$PWD/bin" go -C payments install tool
PATH="$PWD/bin:$PATH" venv/bin/python -m grpc_tools.protoc -I proto -I . \
  --go_out=. --go-grpc_out=. --python_out=orders --grpc_python_out=orders \
  stamp.proto dstack/guestagent/v1/guest_agent.proto dstack/options/v1/options.proto
PATH="$PWD/invoices/node_modules/.bin:$PATH" venv/bin/python -m grpc_tools.protoc -I . \
  --es_out=invoices --es_opt=target=ts stamp.proto
mv invoices/stamp_pb.ts invoices/stamp-pb.ts

echo 'bundling invoices …' >&2
npm --prefix invoices run --silent build

echo 'compiling payments …' >&2
# Without cgo, the program needs no library in its image.
CGO_ENABLED=${CGO_ENABLED:-0} go -C payments build -buildvcs=false

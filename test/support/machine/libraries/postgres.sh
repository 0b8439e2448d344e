#!/bin/bash
# The server of docs/guides/mutual-tls-libraries.md, which admits the application $PEER_APP_ID as the role `orders`.
set -euo pipefail
export PGDATA=/tmp/data
initdb --no-sync --username=orders >/dev/null
cat postgresql.conf >>$PGDATA/postgresql.conf
cp pg_hba.conf $PGDATA/
sed "s/ORDERS_APP_ID/$PEER_APP_ID/" pg_ident.conf >$PGDATA/pg_ident.conf
node postgres-files.mjs &
until [ -e /run/svid/svid_key.pem ]; do sleep 0.1; done
exec postgres -c listen_addresses='*'

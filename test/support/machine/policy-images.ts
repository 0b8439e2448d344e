// Stand-ins for Docker Hub's `postgres:17` and `haproxy:3.0`, which test machines cannot reach. They have this machine's own programs.
import { execFileSync } from 'node:child_process';
import { copyFileSync, cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { postgresProgram } from '../../../bench/postgres-server.ts';
import { USER } from './enter.ts';

/** What the public image documents: on an empty data folder it makes the database, and runs the initial scripts in their order. */
const ENTRY_POINT = `#!/bin/bash
set -euo pipefail
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  POSTGRES_PASSWORD=$(<"$POSTGRES_PASSWORD_FILE")
  export POSTGRES_PASSWORD
  unset POSTGRES_PASSWORD_FILE
  initdb --no-sync --username=postgres --encoding=UTF8 --pwfile=<(echo "$POSTGRES_PASSWORD")
  pg_ctl --wait --options="$* -c listen_addresses=" start
  psql --username=postgres --command="CREATE DATABASE $POSTGRES_DB"
  for script in /docker-entrypoint-initdb.d/*.sql; do
    psql --set=ON_ERROR_STOP=1 --username=postgres --dbname="$POSTGRES_DB" --file="$script"
  done
  pg_ctl --wait stop
fi
exec postgres "$@" -c listen_addresses='*'
`;

/** Fills a folder for `docker build`, whose targets are `postgres` and `haproxy`. */
export function writePolicyImages(folder: string): void {
  const bin = dirname(postgresProgram('postgres'));
  const [home, root] = [dirname(bin), join(folder, 'root')];
  const programs = ['postgres', 'initdb', 'pg_ctl', 'psql'].map((name) => join(bin, name)).concat('/usr/sbin/haproxy');
  const modules = ['plpgsql.so', 'dict_snowball.so'].map((name) => join(home, 'lib', name));
  for (const path of [...programs, ...modules, `/usr/share/postgresql/${basename(home)}`])
    cpSync(path, join(root, path), { recursive: true, dereference: true });
  // The loader looks into /usr/lib last, so these count only where the base image has no such library.
  mkdirSync(join(root, 'usr/lib'), { recursive: true });
  for (const library of new Set(execFileSync('ldd', programs, { encoding: 'utf8' }).match(/(?<==> )\S+/g)))
    copyFileSync(library, join(root, 'usr/lib', basename(library)));
  writeFileSync(join(root, 'entry-point'), ENTRY_POINT, { mode: 0o755 });
  writeFileSync(
    join(folder, 'Dockerfile'),
    `FROM debian:13-slim AS haproxy
COPY root /
ENTRYPOINT ["/usr/sbin/haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]

FROM haproxy AS postgres
RUN echo 'owner:x:${USER.id}:${USER.id}::/:/bin/false' >>/etc/passwd && mkdir -p -m 1777 /var/run/postgresql
ENV PATH=${bin}:/usr/bin PGDATA=/var/lib/postgresql/data
STOPSIGNAL SIGINT
ENTRYPOINT ["/entry-point"]
`,
  );
}

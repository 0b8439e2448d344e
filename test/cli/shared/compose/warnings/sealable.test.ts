import { expect, it } from 'vitest';
import { readDockerCompose } from '../../../../../src/cli/shared/compose/docker-compose.ts';
import { warningsOf } from '../../../../../src/cli/shared/compose/warnings/all.ts';
import { IMAGE, SOCKET } from '../../../../support/cli/project.ts';

function warnings(keys: object, members: object = {}): string[] {
  const web = { image: IMAGE, volumes: [SOCKET], environment: { X: '${X}' }, ...keys };
  const compose = readDockerCompose(Buffer.from(JSON.stringify({ services: { web } })));
  return warningsOf(compose, { allowed_envs: compose.variables, key_provider: 'kms', ...members });
}

/** The warnings for each place in which a script can stand. */
function everywhere(script: string): string[][] {
  const text = script.replaceAll('$', () => '$$');
  return [
    warnings({ entrypoint: ['sh', '-c'], command: [text] }),
    warnings({ command: `sh -c "${text.replaceAll(/["\\]/g, '\\$&')}"` }),
    warnings({ healthcheck: { test: text } }),
    warnings({}, { pre_launch_script: script }),
  ];
}

it.each([
  'exec app --port "$X" --name="a ${X:-b}" 2>&1',
  'gosu app node --no-warnings app.js "$X"',
  'python -m http.server "$X"',
  'if [[ -n $X && -n "$X" ]]; then app "$X"; fi',
  'echo "$X" | docker login --password-stdin',
  'echo "$X" | python app.py',
  'Y=$X; PGUSER="$X" psql "$Y"',
  'app "$(printf %s "$X")" ${#X} $OTHER',
  'H=$(openssl passwd -6 "$X"); sed -i "s|a|$H|" b',
  'a=(); a+=("$X" b) ; docker login "${a[@]}"',
  'local a=(\n  --name "$X" # (the name)\n); app "${a[@]}"',
  'exec reth node --chain "$X"',
  'chown node "$X"',
  "envsubst '$X' \\$X # $X",
  "cat <<'END'\n$X\nEND",
])('has nothing to say of %j', (script) => {
  expect(everywhere(script).flat()).toEqual([]);
});

it.each<readonly [string, string]>([
  ...[
    '$X',
    'setup\n"$X"',
    'if true; then "$X"; fi',
    'case a in a) "$X";; esac',
    '"/bin/$X"',
    'A=1 sudo -u app timeout 5 "$X"',
    'eval "app --port $X"',
    '[[ "$X" -eq 1 ]]',
    'echo "${!X}"',
    'echo "${list[$X]}"',
    'f(){ eval "$1"; }; f "$X"',
    'read x <<< "$X"; $x',
    '. "$X"',
    'node $X app.js',
    'a=("$X"); "${a[@]}"',
    'a=(["$X"]=1)',
    'a=(b); ("$X")',
    'a=(b "$("$X")")',
    'start.sh node "$X"',
    'start.sh node --require "$X"',
    'start.sh node --future "$X" app.js',
    'node --require a "$X" app.js',
    'wait-for db -- bash -ec "app $X"',
    "sh -c '$X'",
    'echo "$X" | base64 -d | sh',
    'sh <<< "$X"',
    'app "$("$X")"',
    'app `"$X"`',
    'eval "$(echo "$X")"',
    'eval "$(openssl base64 -d <<< "$X")"',
    'Y="$X"; Z="$Y"; "$Z"',
    'for y in "$X"; do "$y"; done',
    'app "$((X + 1))"',
    "cat <<END\nit's\nEND\n$X",
  ].map((script) => [script, 'runs as a command'] as const),
  ['app --port $X', 'expands without quotes'],
  ['app ${Y:-$X}', 'expands without quotes'],
  ['a=($X); app "${a[@]}"', 'expands without quotes'],
  ['env A=$X app', 'expands without quotes'],
  ['export LD_PRELOAD="$X"', 'puts into LD_PRELOAD'],
  ['app > "$X"', 'uses as a file'],
  ['cat >app.conf <<END\nport "$X"\nEND', 'uses as a file'],
])('warns of %j', (script, effect) => {
  for (const said of everywhere(script))
    expect(said).toEqual([expect.stringContaining(`seal X, and so choose X, which a shell ${effect}`)]);
});

it.each(['$(', '`"$(', '"$((', '<<a\n$', 'a$X|', '${', '<(>', 'sh -c $', 'a=(', 'a=($(', 'a node --b '])(
  'ends on a script of many %j',
  (part) => {
    expect(warnings({}, { pre_launch_script: `$X\n${part.repeat(20_000)}` })).toHaveLength(1);
  },
);

it.each(['VAULT_ADDR', 'AWS_ENDPOINT_URL', 'SPIFFE_ENDPOINT_SOCKET', 'POSTGRES_INITDB_ARGS', 'SSH_AUTHORIZED_KEYS'])(
  'knows %s, also when its value has a rule',
  (name) => {
    expect(warnings({ environment: { [name]: '$X' } }, { allowed_envs: ['X: /.*/'] })).toEqual([
      expect.stringContaining(`choose ${name}, which`),
    ]);
  },
);

it.each([
  'PEER_APP_ID',
  'ORDERS_APP_ID',
  'APP_ID',
  'ALLOWED_APP_IDS',
  'peer_app_id',
  'peerAppId',
  'PEER_APP_ID_2',
  'PEER_ID',
  'PEER_SPIFFE_ID',
  'SPIFFE_TRUST_DOMAIN',
  'PEER_CA',
  'ALLOWED_PEERS',
  'EXPECTED_COMPOSE_HASH',
])('says that the host can choose the peer through %s, in each form of Compose', (name) => {
  const values = [`\${${name}}`, `$${name}`, `\${${name}:-ab}`, `\${${name}:?}`, 'ab,${X}'];
  const forms = [...values.flatMap((value) => [{ [name]: value }, [`${name}=${value}`]]), [name], { [name]: null }];
  for (const environment of forms) {
    expect(warnings({ environment })).toEqual([
      expect.stringContaining(`choose ${name}, which decides whom the program trusts`),
    ]);
    expect(warnings({ environment }, { allowed_envs: [] }).join()).not.toContain('anybody can seal');
  }
  expect(warnings({ environment: { [name]: 'ab'.repeat(20) } })).toEqual([]);
});

it('knows a peer by the sealed name, by a SPIFFE ID, in a secret and in a script', () => {
  const trusts = [expect.stringContaining('whom the program trusts')];
  expect(warnings({ environment: { UPSTREAM: '${PEER_APP_ID}' } })).toEqual(trusts);
  expect(warnings({ environment: { UPSTREAM: 'spiffe://example.com/app/${X}' } })).toEqual(trusts);
  const services = { web: { image: IMAGE, volumes: [SOCKET], secrets: ['peer'] } };
  const document = { services, secrets: { peer: { environment: 'PEER_APP_ID' } } };
  const compose = readDockerCompose(Buffer.from(JSON.stringify(document)));
  expect(warningsOf(compose, { allowed_envs: ['PEER_APP_ID'], key_provider: 'kms' })).toEqual(trusts);
  for (const said of everywhere('PEER_APP_ID="$X" app'))
    expect(said).toEqual([expect.stringContaining('puts into PEER_APP_ID')]);
});

it.each(['PEER_ADDRESS', 'MAX_PEERS', 'GITHUB_APP_ID', 'NEXT_PUBLIC_PRIVY_APP_ID', 'WHATSAPP_ID', 'APP_IDLE_SECONDS'])(
  'takes %s for no identity of a peer',
  (name) => {
    expect(warnings({ environment: [name] })).toEqual([]);
  },
);

it.each([
  { allowed_envs: ['DSTACK_AUTHORIZED_KEYS'] },
  { allowed_envs: ['DSTACK_ROOT_PASSWORD'] },
  { allowed_envs: ['DSTACK_ROOT_PUBLIC_KEY'] },
  { pre_launch_script: 'jq -j .ssh_authorized_keys /dstack/user_config >>keys' },
])('says that %j lets the host log in', (members) => {
  expect(warnings({}, members)).toEqual([expect.stringContaining('log in')]);
});

it('takes ENV for an ordinary name, but not BASH_ENV', () => {
  expect(warnings({ environment: ['ENV'] })).toEqual([]);
  expect(warnings({ environment: ['BASH_ENV'] })).toHaveLength(2);
});

it('warns of a rule whose name nothing uses', () => {
  const members = { allowed_envs: ['X', 'PORT: int(1..=5)?'] };
  expect(warnings({ environment: ['PORTS'] }, members)).toEqual([
    expect.stringContaining('a rule for PORT, which neither'),
  ]);
  for (const environment of [['PORT'], { PORT: null }, { A: '${PORT:-1}' }])
    expect(warnings({ environment }, members)).toEqual([]);
  expect(warnings({}, { ...members, pre_launch_script: 'echo "$PORT"' })).toEqual([]);
});

it('warns of a rule without its colon', () => {
  expect(warnings({ environment: ['PORT'] }, { allowed_envs: ['X', 'PORT', 'PORT=int(1..5)'] })).toEqual([
    expect.stringContaining('restricts nothing'),
  ]);
});

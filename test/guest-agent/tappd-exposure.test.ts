import { globSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { parseBindAddress } from '../../src/daemon/config/listener-config.js';
import { ENCLAVE_COMPOSE } from '../../src/guest-agent/app-compose.js';
import { tappdExposure } from '../../src/guest-agent/tappd-exposure.js';

const listener = (address = 'unix:/var/run/tappd.sock') => ({
  address: parseBindAddress(address),
  port: null,
  mode: 0,
});
const of = (members: object, address?: string): Promise<string | null> =>
  tappdExposure({ text: JSON.stringify({ runner: 'docker-compose', ...members }) }, listener(address));
const ofYaml = (text: string, address?: string): Promise<string | null> => of({ docker_compose_file: text }, address);
const service = (lines: string): string => `services:\n  app:\n    image: app\n${lines}\n    restart: always\n`;
const mounting = (source: string): string => service(`    volumes:\n      - ${source}:/mnt`);

const SAFE = [
  '/var/run/dstack.sock',
  '/run/dstack.sock',
  '/run/dstack-evidence',
  '/run/dstack/dstack.sock',
  // Proxies and log collectors mount it, and their applications must keep their older verifiers.
  '/var/run/docker.sock',
  'data',
  'run',
  '.',
  './data',
  '/dstack/persistent/a',
  '/var/lib/a',
  '/var/log',
  '/runner',
  '/etc/ssl/certs/',
  '/tapp',
  './données',
  './data/${NET:-main}',
  '~/data',
];
const UNSAFE = [
  '/var/run/tappd.sock',
  '/run/tappd.sock',
  '/',
  '/run',
  '/run/',
  '/var',
  '/var/run',
  '/var//run/.',
  '/var/run/dstack',
  '/etc/../run',
  '..',
  '../run',
  '/proc',
  '/proc/1/root/run',
  '${DIR:-/var/run}',
  '/run/${NAME}.sock',
  '/run${EMPTY}',
  '$EMPTY/run',
  '~/../run',
  '${PWD}/../run',
  '/var/run/${API:-tappd}.sock',
];

/** The ways to write one mount, as Compose documents. */
function documents(source: string): readonly object[] {
  const around = (volumes: unknown, more = {}): object => ({
    services: {
      first: { image: 'a', command: 'echo "a #b" ]', volumes: ['logs:${LOGS:-/run}:ro'], working_dir: '/' },
      app: { environment: { A: '${A}', B: "it's" }, volumes, tmpfs: ['/run'] },
    },
    volumes: { logs: { name: '${PROJECT}_logs' }, data: null },
    ...more,
  });
  const long = { type: 'bind', source, target: '/run', read_only: true, bind: { propagation: 'rslave' } };
  const list = ['data:/data', `${source}:/mnt:ro`];
  return [
    around(list),
    around([long, 'data:/data']),
    { 'x-list': list, ...around(list) },
    { 'x-mount': long, ...around([long]) },
    around(['v:/mnt'], { volumes: { v: { driver_opts: { type: 'none', o: 'bind', device: source } } } }),
  ];
}

const STYLES: readonly ((document: object) => string)[] = [
  (document) => stringify(document),
  (document) => stringify(document).replaceAll('\n', " # don't mount /run/tappd.sock\r\n\r\n"),
  (document) => stringify(document, { indentSeq: false, indent: 4 }).replaceAll(/^/gm, '  '),
  (document) => stringify(document, { defaultStringType: 'QUOTE_DOUBLE' }),
  (document) => stringify(document, { defaultStringType: 'QUOTE_SINGLE', defaultKeyType: 'PLAIN' }),
  (document) => stringify(document, { collectionStyle: 'flow' }),
  (document) => stringify(document, { collectionStyle: 'flow', lineWidth: 0, flowCollectionPadding: false }),
  (document) => JSON.stringify(document),
  (document) => JSON.stringify(document, null, 2),
];
const spellings = (source: string): string[] => documents(source).flatMap((one) => STYLES.map((style) => style(one)));

describe('a mount, however it is written', () => {
  it.each(SAFE)('of %s does not reach Tappd', async (source) => {
    for (const text of spellings(source)) expect(await ofYaml(text), text).toBeNull();
  });
  it.each(UNSAFE)('of %s may', async (source) => {
    for (const text of spellings(source)) expect(await ofYaml(text), text).toMatch(/mounts|names the socket/);
  });
});

it.each([
  ['an escape', service('    volumes: ["/run/tapp\\x64.sock:/a"]')],
  ['a continued line', service('    volumes:\n      - "/ru\\\n        n:/a"')],
  ['a folded scalar', service('    volumes:\n      - >-\n        /run:/a')],
  ['a source on the next line', service('    volumes:\n      - source:\n          /run\n        target: /a')],
  ['an alias of a scalar', `x-a: &a /run\n${service('    volumes:\n      - { source: *a, target: /a }')}`],
  ['a merged mount', `x-a: &a\n  source: /run\n${service('    volumes:\n      - <<: *a\n        target: /a')}`],
  ['a merged service', `x-a: &a\n  volumes:\n  - /run:/a\n${service('    <<: *a')}`],
  ['a secret', `${service('    secrets: [a]')}secrets:\n  a:\n    file: /run/tappd.sock\n`],
  ['a secret that is a folder', `${service('')}secrets:\n  a:\n    file: /var/run\n`],
  ['a config with a variable', `${service('')}configs:\n  a:\n    file: /run/\${API:-tappd}.sock\n`],
  ['an escaped key', service('    "volume\\x73": [/var/run:/a]')],
  ['an alias as a key', `x-k: &k volumes\n${service('    *k : ["/var/run:/a"]')}`],
  ['a second document', `${service('')}---\n${mounting('/run')}`],
  ...['\r', '\u0085', '\u2028', '\u2029'].map((end) => [
    `a comment that ends with ${encodeURI(end)}`,
    service(`    init: true # a${end}    volumes: [/run:/a]`),
  ]),
  ['a very long name', mounting('a'.repeat(3_000_000))],
  ['an include', `include:\n  - oci://example.com/more\n${service('')}`],
  ['an indented include', `  services: {}\n  include: [more.yaml]`],
  ['another file', service('    extends:\n      file: more.yaml\n      service: a')],
])('%s hides no mount', async (_, text) => {
  expect(await ofYaml(text)).not.toBeNull();
});

it.each([
  ['${CERTS:-./certs}:/certs:ro', null],
  ['${DATA}/db:/var/lib/db', null],
  ['$DATA:/data', null],
  ['${PWD}/:/app', null],
  ['${PWD}/../data:/data', null],
  ['/run/app/${NAME}:/data', null],
  ['${DATA:?unset}:/data', null],
  ['${SOCKET:-/var/run/dstack.sock}:/var/run/dstack.sock', null],
  ['${DIR}:/var/run', 'its Compose file mounts /var/run'],
  ['${DIR-/run}:/mnt', 'its Compose file mounts /run'],
  ['${MOUNT:-/run:/mnt}', 'its Compose file mounts /run'],
  ['{ source: "${DIR}", target: /run }', 'its Compose file mounts /run'],
])('judges the variable in %s by its default and its target', async (mount, reason) => {
  expect(await ofYaml(service(`    volumes:\n      - ${mount}`))).toBe(reason);
});

it('takes neither an anonymous volume nor a label for a mount', async () => {
  const volumes = 'volumes:\n  db:\n    labels:\n      description: Database (main) in /run\n';
  expect(await ofYaml(service('    volumes: [/run]') + volumes)).toBeNull();
});

it('takes neither an embedded file nor an extended service for another Compose file', async () => {
  const configs = 'configs:\n  a:\n    content: |\n      include: [a]\n  b:\n    file: ./b\n';
  expect(await ofYaml(service('    extends:\n      service: a') + configs)).toBeNull();
});

it.each(globSync('{examples,deploy}/**/docker-compose.yaml'))('%s works with older verifiers', async (path) => {
  expect(await ofYaml(readFileSync(path, 'utf8'))).toBeNull();
});

it('judges runners and scripts', async () => {
  expect(await of({ runner: 'nerdctl-compose', docker_compose_file: mounting('data') })).toBeNull();
  expect(await of({ runner: 'nerdctl-compose', docker_compose_file: mounting('/run') })).toContain('mounts /run');
  expect(await of({ runner: 'bash' })).toBeNull();
  expect(await of({ runner: 'bash', bash_script: './app' })).toContain('runner');
  expect(await of({ runner: 'another' })).toContain('runner');
  expect(await of({ pre_launch_script: 'docker login', init_script: null })).toBeNull();
  expect(await of({ pre_launch_script: 'ln /run/tappd.sock a' })).toContain('script');
  expect(await of({ init_script: ['true', 'ln /run/tappd.sock a'] })).toContain('script');
});

it('judges where the agent serves Tappd', async () => {
  expect(await ofYaml(mounting('/srv'))).toBeNull();
  expect(await ofYaml(mounting('/srv'), 'unix:/srv/agent/old')).toContain('mounts /srv');
  for (const address of ['127.0.0.1', 'vsock:3']) expect(await ofYaml(mounting('data'), address)).toContain('network');
  expect(await tappdExposure({ text: '{"runner":"another"}' }, null)).toBeNull();
  expect(await tappdExposure(ENCLAVE_COMPOSE, listener('127.0.0.1'))).toBeNull();
});

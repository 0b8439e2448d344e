import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { readDockerCompose } from '../../../../../src/cli/shared/compose/docker-compose.ts';
import { warningsOf } from '../../../../../src/cli/shared/compose/warnings/all.ts';
import { IMAGE, SOCKET } from '../../../../support/cli/project.ts';

/** A service that gives no cause for a warning but what `keys` and `top` add. */
function warnings(keys: object, top: object = {}, members: object = {}): string[] {
  const web = { image: IMAGE, ...keys, volumes: [SOCKET, ...((keys as { volumes?: unknown[] }).volumes ?? [])] };
  return warningsOfText(JSON.stringify({ ...top, services: { web } }), members);
}

function warningsOfText(text: string, members: object = {}): string[] {
  const compose = readDockerCompose(Buffer.from(text));
  return warningsOf(compose, { allowed_envs: compose.variables, key_provider: 'kms', ...members });
}
const inline = (...lines: string[]) => ({ image: 'mine', build: { dockerfile_inline: lines.join('\n') } });
const config = (content: string) => ({ configs: { a: { content } } });

it.each<[object, object?, object?]>([
  [
    {
      environment: [
        'A',
        'B=${C:-d}',
        'URL=postgres://a:${P}@db',
        'NODE_OPTIONS=--no-warnings',
        'X=$PATH_OF',
        'DOCKER_PASSWORD',
      ],
    },
  ],
  [
    {
      environment: {
        AUTH_TOKEN: 'Bearer ${T}',
        PASSWORD_FILE: '/run/a',
        MAX_TOKENS: 5,
        ALLOW_EMPTY_PASSWORD: 'y',
        PUBLIC_KEY: 'abc',
      },
    },
  ],
  [{ command: 'sh -c "echo $$A"', environment: ['A'], post_start: [{ command: 'a', environment: ['B=$C'] }] }],
  [{ secrets: ['a'] }, { secrets: { a: { environment: 'A' } }, 'x-unused': '$B' }],
  [
    { volumes: ['data:/a', '/b', '/dstack/persistent/c:/c', './app-compose.json:/d', '/run/tappd.sock:/e'] },
    { volumes: { data: null } },
  ],
  [{ devices: ['/dev/net/tun', 'nvidia.com/gpu=all'], security_opt: ['seccomp=unconfined'] }],
  [
    inline(
      `ARG BASE=${IMAGE}`,
      'FROM --platform=linux/amd64 $$BASE AS one',
      'COPY <<END /a',
      'from os import path',
      'END',
      'FROM scratch',
      'COPY --from=one \\',
      ' /a /a',
    ),
  ],
  [{ configs: ['a'], labels: { a: 'text' } }, config('text')],
  [{ configs: ['a'], labels: [`a=${createHash('sha256').update('text').digest('hex')}`] }, config('text')],
  [{ configs: ['a'] }, config('text'), { key_provider: 'local' }],
  [{ configs: ['a'] }, config('text'), { pre_launch_script: 'docker compose down' }],
  [
    { volumes: ['./motd:/a'] },
    { networks: { outer: { external: true } } },
    { pre_launch_script: 'echo >motd; docker network create outer' },
  ],
])('has nothing to say of %j', (...parts) => {
  expect(warnings(...parts)).toEqual([]);
});

it.each<[string, object, object?, object?]>([
  ['image a:1 has no digest', { image: 'a:1' }],
  ['image b has no digest', { pre_start: [{ image: 'b' }] }],
  ['image c has no digest', { volumes: [{ type: 'image', source: 'c', target: '/c' }] }],
  ['image d:1 has no digest', inline('from d:1')],
  ['image e has no digest', inline('FROM scratch', 'RUN --mount=from=e,target=/e a')],
  ['image docker/dockerfile:1 has no digest', inline('# syntax=docker/dockerfile:1', 'FROM scratch')],
  ['not on the machine: app.py', inline('FROM scratch', 'COPY ["app.py", "/"]')],
  ['without --checksum', inline('FROM scratch', 'ADD https://example.com/a /a')],
  ['not on the machine: ./web', { build: './web' }],
  ['names no commit', { build: 'https://example.com/a.git#main' }],

  ['seal A, and so choose part of what runs in services.web.healthcheck.test', { healthcheck: { test: 'curl :$A' } }],
  ['seal A, and so choose part of what runs in services.web.post_start.command', { post_start: [{ command: 'b $A' }] }],
  ['seal A, B, and so choose services.web.cap_add', { cap_add: ['$A', '${B:-c}'] }],
  ['seal A, and so choose services.web.labels.a', { labels: { a: '$A' } }],
  ['seal A, and so choose networks.a.name', {}, { networks: { a: { name: '$A' } } }],
  ['seal A, and so choose name', {}, { name: '$A' }],
  ['seal A, and so choose the file of configs.a', {}, { configs: { a: { environment: 'A' } } }],
  ['seal A, and so choose part of the file in configs.a.content', {}, config('$A')],
  ['seal A, and so choose the name and the value', { environment: ['B$A=1'] }],
  [
    'seal A, and so choose NODE_OPTIONS, which loads code',
    { environment: { NODE_OPTIONS: '--max-old-space-size=$A' } },
  ],
  ['seal PYTHONPATH, and so choose PYTHONPATH', { environment: ['PYTHONPATH'] }],
  ['seal A, and so choose LD_PRELOAD', { pre_stop: [{ command: 'a', environment: ['LD_PRELOAD=$A'] }] }],
  ['which a shell runs', { command: ['sh', '-c', '$$A'], environment: ['A'] }],
  ['whom the program trusts', { environment: ['DSTACK_SIMULATOR_ENDPOINT'] }],
  [
    'seal A, and so choose services.web.build.args',
    { build: { dockerfile_inline: 'FROM scratch', args: ['A'] }, environment: ['A'] },
  ],
  ["seal HOME, which the machine's start script", { environment: { A: '$HOME' } }],
  ["seal COMPOSE_FILE, which the machine's start script", {}, {}, { allowed_envs: ['COMPOSE_FILE'] }],

  [
    'environment.DB_PASSWORD: what looks like a secret is written out, and will be public',
    { environment: { DB_PASSWORD: 'hunter2' } },
  ],
  ['can be read by the host', { environment: ['API_KEY=${A:-hunter2}'] }, {}, { public_tcbinfo: false }],
  ['environment.URL: what looks', { environment: ['URL=redis://:hunter2@db'] }],
  ['web.command: what looks', { command: ['redis-server', '--requirepass', 'hunter2'] }],
  ['configs.a.content: what looks', {}, config('[a]\nadmin_token = "hunter2"\n')],
  ['the script that runs before Compose: what looks', {}, {}, { pre_launch_script: 'export TOKEN=hunter2\n' }],

  ['a second boot keeps the old file', { configs: ['a'] }, config('text')],
  ['read_only', { read_only: true, secrets: ['a'] }, { secrets: { a: { environment: 'A' } } }],

  [
    './a is not measured, and is not on the machine',
    { volumes: ['./a:/a'] },
    {},
    { pre_launch_script: 'echo ./another' },
  ],
  ['~/a is not measured', { volumes: [{ type: 'bind', source: '~/a', target: '/a' }] }],
  ['/dstack/a is not measured', { volumes: ['/dstack/a:/a'] }],
  ['env_file: .env is not measured', { env_file: [{ path: '.env' }] }],
  ['label_file: a is not measured', { label_file: 'a' }],
  ['extends: a.yaml is not measured', { extends: { file: 'a.yaml', service: 'a' } }],
  ['security_opt: a.json is not measured', { security_opt: ['seccomp:a.json'] }],
  ['include: a.yaml is not measured', {}, { include: [{ path: ['a.yaml'] }] }],
  ['configs.a: ./a is not measured', {}, { configs: { a: { file: './a' } } }],
  ["volumes.a: /srv is the machine's path", {}, { volumes: { a: { driver_opts: { o: 'bind', device: '/srv' } } } }],
  ["not on the machine's encrypted disk", {}, { volumes: { a: { driver_opts: { type: 'nfs', device: ':/a' } } } }],
  ['volumes.a: external', {}, { volumes: { a: { external: true } } }],
  ['internal.address', { volumes: ['/var/run/dstack:/run/dstack'] }],
  ['as root of the machine', { volumes: ['/var/run/docker.sock:/a'] }],
  ['comes from the host', { volumes: ['./user_config:/a'] }],
  ['only from upstream dstack 0.6.4 on', { volumes: ['/dstack/.host-shared/.sealed-env:/a'] }],
  ['none of the files that a host can deliver', { volumes: ['/dstack/.host-shared/mine:/a'] }],
  ["all of the application's keys", { volumes: ['/dstack/persistent/../.host-shared/.appkeys.json:/a'] }],
])('says: %s', (warning, ...parts) => {
  const said = warnings(...parts).filter((line) => !line.includes('too new'));
  expect(said).toEqual([expect.stringContaining(warning)]);
  expect(warnings(...parts).join()).not.toContain('hunter2');
});

it('says a thing once, and follows extends and aliases', () => {
  const text = 'x-a: &a {user: $A}\nservices: {a: {image: one, <<: *a}, b: {extends: a}}';
  expect(warningsOfText(text)).toEqual([
    expect.stringContaining('service a, b: image one has no digest'),
    'anybody can seal A, and so choose services.a.user, services.b.user',
    expect.stringContaining('no service can get keys'),
  ]);
});

it.each(['examples/hello', 'examples/python', 'examples/site', 'deploy/kms'])(
  '%s has no warning once its image has a digest',
  (folder) => {
    const text = readFileSync(new URL(`../../../../../${folder}/docker-compose.yaml`, import.meta.url), 'utf8');
    const filled = text.replaceAll(/^( +image:).*/gm, `$1 ${IMAGE}`).replaceAll(/<[a-zA-Z][^>\n]*>/g, 'example.com');
    expect(warningsOfText(filled)).toEqual([]);
  },
);

it.each([
  [{ pull_policy: 'daily' }, 'services.web.pull_policy'],
  [{ networks: { default: { interface_name: 'eth1' } } }, 'services.web.networks.*.interface_name'],
  [{ volumes: [{ type: 'image', source: IMAGE, target: '/a' }] }, 'services.web.volumes.*.type'],
  [{ pre_start: [{ command: 'true' }] }, 'services.web.pre_start'],
])('warns that a guest’s Compose lacks %j', (keys, place) => {
  expect(warnings(keys)).toEqual([`${place}: too new for the Compose 2.26 of dstack's OS images`]);
});

it.each<[object, object?]>([
  [{ healthcheck: { test: '$$X' } }],
  [{ command: ['sh', '-c', 'echo "$$X" | sh'] }],
  [{ command: ['sh', '-c', '. "$$X"'] }],
  [{ command: ['sh', '-c', 'python3 -c "$$X"'] }],
  [{ command: ['sh', '-c', 'LD_PRELOAD=$$X app'] }],
  [{ secrets: [{ source: 'a', target: '/etc/ld.so.preload' }] }, { secrets: { a: { environment: 'X' } } }],
])('sees that %j runs a sealed value', (keys, top = {}) => {
  expect(warnings({ environment: ['X'], ...keys }, top)).toEqual([expect.stringContaining('anybody can seal X')]);
});

it('reads a variable in !!binary, as Compose does', () => {
  const text = `services: {web: {image: "${IMAGE}", volumes: ["${SOCKET}"], user: !!binary ${btoa('${X}')}}}`;
  expect(warningsOfText(text)).toEqual(['anybody can seal X, and so choose services.web.user']);
});

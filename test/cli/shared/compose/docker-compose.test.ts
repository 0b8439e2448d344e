import { describe, expect, it } from 'vitest';
import { interpolate } from '../../../../src/cli/shared/compose/template.ts';
import { readDockerCompose } from '../../../../src/cli/shared/compose/docker-compose.ts';
import { composeConfig, needsCompose } from '../../../support/cli/real-compose.ts';
import { scratch } from '../../../support/native/addon.ts';

const read = (text: string) => readDockerCompose(Buffer.from(text));
const service = (keys: string, rest = ''): string => `services:\n  web: {image: a, ${keys}}\n${rest}`;

const REFUSED = [
  ['services:\n\ta: {}', 'line 2'],
  ['services: {a: {}, a: {}}', 'a is there twice'],
  ['services: {a: 1}', 'services.a must be a mapping'],
  ['services: &a {a: *a}', 'contains itself'],
  ['services:\n  a:\n    image:\u00a0a\n    user: b', 'non-breaking space'],
  ['services:\n  a:\n    environment:\n      A:\u00a0b', 'non-breaking space'],
  ['```yaml\nservices: {}', 'Markdown'],
  ['runner: bash', 'it has no services'],
  ['service: {a: {image: a}}', 'did you mean services?'],
  ['services: {a: {user: b}}', 'neither image nor build'],
  [service('enviroment: [A]'), 'unknown key enviroment; did you mean environment?'],
  [service('healthcheck: {intervall: 1s}'), 'healthcheck has the unknown key'],
  [service('healthcheck: {interval: 10}'), 'a duration'],
  [service('healthcheck: {test: [curl]}'), 'must begin with CMD'],
  [service('environment: {1: a}'), 'a key must be text'],
  [service('environment: ["A = b"]'), 'write NAME=value'],
  [service('environment: ["A=${B"]'), 'closing brace'],
  [service('user: 1000'), 'put it in quotes'],
  [service('privileged: sure'), 'true or false'],
  [service('mem_limit: 1Gi'), 'a size'],
  [service('mem_reservation: 1.5'), 'a whole number'],
  [service('command: python -c print(1)'), 'no ( outside them'],
  [service('mem_limit: 1g, deploy: {resources: {limits: {cpus: 1}}}'), 'different values'],
  [service('build: {context: ., ssh: [key]}'), 'default or id=path'],
  [service('', 'include: [{path: {a: b}}]'), 'include[0].path must be'],
  [service('ports: ["localhost:80:80"]'), 'ports[0] must be a port mapping'],
  [service("command: echo it's"), 'quotes are closed'],
  [service('volumes: ["/a::/b"]'), 'must be a mount'],
  [service('volumes: ["data:/data"]'), 'uses data, which is not under the top-level key volumes'],
  [service('networks: [inner]'), 'uses inner'],
  [service('secrets: [constructor]'), 'uses constructor'],
  [service('depends_on: [db]'), 'depends on db'],
  [service('links: [db]', '  db: {image: a, profiles: [debug]}'), 'only a profile starts'],
  [service('depends_on: [db]', '  db: {image: a, network_mode: "service:web"}'), 'wait for each other: web, db'],
  [service('container_name: one', '  db: {extends: web}'), 'same container_name'],
  [service('extends: db', '  db: {extends: web}'), 'leads back'],
  [service('network_mode: host, networks: [default]'), 'both network_mode and networks'],
  [service('mem_limit: 1g, deploy: {resources: {limits: {memory: 2g}}}'), 'different values'],
  [service('', 'configs: {a: {content: b, environment: C}}'), 'exactly one of'],
] as const;

const ACCEPTED = `version: "3"
x-base: &base {image: "a:\${TAG:-1}", restart: no, x-note: {any: thing}}
services:
  web:
    <<: [*base, {tty: yes}]
    command: sh -c "echo it's $$HOME \${GREETING:+$WORD}" && echo don't
    ports: [80, "8000-8010:80", "[::1]:53:53/udp", "127.0.0.1::81", {target: 82, published: "83"}]
    volumes: ["gone:/x", "/b:/x", /anonymous, "data:\${TARGET:-/d}:ro", "\${SOURCE:-/s}:/s"]
    environment: {A: , B: 1.5, C: true, D: 2001-01-01, $KEY: literal}
    dns: [1.1.1.1, 1.1.1.1]
    mem_limit: 1g
    deploy: {resources: {limits: {memory: 1024m}}}
    depends_on: {debug: {condition: service_started, required: false}}
    networks: [default]
    privileged: \${RIGHTS:-false}
  worker: {extends: web, networks: !reset [], network_mode: host, depends_on: [web], ports: !override [90]}
  debug: {image: a, profiles: [debug], depends_on: [nothing]}
volumes: {data: }
`;

it.each(REFUSED)('refuses %j', (text, reason) => {
  expect(() => read(text)).toThrow(reason);
});

it.each([
  [service('extends: db'), 'extends names db, which is not under services'],
  [service('group_add: [a, a]'), 'group_add[1] repeats an earlier entry'],
  [service('', 'volumes: {a/b: }'), 'has the name "a/b", which may have only letters'],
  [service('volumes: [{target: /a}]'), 'volumes[0] needs type'],
  [service('environment: ["A=${B:-c"]'), 'closing brace'],
  [service('ports: [80/http]'), 'must be a port mapping'],
  [service('ports: ["80:0"]'), 'must be a port mapping'],
  [service('', 'volumes: {a: {external: true, driver: local}}'), 'is external, so it cannot have driver'],
  [service('build: {dockerfile: a, dockerfile_inline: b}'), 'both dockerfile and dockerfile_inline'],
  [service('container_name: one, deploy: {replicas: 2}'), 'cannot have several replicas'],
  [service('volumes: [{type: bind, target: /a}]'), 'a bind mount without a source'],
  [service('gpus: [{count: 1, device_ids: [a]}]'), 'both count and device_ids'],
  [service('platform: linux/amd64, build: {platforms: [linux/arm64]}'), 'must list the platform of the service'],
  [service('tmpfs: ["/a:size=1m"], volumes: ["/b:/a"]'), 'mounts /a under both tmpfs and volumes'],
  [service('labels: !!set {a}'), 'take out this tag'],
  [service('<<: [a]'), '<< takes mappings only'],
  [']', 'line 1, column 1: Unexpected flow-seq-end token'],
])('names the mistake in %j', (text, reason) => {
  expect(() => read(text)).toThrow(reason);
});

it('resolves extends, and takes no variable from a key', () => {
  const { services, variables } = read(ACCEPTED);
  expect(services.get('worker')).toMatchObject({ image: 'a:${TAG:-1}', ports: [90] });
  expect(variables).toEqual(['A', 'GREETING', 'RIGHTS', 'SOURCE', 'TAG', 'TARGET', 'WORD']);
});

it.each([
  'services: {a: {image: a, environment: [hunter2: "x"y]}}',
  'services: {a: {image: a, command: "\\qhunter2"}}',
  'services: {a: {image: a, environment: {A: *hunter2}}}',
  'services:\n  a:\n    user: |hunter2\n',
  service('environment: ["A=hunter2${"]'),
])('quotes no value of %j', (text) => {
  expect(() => read(text)).toThrow(/^(?!.*hunter)/s);
});

describe('limits hold for the expanded document', () => {
  const lines = (count: number, line: (at: number) => string): string =>
    Array.from({ length: count }, (_, at) => `${line(at)}\n`).join('');
  const long = `x-a: &a\n${lines(2000, (at) => `- A${at}`)}services:\n  s: {image: a, environment: *a}\n`;

  it.each([
    ['aliases of a list', long + lines(990, (at) => `  s${at}: {image: a, environment: *a}`), 'values'],
    ['extends', long + lines(990, (at) => `  s${at}: {extends: s}`), 'values'],
    ['aliases of aliases', `x-0: &a0 a\n${lines(40, (at) => `x-${at + 1}: &a${at + 1} [*a${at}, *a${at}]`)}`, 'values'],
    ['aliases of a text', `x-a: &a ${'a'.repeat(200_000)}\nx-b: [${'*a,'.repeat(11)}]`, '2 MiB'],
    ['brackets', '['.repeat(200_000), 'deeper'],
    ['brackets through aliases', `x-0: &a0 a\n${lines(70, (at) => `x-${at + 1}: &a${at + 1} [*a${at}]`)}`, 'deeper'],
    // The unknown alias is never read, because the merge before it is refused.
    [
      'merges',
      `x-a: &a\n${lines(1000, (at) => `  a${at}: b`)}${lines(100, (at) => `x-${at}: {<<: *a}`)}x-b: *b`,
      'values',
    ],
    [
      'a chain of extends',
      `services:\n${lines(65, (at) => `  s${at}: {extends: s${at + 1}}`)}  s65: {image: a}`,
      'more than 64 extends',
    ],
    ['defaults of variables', service(`user: "${'${A:-'.repeat(33)}${'}'.repeat(33)}"`), 'nested deeper than 32'],
    ['bytes', service('').padEnd(256 * 1024 + 1, '#'), 'larger than 256 KiB'],
    ['signs', `[${'a,'.repeat(100_000)}]`, 'words and signs'],
    ['documents', `${service('')}---\n${service('')}`, 'second YAML document at line 3'],
  ])('%s', (_name, text, reason) => {
    expect(() => read(text)).toThrow(reason);
  });
});

describe('Compose itself', { timeout: 120_000 }, () => {
  it('refuses the same files, and takes the same variables', async (context) => {
    needsCompose(context, 'the checks of dstack init');
    const cwd = await scratch();
    expect(REFUSED.filter(([text]) => composeConfig(text, cwd) !== null)).toEqual([]);
    expect(composeConfig(ACCEPTED, cwd)).not.toBeNull();
    expect(read(ACCEPTED).variables).toEqual(
      expect.arrayContaining(Object.keys(composeConfig(ACCEPTED, cwd, ['--variables']))),
    );
  });

  it('interpolates alike', async (context) => {
    needsCompose(context, 'the interpolation of dstack run');
    const values: Record<string, string> = { SET: 'a', EMPTY: '' };
    const texts = ['SET', 'EMPTY', 'UNSET'].flatMap((name) => [
      `$${name}.$$${name} $ $1 \${${name}}}`,
      ...[':-', '-', ':+', '+'].flatMap((sign) =>
        ['', 'b', '${SET:-c}d', '{"e":{}x}'].map((other) => `<\${${name}${sign}${other}}>`),
      ),
    ]);
    const { services } = composeConfig(service(`command: ${JSON.stringify(texts)}`), await scratch(), [], values);
    expect(texts.map((text) => interpolate(text, (name) => values[name]))).toEqual(services.web.command);
  });
});

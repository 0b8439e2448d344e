// The findings that stop `dstack init` for production, and those that stay warnings.
import { readdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { DIGEST, IMAGE, newRoot, osImage, project, SOCKET } from '../../support/cli/project.ts';
import { refusedWith } from '../../support/refused-with.ts';

const production = { rootCa: newRoot(), osImage };
const HOST_FILE = '/dstack/user_config';
const SEALED = '/dstack/.host-shared/.decrypted-env';

interface Rest {
  readonly top?: object;
  readonly others?: object;
  readonly settings?: string;
  readonly script?: string;
}

function application(keys: object, { top, others, settings = '', script }: Rest = {}) {
  const services = { web: { image: IMAGE, volumes: [SOCKET], ...keys }, ...others };
  return project({
    'compose.yaml': JSON.stringify({ ...top, services }),
    'dstack-app.toml': script === undefined ? settings : 'allowed_envs = ["X"]\npre_launch_script = "start.sh"',
    'start.sh': script ?? '',
  });
}
const shell = (script: string) => ({ environment: ['X'], command: ['sh', '-c', script.replaceAll('$', () => '$$')] });
const inline = (text: string) => ({ image: 'mine', build: { dockerfile_inline: text } });
const fromHost = (target: string, keys: object = {}) => ({ volumes: [`${HOST_FILE}:${target}`], ...keys });
const NFS = { top: { volumes: { nfs: { driver_opts: { type: 'nfs', device: ':/a' } } } } };

it.each<[string, object, Rest?]>([
  ['services.web.image', { image: 'web:1' }],
  ['services.web.image', { image: `\${X:-${IMAGE}}` }],
  ['services.web.image', { ...inline('FROM scratch'), pull_policy: 'always' }],
  ['services.web.image', { image: 'mine' }, { others: { b: { ...inline('FROM scratch'), profiles: ['never'] } } }],
  ['services.web.pre_start', { pre_start: [{ image: 'b' }] }],
  ['services.web.volumes', { volumes: [{ type: 'image', source: 'c', target: '/c' }] }],
  ['services.web.build', inline('FROM base:1')],
  ['services.web.build', inline('FROM scratch\nADD https://example.com/a /a')],
  ['services.web.build', { build: '.' }],
  ['services.web.build', { build: 'https://example.com/a.git#main' }],
  ['services.web.build', { build: { dockerfile_inline: 'FROM scratch', cache_from: ['a'] } }],
  ['services.web.build', { build: { dockerfile_inline: 'FROM scratch', args: ['X'] }, environment: ['X'] }],
  ['services.web.provider', { provider: { type: 'a' } }],
  ['services.web.models', { models: ['a'] }, { top: { models: { a: { model: 'a' } } } }],
  ['services.web.environment.NODE_OPTIONS', { environment: ['NODE_OPTIONS'] }],
  ['services.web.environment.LD_PRELOAD', { environment: { LD_PRELOAD: '/lib/$X' } }],
  ['services.web.environment', { environment: ['${X}'] }],
  ['services.web.environment.X', shell('app $X; eval "$X"')],
  ['services.web.environment.X', shell('app $X; Y="$X"; app $Y; Z="$Y"; "$Z"')],
  ['services.web.environment.X', shell('LD_PRELOAD="$X" app; app > "$X"')],
  ['services.web.command', { command: ['app', '$X'] }],
  ['services.web.healthcheck', { healthcheck: { test: 'curl :$X' } }],
  ['services.web.post_start', { post_start: [{ command: 'a $X' }] }],
  ['services.web.privileged', { privileged: '${X}' }],
  ['services.web.volumes', { volumes: ['/dstack/persistent/${X}:/a'] }],
  [
    'services.web.secrets',
    { secrets: [{ source: 'a', target: '/etc/ld.so.preload' }] },
    { top: { secrets: { a: { environment: 'X' } } } },
  ],
  ['configs.a', {}, { top: { configs: { a: { content: '$X' } } } }],
  ['configs.a', {}, { top: { configs: { a: { environment: 'X' } } } }],
  ['pre_launch_script', {}, { script: 'eval "$X"' }],
  ['allowed_envs.DOCKER_HOST', {}, { settings: 'allowed_envs = ["DOCKER_HOST"]' }],
  ['allowed_envs.BASH_ENV', {}, { settings: 'allowed_envs = ["BASH_ENV"]' }],
  ['include', {}, { top: { include: ['https://example.com/a.git'] } }],
  ['services.web.extends', { extends: { file: HOST_FILE, service: 'a' } }],
  ['services.web.env_file', { env_file: HOST_FILE }],
  ['services.web.env_file', { env_file: '/dstack/.host-shared/.sealed-env' }],
  ['services.web.env_file', { env_file: SEALED }, { settings: 'allowed_envs = ["NODE_OPTIONS"]' }],
  ['services.web.volumes', { volumes: ['/var/run/docker.sock:/a'] }],
  ['services.web.volumes', { volumes: ['/:/host'] }],
  ['volumes.a', {}, { top: { volumes: { a: { driver_opts: { o: 'bind', device: '/run' } } } } }],
  ['services.web.use_api_socket', { use_api_socket: true }],
  ['services.web.volumes', fromHost('/app/s.js', { command: 'node /app/s.js' })],
  ['services.web.volumes', fromHost('/app/s.js', { working_dir: '/app', entrypoint: ['node'], command: ['s.js'] })],
  ['services.web.volumes', fromHost('/a', { healthcheck: { test: ['CMD', '/a'] } })],
  ['services.web.volumes', fromHost('/a', { post_start: [{ command: 'sh /a' }] })],
  ['services.web.volumes', fromHost('/a.so', { environment: { LD_PRELOAD: '/a.so' } })],
  ['services.web.volumes', fromHost('/etc/ld.so.preload')],
  ['services.web.volumes', { volumes: ['/dstack/.host-shared:/app'], command: 'node /app/s.js' }],
  ['services.web.volumes', { volumes: ['.:/app'], command: 'sh /app/user_config' }],
  ['services.web.volumes', { volumes: ['nfs:/app/'], command: 'node /app/s.js' }, NFS],
  ['services.web.volumes', { volumes: ['nfs:/usr'] }, NFS],
  ['services.web.volumes', { volumes: ['./a:/a'], command: 'sh /a' }, { script: 'cp user_config a' }],
  [
    'services.web.configs',
    { configs: [{ source: 'c', target: '/app/s.js' }], command: 'node /app/s.js' },
    { top: { configs: { c: { file: HOST_FILE } } } },
  ],
  [
    'services.web.secrets',
    { secrets: ['a'], command: 'sh /run/secrets/a' },
    { top: { secrets: { a: { environment: 'X' } } } },
  ],
  ['services.web.command', shell('git clone "$X" /a && node /a/s.js')],
  ['services.web.command', shell('pip install "$X" && python a.py')],
  ['services.web.command', shell('curl -o /tmp/a.js "$X" && node /tmp/a.js')],
  ['services.web.command', shell('echo "$X" | base64 -d > /a; sh /a')],
  ['services.web.build', inline(`FROM ${IMAGE}\nRUN curl https://example.com | sh`)],
  ['pre_launch_script', {}, { script: `. ${HOST_FILE}` }],
  ['pre_launch_script', {}, { script: 'source .host-shared/.user-config' }],
  ['pre_launch_script', {}, { script: 'cp user_config docker-compose.override.yaml' }],
  ['pre_launch_script', {}, { script: 'docker run --rm alpine:latest' }],
  ['pre_launch_script', {}, { script: 'docker run "$X"' }],
  ['pre_launch_script', {}, { script: 'curl -s http://example.com/a.sh | bash' }],
])('refuses %s in %j, except in development or where it is listed', async (place, keys, rest) => {
  const p = await application(keys, rest);
  const before = readdirSync(p.folder);
  const refusal = await p.init({ ...production, force: true, output: p.at('out') }).catch((error: Error) => error);
  expect(refusal).toEqual(refusedWith('REFUSED', `\n  ${place}: `));
  expect(readdirSync(p.folder)).toEqual(before);

  p.enterDevelopment('ee'.repeat(32));
  expect((await p.init({ output: p.at('dev') })).warnings).not.toEqual([]);
  await expect(p.init(production)).rejects.toThrow(place);

  const remedy = String(refusal).split('\n').at(-1)?.trim();
  expect(remedy?.replaceAll(/#[^"]+|, "[^"]+"/g, '')).toBe(`insecure_unmeasured = ["${place}"]`);
  p.write('dstack-app.toml', `${remedy}\n${p.read('dstack-app.toml')}`);
  expect((await p.init(production)).written).toHaveLength(2);
  expect(p.read('app-compose.json')).not.toContain('insecure_unmeasured');
});

it.each<[object, Rest?]>([
  [{ environment: ['PEER_APP_ID', 'VAULT_ADDR', 'SSH_AUTHORIZED_KEYS', 'DOCKER_GID', 'LD_SDK_KEY'] }],
  [{ environment: { DB_PASSWORD: 'hunter2' } }],
  [{ image: `\${X}/web${DIGEST}` }],
  [{ ports: ['${X}:80'], labels: { a: '$X' }, mem_limit: '$X', healthcheck: { interval: '$X' } }],
  [{}, { top: { name: '$X', networks: { a: { name: '$X' } } } }],
  [shell('app $X > "$X"')],
  [shell('PEER_APP_ID="$X" app')],
  [{}, { script: 'app $X' }],
  [{ build: `https://example.com/a.git#${'ab'.repeat(20)}` }],
  [{ volumes: [`${HOST_FILE}:/a`, './data:/b', '/etc/localtime:/c'] }],
  [{ env_file: SEALED, environment: ['X'] }],
  [fromHost('/a', { command: 'node s.js /a' })],
  [fromHost('/a', { command: '--config /a' })],
  [fromHost('/a', { command: 'dstack run --sealed-env /a -- node s.js' })],
  [{ volumes: ['nfs:/data'], ...shell('chown node /data; exec node /app/s.js /data') }, NFS],
])('only warns of %j %j', async (keys, rest = {}) => {
  const { written, warnings } = await (await application(keys, rest)).init(production);
  expect([written.length, warnings.length > 0]).toEqual([2, true]);
});

it('takes an image that the file builds for measured', async () => {
  const p = await application({ image: 'mine' }, { others: { b: inline(`FROM ${IMAGE}`) } });
  expect((await p.init(production)).warnings).toEqual([]);
});

it('accepts only the listed places, however many there are, and refuses an entry that has no effect', async () => {
  const names = Array.from({ length: 60 }, (_, at) => `s${at}`);
  const others = Object.fromEntries(names.map((name) => [name, { image: name }]));
  const p = await application({}, { others });
  await expect(p.init(production)).rejects.toThrow('and 10 more');
  const list = (...places: string[]) => p.write('dstack-app.toml', `insecure_unmeasured = ${JSON.stringify(places)}`);
  const places = names.map((name) => `services.${name}.image`);
  list('services', 'services.s59', ...places.slice(0, -1));
  await expect(p.init(production)).rejects.toThrow(
    /written\n {2}services.s59.image: [^\n]*\n.*lists services, services.s59, which.*\nTo get an image's.*\nFix/,
  );
  list('services.web.image', ...places);
  await expect(p.init(production)).rejects.toEqual(refusedWith('REFUSED', 'lists services.web.image, which'));
  list(...places);
  expect((await p.init(production)).written).toHaveLength(2);
});

const pasted = (refusal: unknown): string => `${String(refusal).split('\n').at(-1)?.trim()}\n`;
const [PIP, OTHER_PIP, PIPE] = ['pip install a', 'pip install b', 'curl https://user:hunter2@example.com | sh'];
const [SAVE, FEED] = ['curl -o /model https://example.com/a', 'curl https://example.com/a | load'];
const mounts = (...sources: string[]) => ({ volumes: sources.map((source, at) => `${source}:/m${at}`) });

it.each<[object, object[]]>([
  [{ image: 'web:1' }, [{ image: 'web:latest' }, { image: 'other:1' }]],
  [shell(PIP), [shell(OTHER_PIP), shell(`${PIP}; ${OTHER_PIP}`), shell(`${PIP}; ${PIPE}`)]],
  [shell(PIPE), [shell(`${PIPE}; curl https://example.org | sh`)]],
  [shell(SAVE), [`sh /model`, 'eval "$(cat /model)"', 'cp /model /usr/bin/a'].map((run) => shell(`${SAVE}; ${run}`))],
  [shell(FEED), [shell('curl https://example.com/a | sh'), shell(`curl https://example.org/b | load; ${FEED}`)]],
  [{ command: ['app', '$X'] }, [{ command: ['app', '$X', '$Y'] }]],
  [{ image: 'web:1' }, [{ image: 'web:$X' }]],
  [mounts('/var/run/docker.sock'), [mounts('/var/run/docker.sock', '/')]],
  [inline('FROM base:1'), [inline('FROM base:1\nFROM other:1'), inline('FROM base:1\nADD https://example.com/a /a')]],
])('the waiver for %j accepts no other finding at its place', async (keys, later) => {
  const p = await application(keys);
  const refusal = await p.init(production).catch(String);
  expect(refusal).not.toContain('hunter2');
  for (const changed of later) {
    const next = await application(changed, { settings: pasted(refusal) });
    const again = await next.init(production).catch(String);
    expect(again).toContain('\n  services.web.');
    next.write('dstack-app.toml', pasted(again));
    expect((await next.init(production)).written).toHaveLength(2);
  }
});

it('an entry that names only a place keeps the findings of the previous version, and accepts no later one', async () => {
  const [both, byPlace] = [shell(`${PIP}; ${PIPE}`), 'insecure_unmeasured = ["services.web.command"]'];
  const p = await application(both, { settings: byPlace });
  p.write('dstack-app.toml', pasted(await p.init(production).catch(String)));
  await p.init(production);
  p.write('dstack-app.toml', byPlace);
  expect((await p.init(production)).written).toEqual([]);
  const upgraded = async (keys: object) => {
    p.write('compose.yaml', JSON.stringify({ services: { web: { image: IMAGE, ...keys } } }));
    return p.init({ ...production, force: true });
  };
  await expect(upgraded(shell(OTHER_PIP))).rejects.toThrow('packages that pip downloads');
  expect((await upgraded(shell(`${PIP}; app; ${PIPE}`))).written).toHaveLength(2);
  const first = await application(shell(PIP), { settings: byPlace });
  expect((await first.init(production)).written).toHaveLength(2);
});

it.each<[object, Rest?]>([
  [{ command: ['sh', '-c', 'exec app --data $HOME/data'] }],
  [{ environment: { PATH: '/app/bin:${PATH}' } }],
  [{ environment: ['DOCKER_HOST'] }],
  [{}, { top: { configs: { a: { content: 'path = $PATH' } } } }],
])("lets nobody seal a name of the machine's start script because of %j %j", async (keys, rest = {}) => {
  const p = await application(keys, rest);
  expect((await p.init(production)).warnings).toEqual([expect.stringMatching(/write \$\$(HOME|PATH|DOCKER_HOST)\./)]);
  expect(p.members()['allowed_envs']).toEqual([]);
});

it.each(['\u0085', '\u2028', '\u2029'])(
  'refuses %j, after which Compose reads a comment as YAML',
  async (character) => {
    const p = await project({
      'compose.yaml': `services:\n  web:\n    image: ${IMAGE} # a${character}    privileged: true\n`,
    });
    await expect(p.init(production)).rejects.toThrow(/U\+(0085|202[89]) at line 3, column \d+, where Compose begins/);
  },
);

it('names a missing provider and a missing OS image at once, and changes no earlier file', async () => {
  const p = await application({}, { settings: 'key_provider = "local"' });
  await expect(p.init()).rejects.toEqual(refusedWith('REFUSED', 'add key_provider_id'));
  await expect(p.init()).rejects.toThrow(/key_provider_id.*\n.*add --os-image[^\n]*$/);
  p.write('dstack-app.toml', `key_provider = "local"\nkey_provider_id = "${'ab'.repeat(32)}"`);
  await p.init({ osImage });
  const files = () => readdirSync(p.folder).map((name) => [name, name === 'dstack-app.toml' || p.read(name)]);
  const before = files();
  p.write('dstack-app.toml', 'key_provider = "local"');
  await expect(p.init({ force: true })).rejects.toThrow('add key_provider_id');
  expect(files()).toEqual(before);
});

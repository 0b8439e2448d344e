import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { printAgentService } from '../../../src/cli/init/agent-service.ts';
import { DIGEST, IMAGE, newRoot, osImage, project, SOCKET } from '../../support/cli/project.ts';

const production = { rootCa: newRoot(), osImage };
const VOLUME = 'dstack:/run/dstack';
const SHARED = '/dstack/.host-shared:/dstack/.host-shared';
const printed = parse(printAgentService(`agent${DIGEST}`).text.join('\n')) as { services: { 'dstack-agent': object } };

interface Change {
  readonly agent?: object;
  readonly web?: object;
  readonly others?: object;
  readonly top?: object;
}

function application({ agent, web, others, top }: Change = {}, settings = '') {
  const services = {
    'dstack-agent': { ...printed.services['dstack-agent'], ...agent },
    web: { image: IMAGE, volumes: [`${VOLUME}:ro`], ...web },
    ...others,
  };
  return project({ 'compose.yaml': JSON.stringify({ ...printed, services, ...top }), 'dstack-app.toml': settings });
}

const withSettings = (content: string, target = '/etc/dstack/dstack.toml'): Change => ({
  agent: { configs: [{ source: 'agent', target }], labels: { settings: content } },
  top: { configs: { agent: { content } } },
});

it('refuses the agent under another runner than Docker Compose', async () => {
  const p = await application();
  await p.init(production);
  p.write('app-compose.json', JSON.stringify({ ...p.members(), runner: 'nerdctl-compose', manifest_version: '3' }));
  const upgrade = () => p.init({ ...production, force: true, appId: p.expected().appId });
  await expect(upgrade()).rejects.toThrow('runner in app-compose.json: only Docker Compose');
  p.write('app-compose.json', JSON.stringify({ ...p.members(), runner: undefined }));
  await upgrade();
  expect(p.members()['runner']).toBe('docker-compose');
});

const CHALLENGE = '[[sockets]]\naddress = "unix:/run/own/dstack.sock"\nmethods = ["challenge"]\n';
const OWN = { volumes: ['own:/run/dstack:ro'] };
const TOKEN = '[[identity.tokens]]\naudience = "a"\nfile = "/run/own/token"\n';

/** The agent has a second volume, `own`. */
function withRights(web: object, settings = CHALLENGE, mounts = [VOLUME, 'own:/run/own']): Change {
  const { agent, top } = withSettings(settings);
  const inMemory = { driver_opts: { type: 'tmpfs', device: 'tmpfs' } };
  return {
    agent: { ...agent, volumes: [SOCKET, `${SHARED}:ro`, ...mounts] },
    web,
    top: { ...top, volumes: { dstack: inMemory, own: inMemory } },
  };
}

it('the printed service gets no warning, and the application is not named after it', async () => {
  const { init, members } = await application();
  expect((await init(production)).warnings).toEqual([]);
  expect(members()['name']).toBe('web');
  expect(() => printAgentService('a\nb: c')).toThrow('takes an image');
});

it.each<[string, Change]>([
  ['web.ports', { web: { ports: ['8090:80'] } }],
  ['web.ports', { web: { ports: ['127.0.0.1:8089-8091:79-81/tcp'] } }],
  ['dstack-agent.ports', { agent: { ports: [{ published: 8090, target: 8090 }] } }],
  ['dstack-agent.image', { agent: { image: 'agent:1' } }],
  ['dstack-agent.image', { agent: { build: { dockerfile_inline: 'FROM scratch' } } }],
  ['dstack-agent.volumes', { agent: { volumes: [`${SHARED}:ro`, VOLUME] } }],
  ['dstack-agent.volumes', { agent: { volumes: [SOCKET, SHARED, VOLUME] } }],
  ['dstack-agent.volumes', { agent: { volumes: [SOCKET, `${SHARED}:ro`, 'dstack:/run/dstak'] } }],
  ['dstack-agent.volumes', withSettings('[identity]\ndirectory = "/run/svid"')],
  ['dstack-agent.volumes', withSettings('[[sockets]]\naddress = "unix:/run/dstack/a.sock"\nmethods = ["challenge"]')],
  ['dstack-agent.volumes', withSettings('[identity]\ndirectory = "/run/dstack/svid"')],
  ['dstack-agent.volumes', withRights(OWN, TOKEN, [VOLUME, 'own:/run/own:ro'])],
  ['dstack-agent.volumes', withRights(OWN, CHALLENGE + TOKEN)],
  ['dstack-agent.volumes', withRights(OWN, '', ['own:/run/dstack'])],
  ['dstack-agent.volumes', withRights({ volumes: ['dstack:/run/own:ro'] }, TOKEN)],
  ['web.volumes', withRights({ volumes: ['own:/run/dstack:ro', '/var/run/tappd.sock:/var/run/tappd.sock'] })],
  ['web.volumes', withRights({ volumes: ['own:/run/dstack:ro', 'dstack:/run/all:ro'] })],
  ['web.volumes', withRights({ volumes: ['own:/run/dstack:ro', `${SHARED}:ro`] })],
  ['web.volumes', { web: { volumes: [VOLUME] } }],
  ['web.volumes', { web: { volumes: ['dstack:/var/run/dstack.sock:ro'] } }],
  ['web.volumes', withRights({ volumes: ['own:/run/dstack:ro', '/var/lib/docker:/backup:ro'] })],
  ['web.volumes', withRights({ ...OWN, privileged: true })],
  ['web.volumes', withRights({ ...OWN, pid: 'service:dstack-agent' })],
  ['dstack-agent.profiles', { agent: { profiles: ['debug'] } }],
  ['agent', { top: { services: { agent: printed.services['dstack-agent'], web: { image: IMAGE } } } }],
  ['web.volumes', withRights({ volumes: ['own:/run/own'] }, TOKEN)],
  ['web.volumes_from', { web: { volumes_from: ['dstack-agent:ro'] } }],
  ['log.volumes_from', { others: { log: { image: IMAGE, volumes_from: ['web'] } } }],
  ['dstack-agent.environment', { agent: { environment: ['RUST_LOG'] } }],
  ['dstack-agent.environment', { agent: { environment: { RUST_LOG: '${LEVEL:-info}' } } }],
  ['dstack-agent.env_file', { agent: { env_file: '/dstack/.host-shared/.decrypted-env' } }],
  ['dstack-agent.user', { agent: { user: '1000' } }],
  ['dstack-agent.working_dir', { agent: { working_dir: '/run/dstack' } }],
  ['dstack-agent.network_mode', { agent: { network_mode: 'host', ports: [] } }],
  ['dstack-agent.configs', withSettings('[identity]\nfolder = "/run/svid"')],
  ['dstack-agent.configs', withSettings('[identity')],
  ['dstack-agent.configs', withSettings('default.core.provisioning.source = "kms"')],
  ['dstack-agent.configs', withSettings('', '/etc/dstack.toml')],
])('refuses %s in %j, whatever is accepted as unmeasured', async (place, change) => {
  const { init, has } = await application(change, `insecure_unmeasured = ["services.${place}"]`);
  await expect(init(production)).rejects.toThrow(
    new RegExp(`nothing was written\\n  services\\.${place}: .*\\n\`dstack`),
  );
  expect(has('app-compose.json')).toBe(false);
});

it('refuses a mount above the main socket, volumes with a name, and keys that come by volumes_from', async () => {
  const refusal = async (change: Change) => (await application(change)).init(production);
  await expect(refusal(withRights(OWN, TOKEN, ['own:/run']))).rejects.toThrow('also gets the main socket');
  const { top, ...named } = withRights(OWN);
  const volumes = { dstack: { name: 'a' }, own: { name: 'a' } };
  await expect(refusal({ ...named, top: { ...top, volumes } })).rejects.toThrow('volumes.own: volumes with one name');
  const others = { status: { image: IMAGE, ...OWN, volumes_from: ['web:ro'] } };
  await expect(refusal({ ...withRights({}, TOKEN), others })).rejects.toThrow('status.volumes_from: that also gives');
});

it.each<Change>([
  { agent: { ports: ['443:8090', '8090', '8090:8090/udp', '8090-8099:8090'], user: 'root', environment: ['A=b'] } },
  withRights({ volumes: ['own:/run/dstack:ro'] }),
  { others: { files: { image: IMAGE }, log: { image: IMAGE, volumes_from: ['files'] } } },
  withRights({ volumes: [`${VOLUME}:ro`, 'own:/run/svid:ro'] }, '[identity]\ndirectory = "/run/own"'),
])('accepts %j', async (change) => {
  expect((await (await application(change)).init(production)).warnings).toEqual([]);
});

it.each<[string, Change]>([
  ['service web: SDKs prefer /var/run/dstack.sock', { web: { volumes: [`${VOLUME}:ro`, SOCKET] } }],
  ['no service reaches dstack-agent', { web: { volumes: [] } }],
  [
    'services.web.volumes: /dstack/.host-shared has none of your files',
    { web: { volumes: [`${VOLUME}:ro`, `${SHARED}:ro`] } },
  ],
  ['volume dstack of dstack-agent would keep private keys', { top: { volumes: { dstack: null } } }],
  ['would stay down', { agent: { restart: 'no' } }],
  [
    'give up a protection: default.core.provisioning',
    withSettings('default.core.provisioning.insecure_allow_unattested_kms = true'),
  ],
  ['a second boot keeps the old file', { ...withSettings('[identity]'), agent: { ...withSettings('').agent } }],
])('warns: %s', async (warning, change) => {
  expect((await (await application(change)).init(production)).warnings).toEqual([expect.stringContaining(warning)]);
});

it('shows which services get each right, also by extends', async () => {
  const others = {
    uploader: { image: IMAGE, ...OWN },
    heir: { extends: { service: 'web' }, volumes: ['own:/run/own:ro'] },
    idle: { image: IMAGE },
  };
  const { init } = await application({ ...withRights({}, TOKEN), others });
  expect((await init(production)).holders).toEqual([
    { right: 'every key', services: ['web', 'heir'] },
    { right: 'the token /run/own/token', services: ['uploader', 'heir'] },
  ]);
});

it('only warns of an image without a digest for development', async () => {
  const { init, enterDevelopment } = await application({ agent: { image: 'dstack-agent' } });
  enterDevelopment('ef'.repeat(32));
  expect((await init()).warnings).toEqual([expect.stringContaining('has no digest')]);
});

// Which id a folder's files get, for each way in which they may have come there.
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { sealFile } from '../../../src/cli/env/seal.ts';
import type { InitOptions } from '../../../src/cli/init/command.ts';
import { readDockerCompose } from '../../../src/cli/shared/compose/docker-compose.ts';
import { appIdOf } from '../../../src/cli/shared/project/id-of-file.ts';
import { readAppCompose } from '../../../src/cli/shared/project/project.ts';
import { resemblance } from '../../../src/cli/shared/compose/resemblance.ts';
import { allow } from '../../../src/cli/policy/command.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { io } from '../../support/cli/collateral-fixture.ts';
import { DIGEST, newRoot, project } from '../../support/cli/project.ts';

const DEV_IMAGE = hex(sha256('development image'));
const production = { rootCa: newRoot(), osImage: ['cd'.repeat(32)] };
const forced = { ...production, force: true };
const BOTH_COMMANDS = /`dstack init .* --force --new-id`\n.*`dstack init .* --force --app-id [0-9a-f]{40}`/;

const composeOf = (services: Record<string, string>): string =>
  `services:\n${Object.entries(services)
    .map(([name, image]) => `  ${name}: {image: '${image}${/[@$]/.test(image) ? '' : DIGEST}'}\n`)
    .join('')}`;
const HELLO = composeOf({ hello: 'example.com/hello:1' });
const PAY = composeOf({ pay: 'example.com/pay:1' });
const aboutId = ({ warnings }: { warnings: string[] }): string[] => warnings.filter((one) => /\bid\b/.test(one));

type Site = 'development' | 'production';

/** The files of hello, copied into a folder of another name. The shell sees no development system. */
async function copyOfHello(site: Site, compose: string, without: readonly string[] = []) {
  const hello = await project({ 'compose.yaml': HELLO, 'dstack-app.toml': 'public_logs = true' });
  if (site === 'development') hello.enterDevelopment(DEV_IMAGE);
  await hello.init(site === 'development' ? {} : production);
  const copy = await project();
  cpSync(hello.folder, copy.folder, { recursive: true });
  for (const name of without) rmSync(copy.at(name));
  copy.write('compose.yaml', compose);
  return { ...copy, hello, appId: hello.expected().appId ?? '' };
}

it.each([
  ['same', composeOf({ hello: `example.com/hello:2@sha256:${'ab'.repeat(32)}` })],
  ['same', composeOf({ hello: 'example.com/hello:${TAG:-2}' })],
  ['same', composeOf({ hello: 'example.com/hello:${TAG:?}' })],
  ['same', composeOf({ hello: 'example.com/hello', db: 'postgres' })],
  ['renamed', composeOf({ db: 'postgres', hello: 'example.com/hello' })],
  ['renamed', `name: pay\n${HELLO}`],
  ['renamed', `name: hello\n${PAY}`],
  ['renamed', composeOf({ pay: 'example.com/hello:1' })],
  ['renamed', composeOf({ hello: 'example.com/pay:1' })],
  ['renamed', composeOf({ web: 'other.example.com:5000/team/hello:2' })],
  ['unrelated', PAY],
  ['unrelated', composeOf({ pay: 'example.com/hello/pay:1', db: 'postgres' })],
])('takes this for %s beside hello: %j', (kind, later) => {
  const read = (text: string) => readDockerCompose(Buffer.from(text));
  expect(resemblance(read(HELLO), read(later)).kind).toBe(kind);
});

describe.each<Site>(['development', 'production'])('a copy of %s files', (site) => {
  it.each<[string, string[], Partial<InitOptions>]>([
    ['with --force', [], {}],
    ['without --force', [], { force: false }],
    ['with --keep-previous', [], { keepPrevious: true }],
    ['without its lock and settings', ['dstack-app.lock', 'dstack-app.toml'], {}],
  ])('for another application needs a choice, %s', async (_name, without, options) => {
    const copy = await copyOfHello(site, PAY, without);
    await expect(copy.init({ ...forced, ...options })).rejects.toMatchObject({
      code: 'REFUSED',
      message: expect.stringMatching(/describes another application, with service hello.*--new-id`\n.*--app-id/s),
    });
    for (const name of ['expect.json', 'app-compose.json']) expect(copy.read(name)).toBe(copy.hello.read(name));
  });

  it('needs that choice as the folder of --output too', async () => {
    const { hello } = await copyOfHello(site, PAY);
    const pay = await project({ 'compose.yaml': PAY });
    await expect(pay.init({ ...forced, output: hello.folder })).rejects.toThrow(`--output ${hello.folder} --force`);
  });

  it('keeps the id that was chosen, and is then upgraded without a question', async () => {
    for (const keeps of [true, false]) {
      const copy = await copyOfHello(site, PAY);
      await copy.init({ ...forced, ...(keeps ? { appId: copy.appId } : { newId: true }) });
      const { appId } = copy.expected();
      expect(appId === copy.appId).toBe(keeps);
      copy.write('compose.yaml', PAY.replace(':1', ':2'));
      expect([aboutId(await copy.init(forced)), copy.expected().appId]).toEqual([[], appId]);
    }
  });

  it.each<[string, string, string[]]>([
    ['only the service renamed', composeOf({ pay: 'example.com/hello:1' }), []],
    ['only the image renamed', composeOf({ hello: 'example.com/pay:1' }), []],
    ['no app-compose.json', PAY, ['app-compose.json']],
  ])('with %s may be an upgrade: it asks, also with --force', async (_name, compose, without) => {
    const copy = await copyOfHello(site, compose, without);
    for (const options of [production, forced]) await expect(copy.init(options)).rejects.toThrow(BOTH_COMMANDS);
    expect(copy.read('expect.json')).toBe(copy.hello.read('expect.json'));
    expect([aboutId(await copy.init({ ...forced, appId: copy.appId })), copy.expected().appId]).toEqual([
      [],
      copy.appId,
    ]);
  });
});

it('gives a development id to production only by choice', async () => {
  const checkout = await copyOfHello('development', HELLO);
  await expect(checkout.init(production)).rejects.toThrow(BOTH_COMMANDS);
  await expect(checkout.init(forced)).rejects.toThrow('was made for dstack dev');
  await checkout.init({ ...forced, appId: checkout.appId });
  // Production runs under that id now.
  checkout.write('compose.yaml', HELLO.replace(':1', ':2'));
  expect([aboutId(await checkout.init(forced)), checkout.expected().appId]).toEqual([[], checkout.appId]);
});

it('knows development files of any OS image, in a shell that does not see their system', async () => {
  const p = await project({ 'compose.yaml': HELLO });
  p.enterDevelopment('ee'.repeat(32));
  await p.init();
  vi.stubEnv('DSTACK_DEV_DIR', '');
  await expect(p.init(production)).rejects.toThrow('was made for dstack dev');
});

it.each([
  ['a new image', HELLO.replace(':1', ':2')],
  ['a further service', composeOf({ hello: 'example.com/hello:1', db: 'postgres' })],
])('upgrades a fresh checkout with %s quietly', async (_name, compose) => {
  const checkout = await copyOfHello('production', compose);
  await expect(checkout.init(production)).rejects.toThrow(
    /Add --force.*is a copy for another application, add --new-id/s,
  );
  expect([aboutId(await checkout.init(forced)), checkout.expected().appId]).toEqual([[], checkout.appId]);
});

it('gives two projects that begin alike an id each, which then stays', async () => {
  const [a, b] = [await project({ 'compose.yaml': HELLO }), await project({ 'compose.yaml': HELLO })];
  for (const p of [a, b]) await p.init(production);
  const { appId } = a.expected();
  expect([b.expected().appId === appId, b.read('app-compose.json')]).toEqual([false, a.read('app-compose.json')]);
  expect([(await a.init(production)).written, a.expected().appId]).toEqual([[], appId]);
});

it('gives a machine without a KMS the id that it has by default', async () => {
  const p = await project({ 'compose.yaml': HELLO, 'dstack-app.toml': 'key_provider = "tpm"' });
  await p.init({ osImage: production.osImage });
  expect(p.expected().appId).toBe(hex(sha256(p.read('app-compose.json'))).slice(0, 40));
});

it.each([[[]], [['dstack-app.lock']]])(
  'asks for the id if expect.json is lost, and also %j',
  async (more: string[]) => {
    const copy = await copyOfHello('production', HELLO, ['expect.json', ...more]);
    await expect(copy.init(forced)).rejects.toThrow(/no expect.json gives the id.*--new-id`.*--app-id <that id>`$/s);
    expect(copy.has('expect.json')).toBe(false);
  },
);

it('separates untouched copies with --new-id, and says what the old id alone opens', async () => {
  const b = await copyOfHello('production', HELLO);
  const { hello: a, appId } = b;
  a.write('.sealed-env', '');
  await expect(a.init({ ...production, newId: true })).rejects.toThrow(`opens only with --app-id ${appId}`);
  expect(aboutId(await a.init({ ...forced, newId: true }))).toEqual([
    expect.stringContaining(`opens only with --app-id ${appId}`),
    expect.stringContaining('env seal` again'),
  ]);
  await b.init({ ...forced, newId: true });
  expect(new Set([appId, a.expected().appId, b.expected().appId]).size).toBe(3);
});

describe('where dstack dev has run the original', () => {
  async function besideOriginal(compose: string) {
    const copy = await copyOfHello('development', compose);
    const { hello, appId } = copy;
    const applications = { [hello.at('compose.yaml')]: { name: 'hello', appId, composeHashes: [] } };
    hello.write('system/dstack-dev.json', JSON.stringify({ version: 2, applications, settings: {}, hashes: {} }));
    vi.stubEnv('DSTACK_DEV_DIR', hello.at('system'));
    return copy;
  }

  it('one changed name keeps its id out of production', async () => {
    const copy = await besideOriginal(composeOf({ hello: 'example.com/pay:1' }));
    await expect(copy.init(forced)).rejects.toThrow(`gave the id in expect.json to ${copy.hello.at('compose.yaml')}`);
  });

  it('a second checkout is told of the original', async () => {
    const copy = await besideOriginal(HELLO);
    await expect(copy.init(forced)).rejects.toThrow(copy.hello.at('compose.yaml'));
  });

  it('the original may become anything that dstack dev has run under its id', async () => {
    const { hello, appId } = await besideOriginal(HELLO);
    const path = hello.at('system/system.json');
    const applications = [{ file: hello.at('compose.yaml'), appId }];
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), applications }));
    hello.write('compose.yaml', PAY);
    expect([aboutId(await hello.init({ force: true })), hello.expected().appId]).toEqual([[], appId]);
  });
});

it("tells of the original's id when an older expect.json brings it back", async () => {
  const copy = await copyOfHello('production', PAY);
  await copy.init({ ...forced, appId: '22'.repeat(20) });
  copy.write('expect.json', copy.hello.read('expect.json'));
  await expect(copy.init(production)).rejects.toThrow(BOTH_COMMANDS);
  await expect(copy.init(forced)).rejects.toThrow(/expect.json does not list .* may be that of another application/);
});

it.each(['expect.json', 'app-compose.json', 'dstack-app.lock'])(
  '--new-id writes through no link at %s',
  async (name) => {
    const copy = await copyOfHello('production', PAY, [name]);
    symlinkSync(copy.hello.at(name), copy.at(name));
    const original = copy.hello.read(name);
    await expect(copy.init({ ...forced, newId: true })).rejects.toThrow(`Remove ${copy.at(name)}, and repeat`);
    rmSync(copy.at(name));
    await copy.init({ ...forced, newId: true });
    expect(copy.expected().appId).not.toBe(copy.appId);
    expect(copy.hello.read(name)).toBe(original);
  },
);

it.each([
  ['untouched', HELLO],
  ['renamed', PAY],
])('an older expect.json does not undo --new-id in a copy that is %s', async (_name, compose) => {
  const copy = await copyOfHello('production', compose, ['dstack-app.lock', 'dstack-app.toml']);
  await copy.init({ ...forced, newId: true });
  const { appId } = copy.expected();
  expect(aboutId(await copy.init(forced))).toEqual([]);
  copy.write('expect.json', copy.hello.read('expect.json'));
  for (const options of [production, forced]) await expect(copy.init(options)).rejects.toThrow(`--app-id ${appId}`);
  copy.write('policy.json', '{}');
  const allowed = () => allow(copy.at('app-compose.json'), { policy: copy.at('policy.json'), json: false });
  await expect(allowed()).rejects.toThrow(`was made for application ${appId}`);
  // The command of 0.5 lists the hash, and keeps the old id.
  const composeHashes = [hex(sha256(copy.read('app-compose.json')))];
  copy.write('expect.json', JSON.stringify({ ...copy.expected(), version: 1, composeHashes }));
  await expect(allowed()).rejects.toThrow(`was made for application ${appId}`);
  expect(copy.read('policy.json')).toBe('{}');
  const sealing = { compose: copy.at('app-compose.json'), legacy: false };
  await expect(sealFile(copy.at('.env'), sealing, io())).rejects.toThrow(`was made for application ${appId}`);
  await expect(copy.init({ ...forced, output: copy.at('other') })).rejects.toThrow('--app-id <that id>');
  expect(aboutId(await copy.init({ ...forced, appId }))).toEqual([]);
  rmSync(copy.at('expect.json'));
  await expect(copy.init(forced)).rejects.toThrow(`--app-id ${appId}`);

  for (const chosen of [appId, copy.appId]) {
    await copy.init({ ...forced, appId: chosen });
    expect([aboutId(await copy.init(forced)), copy.expected().appId]).toEqual([[], chosen]);
  }
});

it('says where else --app-id changes the id, if expect.json is a link', async () => {
  const copy = await copyOfHello('production', HELLO, ['expect.json']);
  symlinkSync(copy.hello.at('expect.json'), copy.at('expect.json'));
  const said = aboutId(await copy.init({ ...forced, appId: '22'.repeat(20) }));
  expect(said).toContainEqual(expect.stringContaining(`the id changes in ${copy.hello.at('expect.json')} too`));
});

it('the development files of a project with a new id keep their own id', async () => {
  const copy = await copyOfHello('production', HELLO);
  await copy.init({ ...forced, newId: true });
  copy.enterDevelopment(DEV_IMAGE);
  for (const force of [false, false, true])
    expect(aboutId(await copy.init({ output: copy.at('dev'), force }))).toEqual([]);
  const file = copy.at('dev/app-compose.json');
  expect(appIdOf(file, readAppCompose(file), expect.unreachable)).toBe(JSON.parse(copy.read('dev/expect.json')).appId);
});

import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { init, type InitOptions } from '../../src/cli/init/command.js';
import { readDockerCompose } from '../../src/cli/init/docker-compose.js';
import { readExpectIn } from '../../src/cli/init/project.js';
import { scratch } from '../support/native/addon.js';

const newRoot = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
const rootCa = newRoot();
const COMPOSE = `x-base: &base
  image: web@sha256:${'ab'.repeat(32)}
  volumes: [{type: bind, source: /var/run/dstack.sock, target: /var/run/dstack.sock}]
services:
  web:
    <<: *base
    environment: [TOKEN, FIXED=1, 'URL=\${HOST:-$FALLBACK}/$$LITERAL'] # $COMMENT
  db:
    <<: *base
    environment: {PASSWORD: null, EMPTY: ''}
`;

async function run(folder: string, text: string, options: Partial<InitOptions> = {}): Promise<string> {
  const file = join(folder, 'compose.yaml');
  writeFileSync(file, text);
  const io = { readFile: (path: string) => readFile(path), now: () => 0, out() {}, err() {} };
  await init(file, { rootCa, osImage: [], keepPrevious: false, force: false, ...options }, io);
  return readFileSync(join(folder, 'app-compose.json'), 'utf8');
}

it('gives the same bytes in any folder and with any line ends', async () => {
  const made = await run(await scratch(), COMPOSE);
  expect(await run(await scratch(), `\ufeff${COMPOSE.replaceAll('\n', '\r\n')}`)).toBe(made);
  expect(JSON.parse(made)).toMatchObject({
    name: 'web',
    key_provider_id: rootCa,
    docker_compose_file: COMPOSE,
    allowed_envs: ['FALLBACK', 'HOST', 'PASSWORD', 'TOKEN'],
  });
});

it('overwrites only when asked, keeps the id, and carries no trust over to another KMS', async () => {
  const folder = await scratch();
  const made = await run(folder, COMPOSE, { osImage: ['cd'.repeat(32)] });
  const first = readExpectIn(folder);
  await expect(run(folder, `${COMPOSE}# 2`)).rejects.toThrow('--force');
  expect(await run(folder, COMPOSE)).toBe(made);
  await run(folder, `${COMPOSE}# 2`, { force: true, keepPrevious: true });
  expect(readExpectIn(folder)).toEqual({ ...first, composeHashes: [first.composeHashes?.[0], expect.any(String)] });
  const other = newRoot();
  await run(folder, COMPOSE, { force: true, rootCa: other });
  expect(readExpectIn(folder)).toEqual({ appId: first.appId, composeHashes: [expect.any(String)], kmsRoots: [other] });
  await expect(run(folder, COMPOSE, { rootCa: '02'.repeat(33) })).rejects.toThrow('--root-ca is the root public key');
});

it('warns of what the hash does not fix, and of a missing socket', () => {
  expect(readDockerCompose(Buffer.from(COMPOSE)).warnings).toEqual([]);
  const { warnings } = readDockerCompose(
    Buffer.from('services: {a: {image: "a:$TAG", build: ., environment: [PATH]}}'),
  );
  expect(warnings.join('\n')).toMatch(/no digest.*\n.*build.*\n.*TAG.*\n.*PATH.*\n.*dstack.sock/);
});

it.each([
  ['', 'has no services'],
  ['services:\n\ta: {}', 'line 2'],
  ['services: {a: {}, a: {}}', 'unique'],
  ['services: {a: 1}', 'services.a'],
  ['services: &a {a: *a}', 'not valid YAML'],
])('refuses %j', (text, reason) => {
  expect(() => readDockerCompose(Buffer.from(text))).toThrow(reason);
});

import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { kmsEvidenceTable } from '../../../src/kms/config/kms-evidence-config.ts';
import { checkFixedSettings } from '../../../src/cli/dev/system.ts';
import { openFolder, readManifest, writeManifest } from '../../../src/cli/shared/development/folder.ts';
import { editedFiles, readSettings, updateSettings } from '../../../src/cli/dev/generated-files.ts';
import { mergeEdits, valueAt } from '../../../src/cli/dev/merge-edits.ts';
import { type Application, createWorkspace, writeApplication } from '../../../src/cli/dev/workspace.ts';

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'dev-'))));
afterEach(() => rmSync(folder, { recursive: true }));

const ISSUER = 'https://localhost:12001';

const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
const write = (name: string, text: string): void => writeFileSync(join(folder, name), text);
const edit = (name: string, from: string, to: string): void => write(name, read(name).replace(from, to));
const start = (kms = 12001): Application =>
  writeApplication(createWorkspace(folder, { kms, agent: 8090 }, Date.now() / 1000), 'ab');

it.each([
  ['kms.toml', '# mine', 'was not made by `dstack dev`'],
  ['seed', 'ab'.repeat(32), 'was not made by `dstack dev`'],
  ['dstack-dev.json', '{"version":3}', 'has format version 3'],
])('refuses a folder with only a %s, and leaves it alone', (name, text, message) => {
  write(name, text);
  expect(start).toThrow(message);
  expect([readdirSync(folder), read(name)]).toEqual([[name], text]);
});

it.each([1, 2])(
  'keeps edits and the application id when a folder of version %i moves and gets new ports',
  (version) => {
    const { appId, composeHash } = start();
    write('system.json', JSON.stringify({ appId }));
    if (version === 1) {
      rmSync(join(folder, 'dstack-dev.json'));
      edit('kms.toml', `issuer = "${ISSUER}"\n`, '');
    }
    edit('kms.toml', 'site_name = "development"', '# my note\nsite_name = "mine"\nhandover = "off"');
    edit('kms.toml', 'port = 12001', "port = 12001 # it's the usual one");
    edit('agent/app-compose.json', '"development-app"', '   "mine"');
    const [config, compose, before] = [read('kms.toml'), read('agent/app-compose.json'), folder];
    renameSync(before, (folder = `${before}-moved`));

    const app = start(13000);
    const moved = config.replaceAll(/(?<== |localhost:)12001/g, '13000').replaceAll(before, folder);
    const issuer = 'issuer = "https://localhost:13000"\n';
    expect(read('kms.toml')).toBe(version === 1 ? moved.replace('[core.identity]\n', `$&${issuer}`) : moved);
    expect(read('agent/app-compose.json')).toBe(compose);
    expect(readSettings(join(folder, 'agent/sys-config.json'))['kms_urls']).toEqual(['https://localhost:13000']);
    expect([app.appId, app.composeHash === composeHash]).toEqual([appId, false]);
    expect(editedFiles(folder)).toEqual(['kms.toml', 'agent/app-compose.json']);
  },
);

const identity = (): unknown => valueAt(readSettings(join(folder, 'kms.toml')), ['core', 'identity']);

it.each([
  ['', {}],
  ['[core.identity]\nsvid_lifetime = 60 # mine\n', { svid_lifetime: 60 }],
])('gives a folder of 0.2 with %j an issuer', (table, own) => {
  start();
  const manifest = readManifest(folder);
  delete (valueAt(manifest.settings, ['kms.toml', 'core']) as { identity?: object }).identity;
  writeManifest(folder, manifest);
  edit('kms.toml', `[core.identity]\nissuer = "${ISSUER}"\n`, table);
  start(13000);
  expect(identity()).toEqual({ issuer: 'https://localhost:13000', ...own });
  expect(readdirSync(folder).filter((name) => name.endsWith('.bak'))).toEqual([]);
});

it.each([
  [`issuer = "https://id.example.com"`, { issuer: 'https://id.example.com' }],
  ['', {}],
])('keeps the edit %j of the issuer when the port changes', (line, table) => {
  start();
  edit('kms.toml', `issuer = "${ISSUER}"`, line);
  for (const port of [13000, 12001, 13000]) start(port);
  expect(identity()).toEqual(table);
});

it('spells the issuer on port 443 as the KMS demands', () => {
  start(443);
  expect(identity()).toEqual({ issuer: 'https://localhost' });
});

it('takes a compose file that is larger than any configuration', () => {
  const { composeHash } = start();
  edit('agent/app-compose.json', 'services: {}', `services: {} # ${'a'.repeat(2 ** 21)}`);
  expect(start().composeHash).not.toBe(composeHash);
  expect(editedFiles(folder)).toEqual(['agent/app-compose.json']);
});

it('keeps edited collateral and a file with a syntax error, and replaces a deleted file', () => {
  start();
  write('collateral.json', '{}');
  write('kms.toml', '[rpc');
  expect(start).toThrow(/kms\.toml.*line 1.*delete it/s);
  expect(read('kms.toml')).toBe('[rpc');
  rmSync(join(folder, 'kms.toml'));
  start();
  expect([editedFiles(folder), read('collateral.json')]).toEqual([['collateral.json'], '{}']);
});

it('names the option for an edited port', () => {
  start();
  edit('kms.toml', 'port = 12001', 'port = 13000');
  expect(() => checkFixedSettings(folder)).toThrow(/rpc\.port is 13000.*--kms-port/);
  start(13000);
  expect(() => checkFixedSettings(folder)).not.toThrow();
});

it('copies a file before it loses its layout', () => {
  openFolder(folder);
  const path = join(folder, 'a.toml');
  updateSettings(folder, path, { rpc: { port: 1 } });
  const text = 'rpc = { port = 1, mine = true } # note';
  write('a.toml', text);
  updateSettings(folder, path, { rpc: { port: 2 } });
  expect([readSettings(path), read('a.toml.1.bak')]).toEqual([{ rpc: { port: 2, mine: true } }, text]);
});

it.each([
  ['a removed entry stays removed', { a: 1 }, { a: 2, b: 1 }, {}, { b: 1 }],
  ['an entry that is no longer generated goes', { a: 1 }, {}, { a: 1, b: 1 }, { b: 1 }],
  ['the edit wins a conflict', { a: 1 }, { a: 2 }, { a: 3 }, { a: 3 }],
  ['lists merge as sets', ['old', 'revoked'], ['new', 'revoked'], ['old', 'mine'], ['mine', 'new']],
])('%s', (_what, base, next, edited, merged) => {
  expect(mergeEdits(base, next, edited)).toStrictEqual(merged);
});

it.each(['agent', 'device'])('a KMS with evidence from its %s cannot share its domain', (source) => {
  expect(() => kmsEvidenceTable.parse({ source, insecure_share_domain: true })).toThrow('needs core.evidence.source');
});

it('signs the root certificates again only if one of them or the seed has changed', () => {
  start();
  const [path, root] = [join(folder, 'tdx-root.pem'), read('tdx-root.pem')];
  utimesSync(path, 0, 0);
  start();
  expect(statSync(path).mtimeMs).toBe(0);
  write('tdx-root.pem', 'damaged');
  start();
  expect(read('tdx-root.pem')).toBe(root);
  write('seed', 'ab'.repeat(32));
  start();
  expect(read('tdx-root.pem')).not.toBe(root);
});

it.each([
  ['seed', 'ab'.repeat(31), 'seed does not hold 64 hex digits'],
  ['images.json', '[]', 'images.json is not a JSON object'],
])('refuses a damaged %s, and leaves it alone', (name, text, message) => {
  start();
  write(name, text);
  expect(start).toThrow(message);
  expect(read(name)).toBe(text);
});

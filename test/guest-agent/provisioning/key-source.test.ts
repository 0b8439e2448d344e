import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { AppKeys } from '../../../src/client/app-keys.ts';
import {
  checkMeasured,
  checkProvider,
  isStillBooting,
  keySource,
  type KeySourceInputs,
  pinOf,
} from '../../../src/guest-agent/provisioning/key-source.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex, unhex } from '../../support/vectors.ts';

const folder = mkdtempSync(join(tmpdir(), 'key-source-'));
afterAll(() => rmSync(folder, { recursive: true }));

function file(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

const HASH = Buffer.alloc(32, 1);
const MISSING = join(folder, 'missing');
const KEYS = file('keys.json', '{}');
const logOf = (name: string, colon: string): string => {
  const line = (event: string, payload: Buffer) =>
    `{"event"${colon}"${event}","payload":"${payload.toString('base64')}"}\n`;
  return file(
    name,
    line('app-id', Buffer.alloc(20)) + line('compose-hash', HASH) + line('storage-fs', Buffer.alloc(0)),
  );
};
const BOOT_LOGS = [logOf('compact.log', ':'), logOf('spaced.log', ' : ')];

const USUAL = {
  provider: 'kms',
  source: 'auto',
  measuredPin: 'aa',
  configuredPin: '',
  writeKeysFile: false,
  keysFile: KEYS,
  log: MISSING,
  hash: HASH,
};

function inputs(changes: Partial<typeof USUAL>): KeySourceInputs {
  const { provider, source, measuredPin, configuredPin, writeKeysFile, keysFile, log, hash } = { ...USUAL, ...changes };
  const core = {
    keysFile,
    composeFile: 'compose',
    provisioning: { source, writeKeysFile, keyProviderId: configuredPin },
  };
  const compose = { keyProvider: provider, keyProviderId: unhex(measuredPin), hash };
  return { config: { core }, compose, runtimeEventLog: log } as unknown as KeySourceInputs;
}

it.each<[string, Partial<typeof USUAL>, string]>([
  ['a pin, and a keys file that anybody may have written', {}, 'kms'],
  ['a keys file that this agent writes', { writeKeysFile: true }, 'file'],
  ['no keys file yet', { writeKeysFile: true, keysFile: MISSING }, 'kms'],
  ['no pin', { measuredPin: '' }, 'file'],
  ...BOOT_LOGS.map((log): [string, object, string] => ['the log of a boot flow', { log }, 'file']),
  ['the setting "file"', { source: 'file' }, 'file'],
  ['the setting "kms"', { source: 'kms', measuredPin: '' }, 'kms'],
  ['another provider', { provider: 'local' }, 'file'],
])('with %s, the keys come from the right source', (_, changes, source) => {
  expect(keySource(inputs(changes))).toBe(source);
});

it('asks no KMS that the compose file does not name as its provider', () => {
  expect(() => keySource(inputs({ provider: 'local', source: 'kms' }))).toThrow('of the compose file is "local"');
  expect(() => keySource(inputs({ provider: 'local', keysFile: MISSING }))).toThrow('does not exist');
});

it('has the pin of the compose file or of the configuration, and refuses two that differ', () => {
  const pin = (measuredPin: string, configuredPin: string) => {
    const found = pinOf(inputs({ measuredPin, configuredPin }));
    return found && hex(found);
  };
  expect([pin('', ''), pin('aa', ''), pin('', 'bb'), pin('aa', 'aa')]).toEqual([null, 'aa', 'bb', 'aa']);
  expect(() => pin('aa', 'bb')).toThrow(refusedWith('CONFIG_INVALID', 'are different'));
});

it('takes a keys file only of the provider and the pin of the compose file', () => {
  const check =
    (kind: string, pubkey: string, changes = {}) =>
    () =>
      checkProvider({ keyProvider: { kind, pubkey: unhex(pubkey) } } as AppKeys, inputs(changes));
  for (const good of [check('kms', 'aa'), check('kms', 'bb', { measuredPin: '' })]) expect(good).not.toThrow();
  expect(check('kms', 'bb')).toThrow('Unexpected key provider id: bb, expected: aa');
  expect(check('none', '', { measuredPin: '' })).toThrow('the keys file is of key provider "none"');
});

it('takes only the compose file that the machine has measured, if it has a log', () => {
  const hash = Buffer.alloc(32, 2);
  expect(() => checkMeasured(inputs({ hash }))).not.toThrow();
  for (const log of BOOT_LOGS) {
    expect(() => checkMeasured(inputs({ log }))).not.toThrow();
    expect(() => checkMeasured(inputs({ log, hash }))).toThrow(
      'is not the compose file this machine was measured with',
    );
  }
});

it.each([
  [[], false],
  [['app-id'], true],
  [['system-ready'], false],
  [['app-id', 'system-ready'], false],
])('a machine with the events %j is still booting: %s', (events, expected) => {
  const log = file('booting.log', events.map((event) => `{"event":"${event}","payload":""}\n`).join(''));
  expect(isStillBooting(log)).toBe(expected);
});

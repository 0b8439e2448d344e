import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { editedText } from '../../src/cli/policy/edited-text.ts';
import { MAX_JSON_FILE_BYTES } from '../../src/lib/config/json-file.ts';
import { scratch } from '../support/native/addon.ts';
import { policyCommand, version } from '../support/policy-database.ts';

it.each([
  ['two spaces', 2, '\n'],
  ['four spaces and Windows line ends', 4, '\r\n'],
  ['tabs', '\t', '\n'],
])('one pass over many entries keeps a layout with %s', (_, indent, eol) => {
  const write = (json: object): string => `${JSON.stringify(json, null, indent)}\n`.replaceAll('\n', eol);
  const before = { apps: { a: { composeHashes: ['1'] }, b: { rootEpoch: 0, devices: [] }, c: {} }, chainId: 1 };
  const after = {
    revision: 1,
    apps: { a: { composeHashes: ['1'], rootEpoch: 1 }, b: { devices: ['2'] }, c: {}, d: { e: 3 } },
    chainId: 1,
  };
  const changes = [
    { path: ['apps', 'b', 'rootEpoch'], value: undefined },
    { path: ['apps', 'a', 'rootEpoch'], value: 1 },
    { path: ['apps', 'd'], value: { e: 3 } },
    { path: ['apps', 'b', 'devices'], value: ['2'] },
    { path: ['revision'], value: 1 },
  ];
  expect(editedText(write(before), changes, after)).toBe(write(after));
});

it('an edit warns near the greatest size, and never writes a file that nobody could read', async () => {
  const path = join(await scratch(), 'policy.json');
  const allow = (expected: number) =>
    policyCommand(`allow --app-id ${'a1'.repeat(20)} --compose-hash ${version(1)} --policy ${path}`, {}, expected);
  const withSize = (bytes: number): string => `{\n  "apps": {}\n}`.padStart(bytes, '\n');
  writeFileSync(path, withSize(MAX_JSON_FILE_BYTES - 10));
  expect(await allow(1)).toContain('remove unused entries');
  expect(readFileSync(path).length).toBe(MAX_JSON_FILE_BYTES - 10);
  writeFileSync(path, withSize(MAX_JSON_FILE_BYTES - 10_000));
  expect(await allow(0)).toContain('99 % of its greatest size');
});

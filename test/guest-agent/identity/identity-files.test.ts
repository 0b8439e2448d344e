import { chownSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { Svid } from '../../../src/guest-agent/identity/svid-issuer.ts';
import { IdentityFiles } from '../../../src/guest-agent/identity/identity-files.ts';
import { keys } from '../../support/kms/root-keys.ts';

it('gives the key to the owner of the directory alone, and rewrites only what changed or vanished', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'svid-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  if (process.geteuid?.() === 0) chownSync(directory, 999, 999);
  const at = (name: string): string => join(directory, name);
  const files = new IdentityFiles(directory, 'owner');
  const update = (leaf: number) =>
    files.update({ tokenKeys: [], trustDomain: 'td', certificates: [Uint8Array.of(0)] }, {
      key: keys.rpcKey,
      certificate: Buffer.of(leaf),
    } as Partial<Svid> as Svid);
  await update(1);
  expect(statSync(at('svid_key.pem'))).toMatchObject({ mode: 0o10_0600, uid: statSync(directory).uid });
  const { ino } = statSync(at('bundle.pem'));
  await update(2);
  expect(statSync(at('bundle.pem')).ino).toBe(ino);
  for (const name of ['svid.pem', 'svid_key.pem']) expect(readFileSync(at(name), 'utf8')).toContain('\nAg==\n');
  rmSync(directory, { recursive: true });
  await update(2);
  expect(readdirSync(directory).toSorted()).toEqual(['bundle.pem', 'svid.pem', 'svid_key.pem']);
});

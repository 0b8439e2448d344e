// The directory of `dstack policy setup`, which releases store since 0.8.0.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { globSync, readFileSync, statSync } from 'node:fs';
import { type Checkout, readJson } from './checkout.ts';
import { type Observer, withClockMoved } from './fleet.ts';
import { hashOf } from './practice-fleet.ts';
import { inFolder } from './workstation.ts';

export const POLICY_SETUP = 'policy-setup';
const SERVICE = 'policy.example.com';
const RENEWED = /^policy-server\/.*\.(crt|key|pem)$/;

export function writePolicySetup(release: Checkout): Promise<void> {
  return inFolder(POLICY_SETUP, () =>
    release.dstack(`policy setup ${SERVICE} --editor operator --from ../dev/policy.json`),
  );
}

/** A renewal issues the server's certificates from the stored CA, and keeps the pins, the passwords and the database's files. */
export function readPolicySetup(observer: Observer): Promise<void> {
  const sinceRecording = readJson('about.json').time * 1000 - Date.now();
  return inFolder(POLICY_SETUP, async () => {
    await withClockMoved(sinceRecording, async () => {
      observer.value('the names of a renewal', (await observer.command('policy setup', SERVICE)).names);
    });
    const ca = new X509Certificate(readFileSync('pins.pem'));
    for (const path of globSync('**').filter((one) => statSync(one).isFile())) {
      const text = readFileSync(path, 'utf8');
      if (!RENEWED.test(path)) observer.value(`${POLICY_SETUP}/${path}`, hashOf(text));
      else if (text.includes('BEGIN CERTIFICATE')) assert.ok(new X509Certificate(text).verify(ca.publicKey), path);
    }
  });
}

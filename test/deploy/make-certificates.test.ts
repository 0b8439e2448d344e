import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { authority, pem } from '../support/chain/authorities.js';
import { scratch } from '../support/native/addon.js';
import { requireProgram } from '../support/require-program.js';

const SCRIPT = join(import.meta.dirname, '../../deploy/policy/make-certificates');

it('promises no days that its CA does not have, and goes on under the spare', async (context) => {
  requireProgram(context, 'openssl');
  const cwd = await scratch();
  const run = () => spawnSync(SCRIPT, ['policy.example.com'], { cwd, encoding: 'utf8' });
  const withDaysLeft = (days: number) => {
    const ca = authority('old', { notAfter: Math.floor(Date.now() / 1000) + days * 86_400 });
    writeFileSync(join(cwd, 'ca.pem'), pem(ca));
    writeFileSync(join(cwd, 'ca.key'), ca.key.export({ type: 'pkcs8', format: 'pem' }));
    return run();
  };
  const whole = { status: 0, stdout: expect.stringContaining('for 397 days'), stderr: '' };
  expect(run()).toMatchObject(whole);
  expect(withDaysLeft(396)).toMatchObject({
    status: 0,
    stdout: expect.not.stringContaining('397'),
    stderr: expect.stringContaining('work only until'),
  });
  expect(withDaysLeft(-1)).toMatchObject({ status: 1, stderr: expect.stringContaining('has ended') });

  for (const name of ['ca.key', 'ca.pem']) copyFileSync(join(cwd, `spare-${name}`), join(cwd, name));
  expect(run()).toMatchObject(whole);
  const read = (name: string) => new X509Certificate(readFileSync(join(cwd, name)));
  expect(read('policy.example.com/cert.pem').verify(read('spare-ca.pem').publicKey)).toBe(true);
});

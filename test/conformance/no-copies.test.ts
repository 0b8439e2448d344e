import { execFileSync } from 'node:child_process';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { formatEventLog } from '../../src/attestation/event-log/tdx-event-json.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { fixtureEvidence } from '../support/agent-fixture.ts';
import { capturePath, CAPTURES } from '../support/conformance.ts';
import { Originals } from '../support/embedded-copies.ts';
import { root } from '../support/packed-package.ts';

const THIRD_PARTY = [
  '{tdx,sgx,nitro,eventlog,tpm,gpu,guest-agent,sev-snp,schemas,field}/**/*',
  'images/{quote-report,*-attestation,*-getquote}.json',
  'reports-0.6/gcp/app-cert.pem',
];
/** The vendors' trust anchors and published test keys may be copied. */
const FACTS = ['roots/*', 'gpu/roots/*', 'guest-agent/appkeys.json'];

const filesIn = (cwd: string, patterns: readonly string[]): string[] =>
  globSync(patterns, { cwd, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== 'README.md')
    .map((entry) => join(entry.parentPath, entry.name));

const originals = new Originals();
for (const path of filesIn(CAPTURES, THIRD_PARTY)) originals.add(path, readFileSync(path));
for (const path of [...filesIn(CAPTURES, FACTS), ...filesIn(root, ['src/attestation/roots/*'])])
  originals.allow(readFileSync(path));

// Standard events, and those that state the simulator's ids, are the same bytes in every log, whoever writes it.
const generated = await createDevelopmentTdx({
  seed: new Uint8Array(32),
  imageHash: new Uint8Array(32),
  clock: () => 0,
  app: { events: fixtureEvidence().recorded.stack.runtimeEvents },
  vmConfig: null,
}).attest(new Uint8Array(64));
if (generated.platform.kind !== 'tdx') throw new Error('not TDX');
originals.allow(Buffer.from(encodeAttestation(generated)));
originals.allow(Buffer.from(JSON.stringify(formatEventLog(generated.platform.eventLog))));

test('no file of the repository holds a third-party vector', () => {
  const files = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
    cwd: root,
    encoding: 'utf8',
  })
    .split('\0')
    .filter((file) => file !== '' && existsSync(join(root, file)));
  expect(files).toContain('fixtures/simulator/attestation.bin');
  const copies = files.flatMap((file) =>
    originals.foundIn(readFileSync(join(root, file))).map((name) => `${file}: ${name}`),
  );
  expect(copies).toEqual([]);
}, 120_000);

test.each<[string, (bytes: Buffer) => string]>([
  ['bytes', (bytes) => bytes.toString('latin1')],
  ['hex', (bytes) => `0x${bytes.toString('hex')}`],
  ['base64 in lines', (bytes) => bytes.toString('base64').replaceAll(/.{64}/g, '$&\n')],
  ['base64 inside hex', (bytes) => Buffer.from(`"${bytes.toString('base64')}"`).toString('hex')],
])('a small file, or a part of a large one, is found as %s', (_, encode) => {
  for (const path of ['tpm/tpms-attest.bin', 'tdx/v4-uptodate.quote'].map(capturePath)) {
    const shifted = Buffer.concat([Buffer.of(1), readFileSync(path).subarray(0, 2000)]);
    expect(originals.foundIn(Buffer.from(`{"a":"${encode(shifted)}"}`, 'latin1'))).toContain(path);
  }
});

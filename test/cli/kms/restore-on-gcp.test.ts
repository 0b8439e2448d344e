import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { aggregatedMeasurement } from '../../../src/attestation/wire/aggregated-measurement.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { attestedRecipient } from '../../../src/cli/kms/backup/attested-recipient.ts';
import { restoreReportData } from '../../../src/kms/backup/share-transport.ts';
import { hex, readHex } from '../../../src/lib/encoding/hex.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { clock, createWorkspace } from '../../support/development-kms.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { gcp } from '../../support/kms/callers.ts';

it('a holder trusts a KMS only in the project that they name, and in none if they name none', async () => {
  const { directory } = createWorkspace();
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const machine = gcp();
  const evidence = async (reportData: Uint8Array) => encodeAttestation(await machine.attest(reportData));
  const server = await startFakeServer();
  onTestFinished(server.close);
  server.respond = async (_, response, body) => {
    const attestation = hex(await evidence(restoreReportData(readHex(JSON.parse(body).challenge), 'age1')));
    response.end(JSON.stringify({ recipient: 'age1', attestation }));
  };
  const trust = {
    measurement: hex(aggregatedMeasurement(await evidence(new Uint8Array(64)))),
    acceptTcbStatus: [],
    acceptAdvisory: [],
    collateral: join(directory, 'collateral.json'),
    root: Object.values(DEVELOPMENT_ROOT_FILES).map((name) => join(directory, name)),
    pccs: [],
    certificateHost: [],
    amdKds: 'http://kds.invalid',
  };
  const io = {
    readFile: async (path: string) => readFileSync(path),
    now: clock,
    out() {},
    err: () => undefined,
  };
  const recipient = (more: object) => attestedRecipient(new URL(server.url), { ...trust, ...more }, io);

  await expect(recipient({ gcpProject: '7' })).rejects.toThrow('GCP_PROJECT_MISMATCH');
  expect(await recipient({ gcpProject: DEVELOPMENT_GCP_PROJECT })).toBe('age1');
  await expect(recipient({})).rejects.toThrow(/^no share was sent: .*--gcp-project/);
});

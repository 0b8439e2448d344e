import { randomBytes } from 'node:crypto';
import { encodeAttestation, wireFor } from '../src/attestation/wire/decode.ts';
import { osImageHashOf } from '../src/attestation/evidence/vm-config.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { randomP256Key } from '../src/lib/crypto/p256.ts';
import { certificateReportData } from '../src/lib/crypto/report-data.ts';
import { createDevelopmentTdxPki } from '../src/simulator/tdx/tdx-pki.ts';
import { signCsr } from '../src/lib/x509/csr.ts';
import { machine } from './fleet.ts';

/** Together just below the limits for evidence: 1,024 events and 512 KiB. */
const EVENTS = 960;
const PAYLOAD_BYTES = 220;

/** JSON of a SignCert request with the largest evidence that is decoded and verified. */
export function largeSignCert(workspace: Workspace): string {
  const domain = machine(
    createDevelopmentTdxPki(workspace.seed),
    0,
    osImageHashOf(workspace.vmConfig, { unwrap: false }),
  );
  for (let at = 0; at < EVENTS; at++)
    domain.extend({ version: 1, event: `event ${at}`, payload: randomBytes(PAYLOAD_BYTES) });
  const key = randomP256Key(randomBytes);
  const reportData = certificateReportData(key.spki);
  const { runtimeEvents } = domain;
  const attestation = encodeAttestation({
    wire: wireFor(runtimeEvents),
    platform: { kind: 'tdx', ...domain.quoted(reportData) },
    stack: { kind: 'dstack', reportData, runtimeEvents, config: workspace.vmConfig, reportDataPayload: null },
  });
  const names = { organization: null, subject: 'stranger', subjectAltNames: [], serverAuth: true, clientAuth: false };
  const { csr, signature } = signCsr(
    key,
    { ...names, withAttestation: false, withAppInfo: false, notBefore: null, notAfter: null },
    attestation,
  );
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  return JSON.stringify({ api_version: 2, csr: hex(csr), signature: hex(signature), vm_config: '' });
}

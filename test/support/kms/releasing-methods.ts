// A well-formed call of each method that gives away a key, a certificate or a token.
import { randomBytes } from 'node:crypto';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { tokenReportData } from '../../../src/lib/crypto/jwt-svid.ts';
import { makeProof, type ProofKey } from '../../../src/lib/crypto/key-proof.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { svidReportData } from '../../../src/lib/crypto/svid-report-data.ts';
import { signCsr } from '../../../src/lib/x509/csr.ts';
import { LAST_SECOND } from '../../../src/lib/x509/validity.ts';

export interface Asker {
  /** Makes the evidence in a request, given the report data; null to send none. */
  readonly machine: Pick<EvidenceSource, 'attest'> | null;
  /** As from GetIdentityBundle. */
  readonly challenge: Uint8Array;
  /** For a machine that has booted. */
  readonly proofKey?: ProofKey | null | undefined;
}

interface Row {
  readonly request: (asker: Asker) => Promise<Record<string, Uint8Array | string | number | string[]>>;
  /** A member of the answer that holds what is released. */
  readonly gives: string;
}

const key = randomP256Key(randomBytes);
const evidence = async ({ machine }: Asker, reportData: Uint8Array): Promise<Uint8Array> =>
  machine === null ? new Uint8Array() : encodeAttestation(await machine.attest(reportData));
const proved = ({ proofKey }: Asker, reportData: Uint8Array) =>
  proofKey ? { proof: makeProof(proofKey, reportData, LAST_SECOND) } : {};
const CERTIFICATE = {
  organization: null,
  subject: 'app.example',
  subjectAltNames: [],
  serverAuth: true,
  clientAuth: true,
  withAttestation: false,
  withAppInfo: false,
  notBefore: null,
  notAfter: null,
};

export const RELEASING = {
  'KMS.GetKey': { request: async () => ({ name: 'a' }), gives: 'key' },
  'KMS.GetAppKey': { request: async () => ({ api_version: 1 }), gives: 'disk_crypt_key' },
  'KMS.SignCert': {
    request: async (asker) => ({
      api_version: 2,
      ...signCsr(key, CERTIFICATE, await evidence(asker, certificateReportData(key.spki))),
    }),
    gives: 'certificate_chain',
  },
  'KMS.IssueSvid': {
    async request(asker) {
      const { challenge } = asker;
      const reportData = svidReportData(key.spki, challenge);
      const attestation = await evidence(asker, reportData);
      return {
        public_key: key.spki,
        challenge,
        attestation,
        signature: key.sign(reportData),
        ...proved(asker, reportData),
      };
    },
    gives: 'certificate',
  },
  'KMS.IssueJwtSvid': {
    async request(asker) {
      const [{ challenge }, audiences] = [asker, ['vault']];
      const reportData = tokenReportData(challenge, audiences);
      return { audiences, challenge, attestation: await evidence(asker, reportData), ...proved(asker, reportData) };
    },
    gives: 'token',
  },
  'KMS.GetKmsKey': { request: async () => ({}), gives: 'keys' },
  'Admin.GetKmsKey': { request: async () => ({}), gives: 'keys' },
  'Admin.CreateBackup': { request: async () => ({}), gives: 'backup' },
} satisfies Record<string, Row>;

export type ReleasingMethod = keyof typeof RELEASING;

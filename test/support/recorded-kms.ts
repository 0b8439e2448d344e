import { cpSync, mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { KmsApp } from '../../src/app/kms/kms.ts';
import type { ClientIdentity } from './tls-client.ts';

const VECTORS = fileURLToPath(new URL('../vectors/', import.meta.url));

/** Time of the recorded calls, unix seconds. */
export const RECORDED_AT = 1_795_450_000;

export function vectorText(path: string): string {
  return readFileSync(join(VECTORS, path), 'utf8');
}

/** Splits a PEM file with a certificate and its key. */
export function identityOf(pem: string): NonNullable<ClientIdentity> {
  const blocks = pem.match(/-----BEGIN ([A-Z ]+)-----[^-]+-----END \1-----\n/g) ?? [];
  return {
    cert: blocks.filter((block) => block.includes('CERTIFICATE')).join(''),
    key: blocks.filter((block) => block.includes('PRIVATE KEY')).join(''),
  };
}

/** The RA-TLS certificate and key of a TDX client that an existing KMS accepted. */
export function recordedClient(): NonNullable<ClientIdentity> {
  const [tdx] = JSON.parse(vectorText('kms/boot-info.json')) as [{ client_pem: string }];
  return identityOf(tdx.client_pem);
}

/** A writable copy of the key directory of an existing KMS. */
export function recordedKeyDirectory(source = join(VECTORS, 'kms/dir')): string {
  const directory = join(mkdtempSync(join(tmpdir(), 'kms-')), 'keys');
  cpSync(source, directory, { recursive: true });
  return directory;
}

/** The only roots under which the recorded evidence verifies. */
export const RECORDED_TRUST = {
  insecure_allow_external_trust_anchors: true,
  collateral_file: join(VECTORS, 'evidence/collateral.json'),
  root_ca: {
    tdx: join(VECTORS, 'evidence/roots/tdx.pem'),
    aws_nitro_enclave: join(VECTORS, 'evidence/roots/nsm.pem'),
    gcp_tpm: join(VECTORS, 'evidence/roots/tpm.pem'),
    sev_snp_milan: join(VECTORS, 'evidence/roots/sev-snp.pem'),
  },
};

/** `core.…` of the recorded KMS: development policy, no evidence of its own. `core` is merged over it. */
export function recordedCore(certDir: string, core: Record<string, unknown> = {}): Record<string, unknown> {
  return {
    cert_dir: certDir,
    insecure_skip_self_authorization: true,
    attest_rpc_cert: false,
    // The recorded clients had booted, and the recorded KMS knew no proofs.
    insecure_keys_without_proof: true,
    image: { verify: false },
    auth_api: { type: 'dev' },
    onboard: { address: '127.0.0.1', port: 0 },
    attestation: RECORDED_TRUST,
    evidence: {},
    ...core,
  };
}

export function portOf({ address }: KmsApp): number {
  if (address?.kind !== 'tcp') throw new Error('the KMS does not listen');
  return address.port;
}

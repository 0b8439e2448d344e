import { expect, test } from 'vitest';
import { execute } from '../../../fuzz/engine/execute.ts';
import type { Target } from '../../../fuzz/engine/target.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { capture, captureJson } from '../../support/conformance.ts';
import { unhex } from '../../support/vectors.ts';

// The properties that the fuzz targets check hold for real documents too.

const files = (...names: string[]): Uint8Array[] => names.map(capture);
const field = (file: string, name: string): string => captureJson<Record<string, string>>(file)[name] ?? '';
const certificates = (pem: Uint8Array): readonly Uint8Array[] => parsePemChain(Buffer.from(pem).toString('latin1'), 8);
const quotes = files('sgx/v3.quote', 'tdx/v4-uptodate.quote', 'tdx/v5-td15.quote');
const enclaves = files('nitro/versioned-v0-app.bin', 'nitro/versioned-v0-debug.bin');

const DOCUMENTS: Readonly<Record<string, readonly Uint8Array[]>> = {
  ccel: files('eventlog/ccel.bin'),
  crl: ['pck_crl', 'root_ca_crl'].map((name) => unhex(field('tdx/v4-uptodate.collateral.json', name))),
  'der-extension': [
    ...quotes.map((quote) => parseQuote(quote).auth.certification.data),
    capture('kms/dir/rpc.crt'),
  ].flatMap((pem) => certificates(pem).slice(0, 1)),
  evidence: [
    ...files('kms/bootstrap-answer.json', 'kms/dir/rpc.crt', 'images/quote-report.json', 'tdx/v4-nocollateral.hex'),
    ...enclaves,
  ],
  'gpu-boot': files('gpu/boot-record/gpu_attestation_h100.json'),
  'gpu-certificate': ['gb100-575', 'h100-550', 'ls10'].flatMap((name) =>
    certificates(capture(`gpu/${name}/chain.pem`)).slice(0, 2),
  ),
  'gpu-report': files(
    'gpu/h100-550/report.bin',
    'gpu/ls10/report.bin',
    'gpu/versioned/report.bin',
    'gpu/h200-ppcie/switches.json',
  ),
  image: ['tdx-lite', 'sev-snp'].map((name) =>
    Buffer.from(decodeAttestation(unhex(field(`images/${name}-attestation.json`, 'attestation'))).stack.config),
  ),
  nsm: enclaves
    .map((bytes) => decodeAttestation(bytes).platform)
    .map((platform) => (platform.kind === 'nitro-enclave' ? platform.nsmQuote : new Uint8Array())),
  ocsp: files('gpu/h100-550/ocsp-device-1.der', 'gpu/h100-550/ocsp-driver-1.der'),
  quote: quotes,
  scale: [capture('guest-agent/attestation.bin'), ...enclaves],
  tpm: files('tpm/tpms-attest.bin', 'eventlog/gcp-tpm.bin'),
  xml: files('gpu/h100-550/driver-rim.xml'),
};

test.each(Object.entries(DOCUMENTS))('the target %s accepts captured documents', async (name, documents) => {
  const { target } = (await import(`../../../fuzz/targets/${name}.ts`)) as { readonly target: Target };
  expect(documents.map((bytes) => execute(target, bytes).kind)).toEqual(documents.map(() => 'accepted'));
});

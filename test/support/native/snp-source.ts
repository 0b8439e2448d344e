import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { verifyAttestation } from '../../../src/attestation/evidence/verify.ts';
import { createSnpEvidenceSource, SNP_TIMES, type SnpDeviceOptions } from '../../../src/attester/snp-device.ts';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { loadNative } from '../../../src/native/loader.ts';
import { mrConfigDocument } from '../../../src/simulator/snp/snp-platform.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { createDevelopmentCollateralGetter } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { scratch } from './addon.ts';
import { app, imageHash, seed } from './fuse/machine.ts';

// The SEV-SNP source with a separate event log. The production verifier checks its evidence.

const clock = (): number => Date.now() / 1000;

/** @param places paths of the machine's interfaces; omitted ones do not exist */
export async function snpSource(
  places: { readonly tsmBase?: string; readonly sevGuest?: string },
  changes: Partial<SnpDeviceOptions> = {},
): Promise<EvidenceSource> {
  const folder = await scratch();
  await writeFile(join(folder, 'version'), '1');
  const runtimeEvents = { log: join(folder, 'events'), version: join(folder, 'version'), lock: join(folder, 'lock') };
  const paths = { tsmBase: '/nowhere/report', sevGuest: '/nowhere/sev-guest', ...places, runtimeEvents };
  const config = JSON.stringify({ os_image_hash: Buffer.from(imageHash).toString('hex') });
  return createSnpEvidenceSource({
    native: loadNative(),
    paths,
    times: SNP_TIMES,
    entryName: 'dstack-1',
    mrConfig: mrConfigDocument(app),
    config,
    maxWaiting: 8,
    ...changes,
  });
}

export function verify(attestation: Attestation): Promise<VerifiedAttestation> {
  const collateral = createDevelopmentCollateralGetter(createDevelopmentTdxPki(seed), clock);
  return verifyAttestation(decodeAttestation(encodeAttestation(attestation)), {
    now: clock(),
    roots: developmentRoots(seed),
    collateral,
    cache: new VerifierCache(),
  });
}

export function partsOf(attestation: Attestation): Extract<Attestation['platform'], { kind: 'sev-snp' }> {
  if (attestation.platform.kind !== 'sev-snp') throw new Error(attestation.platform.kind);
  return attestation.platform;
}

import { readFileSync } from 'node:fs';
import { replayPcr } from '../../../src/attestation/tpm/pcrs.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentRootFiles } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { gcpBoot, measured } from '../native/fuse/firmware-log.ts';
import { seed } from '../native/fuse/machine.ts';
import { SITE_TLS } from './machine.ts';

// All that differs from production: whoever verifies evidence trusts the simulated hardware's roots, and has its collateral.

export const VENDOR_FOLDER = '/etc/simulated-vendors';

export function vendorFiles(): Readonly<Record<string, string>> {
  const roots = developmentRootFiles(seed);
  return {
    [`${VENDOR_FOLDER}/tdx-root.pem`]: roots['tdx-root.pem'],
    [`${VENDOR_FOLDER}/gcp-tpm-root.pem`]: roots['gcp-tpm-root.pem'],
    [`${VENDOR_FOLDER}/nitro-enclave-root.pem`]: roots['nitro-enclave-root.pem'],
    [`${VENDOR_FOLDER}/collateral.json`]: recordingJson(vendorAnswers(seed, { now: Math.floor(Date.now() / 1000) })),
    [`${VENDOR_FOLDER}/site-ca.pem`]: readFileSync(SITE_TLS.ca, 'utf8'),
  };
}

/** Settings of a KMS's `core.attestation`, and of an agent's `default.core`. */
export const VENDOR_SETTINGS = {
  insecure_allow_external_trust_anchors: true,
  collateral_file: `${VENDOR_FOLDER}/collateral.json`,
  root_ca: {
    tdx: `${VENDOR_FOLDER}/tdx-root.pem`,
    gcp_tpm: `${VENDOR_FOLDER}/gcp-tpm-root.pem`,
    aws_nitro_enclave: `${VENDOR_FOLDER}/nitro-enclave-root.pem`,
  },
} as const;

/** The same for `dstack verify`. */
export const VENDOR_OPTIONS = `--collateral ${VENDOR_SETTINGS.collateral_file} --root ${Object.values(VENDOR_SETTINGS.root_ca).join(' --root ')}`;

/** @param updates how often Google has changed its firmware */
export function gcpPcr0(updates: number): string {
  const events = gcpBoot(updates).filter(({ pcr }) => pcr === 0);
  return hex(replayPcr(events.map((event) => ({ pcrIndex: 0, digest: measured(event) }))));
}

export const GCP_PCR0: string = gcpPcr0(0);

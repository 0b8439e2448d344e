// Defaults that the code applies after the schema, in tables that several services have.
import { DEFAULT_AMD_KDS_URL } from '../../src/attestation/certificate-fetcher.ts';
import { DEFAULT_PCCS_URL } from '../../src/attestation/dcap/ask-pccs.ts';
import { evidenceQueueTable, quoteLimitsOf } from '../../src/daemon/config/evidence-queue-config.ts';
import { code } from './page.ts';

export const PCCS = code(DEFAULT_PCCS_URL);
export const AMD_KDS = code(DEFAULT_AMD_KDS_URL);
export const CALLERS_PER_PEER = `\`${quoteLimitsOf(evidenceQueueTable.parse({})).maxCallersPerPeer}\`, or \`max_callers\` if that is less`;

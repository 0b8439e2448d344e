// Defaults that the code applies after the schema, in tables that several services have.
import { DEFAULT_AMD_KDS_URL } from '../../src/attestation/certificate-fetcher.js';
import { DEFAULT_PCCS_URL } from '../../src/attestation/dcap/ask-pccs.js';
import { evidenceQueueTable, quoteLimitsOf } from '../../src/daemon/config/evidence-queue-config.js';
import { code } from './page.js';

export const PCCS = code(DEFAULT_PCCS_URL);
export const AMD_KDS = code(DEFAULT_AMD_KDS_URL);
export const CALLERS_PER_PEER = `\`${quoteLimitsOf(evidenceQueueTable.parse({})).maxCallersPerPeer}\`, or \`max_callers\` if that is less`;

import { jsonResponse } from '../../http/rest/json-response.js';
import type { PlainRoute } from '../../http/rest/plain-route.js';
import { hex } from '../../lib/encoding/hex.js';
import type { Keyring } from '../keys/keyring.js';
import type { ReadinessReport } from '../health/readiness.js';
import { publicReport } from './ready-url.js';

export interface KmsStatusOptions {
  readonly siteName: string;
  readonly simulated: boolean;
  readonly keyring: Keyring;
  readonly readiness: () => Promise<ReadinessReport>;
}

/** `GET /status.json`: all that the KMS's page shows. Its roots end with the current one. */
export function kmsStatusUrl({ siteName, simulated, keyring, readiness }: KmsStatusOptions): PlainRoute {
  const roots = keyring.epochs
    .slice(0, keyring.currentEpoch + 1)
    .map(({ k256, rootCaKey }) => ({ k256_pubkey: hex(k256.publicKey), ca_pubkey: hex(rootCaKey.spki) }));
  return {
    procedure: 'plain/kms-status',
    verb: 'GET',
    path: '/status.json',
    handle: async () => jsonResponse({ site_name: siteName, simulated, ...publicReport(await readiness()), roots }),
  };
}

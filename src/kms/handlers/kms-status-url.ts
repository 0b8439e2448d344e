import { jsonResponse } from '../../http/rest/json-response.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { ReadinessReport } from '../health/readiness.ts';
import { publicReport } from './ready-url.ts';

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

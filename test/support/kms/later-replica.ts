// A tenant that holds a certificate for the name of a replica which has joined later, and poses as that replica.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createSecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SEED } from '../development-kms.ts';
import { agentDirectory, call } from '../running-agent.ts';
import { Replica } from './replica.ts';
import { verifier } from './rotation.ts';

/** The first replica is `localhost`, and does not know this name. */
export const LATER_NAME = '127.0.0.1';

export interface Identity {
  readonly key: string;
  readonly certificate_chain: readonly string[];
  readonly kms_server_ca?: string;
}

/** An application's agent under a KMS whose first root is registered. */
export async function kmsWithAgent() {
  const first = await Replica.bootstrap([], { image: { verify: false } });
  const files = agentDirectory({ kmsUrls: [first.url], withKeys: false, compose: { key_provider: 'kms' } });
  const composeHash = hex(sha256(readFileSync(join(files.path, 'app-compose.json'))));
  const policy = JSON.parse(first.policy) as { osImages: string[] };
  const apps = { [composeHash.slice(0, 40)]: { composeHashes: [composeHash], allowAnyDevice: true } };
  first.policy = JSON.stringify({ ...policy, osImages: [...policy.osImages, '44'.repeat(32)], apps });
  const provisioning = { key_provider_id: (await first.newest()).ca_pubkey, source: 'kms' };
  const config = files.config({ default: { core: { provisioning, simulator: { mock_attestation_seed: hex(SEED) } } } });
  const agent = createGuestAgentApp(config, { verifier, engineSocket: join(files.path, 'docker.sock') });
  onTestFinished(() => agent.stop(500));
  await agent.start();
  const tlsKey = async (wanted: object): Promise<Identity> =>
    (await call(files.dstackSock, 'http://localhost/GetTlsKey', wanted)).json as unknown as Identity;
  return {
    first,
    socket: files.dstackSock,
    joinLater: () => first.join({ onboard: { auto_bootstrap_domain: LATER_NAME } }),
    tenant: () => tlsKey({ subject: LATER_NAME, alt_names: [LATER_NAME], usage_server_auth: true }),
    client: () => tlsKey({ subject: 'client', usage_ra_tls: true, usage_client_auth: true }),
  };
}

/** Serves a tenant's certificate, and counts the requests that reach it. */
export async function impostor({ key, certificate_chain: chain }: Identity) {
  const seen = { connections: 0, requests: 0 };
  const server = createSecureServer({ key, cert: chain.join(''), allowHTTP1: true }, (_, response) => {
    seen.requests++;
    response.end(JSON.stringify({ key: '00'.repeat(32) }));
  });
  server.on('connection', () => seen.connections++);
  await once(server.listen(0, LATER_NAME), 'listening');
  onTestFinished(() => void server.close());
  return { address: `${LATER_NAME}:${(server.address() as AddressInfo).port}`, seen };
}

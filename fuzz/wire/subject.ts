// The process under test: one service as composed for production, on the development platform. Usage: `subject.js
// <kind> <folder>`. It tells its parent where it listens, and answers requests for its condition.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createWorkspace, writeApplication } from '../../src/cli/dev/workspace.ts';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { LogDestination } from '../../src/daemon/log-destination.ts';
import { openStandardError } from '../../src/daemon/standard-error.ts';
import { createLogger } from '../../src/daemon/service-process.ts';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { loadConfigFile } from '../../src/lib/config/load-file.ts';
import { mergeDocuments } from '../../src/lib/config/merge.ts';
import { keyProviderId, parseAppKeys } from '../../src/client/app-keys.ts';
import type { ListenAddress } from '../../src/http/listen/listener.ts';
import { answerHow } from './condition.ts';
import type { Door, ListenerKind } from './kinds.ts';

const [kind, folder] = process.argv.slice(2) as [ListenerKind, string];
/** Uncaught errors are not handled here: one ends the process, which is then a finding. */
const log = createLogger('error', new LogDestination(openStandardError()));
/** 0 for any free port. */
const PORT = 0;
const VSOCK_PORT = 8000;

answerHow();
process.send?.(doorOf(kind === 'tls' || kind === 'onboard' ? await startKms() : await startAgent()));

async function startAgent(): Promise<ListenAddress | null> {
  // Recorded keys, since no KMS runs here.
  const keys = parseAppKeys(readFileSync(new URL('../../../fixtures/simulator/appkeys.json', import.meta.url), 'utf8'));
  const workspace = createWorkspace(folder, { kms: PORT, agent: PORT }, Date.now() / 1000);
  writeApplication(workspace, Buffer.from(keyProviderId(keys.keyProvider)).toString('hex'));
  const vsock = { address: 'vsock:0xffffffff', port: VSOCK_PORT, insecure_allow_network: true };
  const change = { external: { tls: 'off' }, ...(kind === 'vsock' ? { internal: vsock } : {}) };
  const config = parseAgentConfig(mergeDocuments(loadConfigFile(workspace.paths.agentConfig), change), 'fuzzer');
  const listeners = await createGuestAgentApp(config, {
    log,
    provision: async () => ({ keys, osImageHash: null }),
  }).start();
  return (kind === 'tcp' ? listeners.external : listeners.internal)?.address ?? null;
}

/**
 * Starts a KMS that bootstraps itself and serves, or one whose policy allows no bootstrap, so that it stays in its
 * first life.
 */
async function startKms(): Promise<ListenAddress | null> {
  const { paths } = createWorkspace(folder, { kms: PORT, agent: PORT }, Date.now() / 1000);
  writeFileSync(paths.policy, JSON.stringify({ gatewayAppId: 'any', osImages: [], apps: {} }));
  const change =
    kind === 'tls'
      ? { core: { insecure_skip_self_authorization: true, onboard: { auto_bootstrap_domain: 'localhost' } } }
      : {};
  const app = createKmsApp(parseKmsConfig(mergeDocuments(loadConfigFile(paths.kmsConfig), change), 'fuzzer'), { log });
  await app.start();
  return app.address;
}

function doorOf(address: ListenAddress | null): Door {
  switch (address?.kind) {
    case 'unix':
      return { path: address.path };
    case 'tcp':
      return { host: '127.0.0.1', port: address.port };
    case 'vsock':
      return { path: join(process.env['SHIM_LISTEN'] ?? '', `${address.cid}:${address.port}`) };
    default:
      throw new Error('nothing listens');
  }
}

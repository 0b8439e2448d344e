// Starts each service for the sizing figures. Our programs and upstream's read the same settings.
import { once } from 'node:events';
import { closeSync, cpSync, globSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { bringUp } from '../../src/cli/dev/bring-up.js';
import type { DstackProcess } from '../../src/cli/dev/child.js';
import { sparePort } from '../../src/cli/dev/free-port.js';
import { unixClient } from '../../src/cli/dev/http.js';
import { answered, opened } from '../../src/cli/dev/responses.js';
import type { Workspace } from '../../src/cli/dev/workspace.js';
import { mergeDocuments } from '../../src/lib/config/merge.js';
import { certificatePem } from '../../src/lib/x509/pem.js';
import { temporaryCa } from '../kms-storm.js';
import { startPccs } from '../pccs.js';
import { recordedConfig } from '../recorded-agent.js';
import { machine, seed } from '../verify-requests.js';
import { agentCalls, type Calls, keyCalls, tokenCalls, verifierCalls } from './calls.js';

const HOST = '127.0.0.1';

export interface Programs {
  readonly isOurs: boolean;
  readonly start: (program: 'agent' | 'kms' | 'verifier', config: string) => DstackProcess;
}

export interface Service {
  readonly pid: number;
  readonly calls: Calls;
  /** Totals of what the calls cost elsewhere. */
  readonly counters: Readonly<Record<string, () => number>>;
}

export type Starter = (programs: Programs) => Promise<Service>;

function written(folder: string, settings: object): string {
  writeFileSync(join(folder, 'settings.toml'), stringify(settings));
  return join(folder, 'settings.toml');
}

export function agentStarter({ directory }: Workspace): Starter {
  return async ({ start, isOurs }) => {
    const folder = mkdtempSync(join(directory, 'a-'));
    const upstreams = {
      default: { log_level: 'warn' },
      'guest-api': { address: `unix:${join(folder, 'guest.sock')}` },
    };
    const agent = start('agent', written(folder, mergeDocuments(recordedConfig(folder), isOurs ? {} : upstreams)));
    const socket = join(folder, 'dstack.sock');
    const client = unixClient(socket);
    await answered(agent, () => client.post('/Version', {})).finally(() => client.close());
    return { pid: agent.pid, calls: agentCalls(socket), counters: {} };
  };
}

export async function kmsStarter(workspace: Workspace): Promise<Starter> {
  const { directory, paths } = workspace;
  const log = openSync(join(directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false }).finally(() => closeSync(log));
  const tempCa = await temporaryCa(running).finally(() => running.stop());
  return async ({ start, isOurs }) => {
    const [folder, port] = [mkdtempSync(join(directory, 'kms-')), await sparePort()];
    const [keys, pccs, policy] = [join(folder, 'keys'), await startPccs(workspace.seed), await startPolicy()];
    cpSync(paths.keys, keys, { recursive: true });
    const shared = {
      rpc: { port },
      core: {
        cert_dir: keys,
        auth_api: { type: 'webhook', webhook: { url: policy.url } },
        attestation: { urls: { pccs: pccs.url } },
      },
    };
    const development = parse(readFileSync(paths.kmsConfig, 'utf8').replace(/^collateral_file = .*/m, ''));
    const settings = [shared, isOurs ? {} : upstreamKms(keys)].reduce(mergeDocuments, development);
    const kms = start('kms', written(folder, settings));
    await opened(kms, { host: HOST, port });
    const target = { workspace, system: running.system, tempCa, port };
    return {
      pid: kms.pid,
      calls: { ...keyCalls(target), ...(isOurs ? tokenCalls(target) : {}) },
      counters: {
        'policy requests': () => policy.requests,
        'PCCS requests': () => pccs.requests.answered,
        // Files of the log are allocated ahead, so their sizes say nothing.
        'audit bytes': () =>
          globSync(join(folder, '**/*.jsonl')).reduce((sum, file) => sum + readFileSync(file).lastIndexOf('}') + 1, 0),
      },
    };
  };
}

/** Upstream's KMS cannot attest itself here, and would download the OS image. So it does less than ours. */
function upstreamKms(keys: string): Record<string, unknown> {
  const [key, certs, ca] = ['rpc.key', 'rpc.crt', 'tmp-ca.crt'].map((name) => join(keys, name));
  return {
    rpc: { tls: { key, certs, mutual: { ca_certs: ca } } },
    core: { enforce_self_authorization: false, attest_rpc_cert: false, image: { verify: false, cache_dir: keys } },
  };
}

/** Allows everybody until this process ends. */
async function startPolicy(): Promise<{ readonly url: string; readonly requests: number }> {
  const port = await sparePort();
  const policy = { url: `http://${HOST}:${port}`, requests: 0 };
  const about = { status: 'ok', kmsContractAddr: '', chainId: 0, appImplementation: '' };
  const body = JSON.stringify({ ...about, isAllowed: true, reason: '', gatewayAppId: '' });
  const server = createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
    policy.requests++;
    request.resume().on('end', () => response.setHeader('content-type', 'application/json').end(body));
  });
  await once(server.listen(port, HOST).unref(), 'listening');
  return policy;
}

export function verifierStarter({ directory }: Workspace): Starter {
  return async ({ start, isOurs }) => {
    const [folder, port] = [mkdtempSync(join(directory, 'verifier-')), await sparePort()];
    const [tdx, pccs] = [join(folder, 'root.pem'), await startPccs(seed)];
    writeFileSync(tdx, certificatePem(machine.root));
    const attestation = { insecure_allow_external_trust_anchors: true, root_ca: { tdx }, urls: { pccs: pccs.url } };
    // Upstream's Verifier demands an address, though this evidence needs no download.
    const images = isOurs ? '' : `${pccs.url}/{OS_IMAGE_HASH}`;
    const settings = { address: HOST, port, image_cache_dir: folder, image_download_url: images, attestation };
    const verifier = start('verifier', written(folder, settings));
    await opened(verifier, { host: HOST, port });
    return {
      pid: verifier.pid,
      calls: verifierCalls(port),
      counters: { 'PCCS requests': () => pccs.requests.answered },
    };
  };
}

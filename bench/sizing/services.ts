// Starts each service for the sizing figures. Our programs and upstream's read the same settings.
import { once } from 'node:events';
import { closeSync, cpSync, globSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { bringUp, type System } from '../../src/cli/dev/bring-up.ts';
import type { DstackProcess } from '../../src/cli/dev/child.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { unixClient } from '../../src/cli/dev/http.ts';
import { answered, opened } from '../../src/cli/dev/responses.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { mergeDocuments } from '../../src/lib/config/merge.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../src/simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';
import type { Pair } from '../fleet.ts';
import { temporaryCa } from '../kms-storm.ts';
import { recordedConfig } from '../recorded-agent.ts';
import type { Hardware } from '../users/hardware.ts';
import { agentCalls, type Calls, keyCalls, tokenCalls, verifierCalls } from './calls.ts';

const HOST = '127.0.0.1';

/** The files in the folder of `--peer`. */
export const UPSTREAM = { agent: 'dstack-simulator', kms: 'dstack-kms', verifier: 'dstack-verifier' } as const;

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

export interface AgentService extends Service {
  readonly socket: string;
}

export interface Listening extends Service {
  readonly port: number;
  readonly isOurs: boolean;
}

export type Starter<Started = Service> = (programs: Programs) => Promise<Started>;

export interface KmsStarter {
  readonly start: Starter<Listening>;
  readonly system: System;
  readonly tempCa: Pair;
}

function written(folder: string, settings: object): string {
  writeFileSync(join(folder, 'settings.toml'), stringify(settings));
  return join(folder, 'settings.toml');
}

export function agentStarter(directory: string, further: object = {}): Starter<AgentService> {
  return async ({ start, isOurs }) => {
    const folder = mkdtempSync(join(directory, 'a-'));
    const upstreams = {
      default: { log_level: 'warn' },
      'guest-api': { address: `unix:${join(folder, 'guest.sock')}` },
    };
    const settings = [further, isOurs ? {} : upstreams].reduce<object>(mergeDocuments, recordedConfig(folder));
    const agent = start('agent', written(folder, settings));
    const socket = join(folder, 'dstack.sock');
    const client = unixClient(socket);
    await answered(agent, () => client.post('/Version', {})).finally(() => client.close());
    return { pid: agent.pid, socket, calls: agentCalls(socket), counters: {} };
  };
}

export async function kmsStarter(workspace: Workspace, hardware: Hardware): Promise<KmsStarter> {
  const { directory, paths } = workspace;
  const log = openSync(join(directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false }).finally(() => closeSync(log));
  const tempCa = await temporaryCa(running).finally(() => running.stop());
  const { system } = running;
  const startKms: Starter<Listening> = async ({ start, isOurs }) => {
    const [folder, port] = [mkdtempSync(join(directory, 'kms-')), await sparePort()];
    const [keys, policy] = [join(folder, 'keys'), await startPolicy()];
    cpSync(paths.keys, keys, { recursive: true });
    const shared = {
      rpc: { port },
      core: {
        cert_dir: keys,
        auth_api: { type: 'webhook', webhook: { url: policy.url } },
        attestation: hardware.settings(folder, isOurs),
        gcp_projects: [DEVELOPMENT_GCP_PROJECT],
      },
    };
    const development = parse(readFileSync(paths.kmsConfig, 'utf8').replace(/^collateral_file = .*/m, ''));
    const settings = [shared, isOurs ? {} : upstreamKms(keys)].reduce(mergeDocuments, development);
    const kms = start('kms', written(folder, settings));
    await opened(kms, { host: HOST, port });
    const target = { workspace, system, tempCa, port };
    return {
      pid: kms.pid,
      port,
      isOurs,
      calls: { ...keyCalls(target), ...(isOurs ? tokenCalls(target) : {}) },
      counters: {
        'policy requests': () => policy.requests,
        'PCCS requests': () => hardware.vendors.requests.answered,
        // Files of the log are allocated ahead, so their sizes say nothing.
        'audit bytes': () =>
          globSync(join(folder, '**/*.jsonl')).reduce((sum, file) => sum + readFileSync(file).lastIndexOf('}') + 1, 0),
      },
    };
  };
  return { start: startKms, system, tempCa };
}

/** Upstream's KMS cannot attest itself here, would download the OS image, and would read the system's root certificates for each request to a policy. So it does without all three. */
function upstreamKms(keys: string): Record<string, unknown> {
  const [key, certs, ca] = ['rpc.key', 'rpc.crt', 'tmp-ca.crt'].map((name) => join(keys, name));
  return {
    rpc: { tls: { key, certs, mutual: { ca_certs: ca } } },
    core: {
      auth_api: { type: 'dev' },
      enforce_self_authorization: false,
      attest_rpc_cert: false,
      image: { verify: false, cache_dir: keys },
    },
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

export function verifierStarter(directory: string, hardware: Hardware): Starter<Listening> {
  return async ({ start, isOurs }) => {
    const [folder, port] = [mkdtempSync(join(directory, 'verifier-')), await sparePort()];
    const { url, requests } = hardware.vendors;
    const shared = { address: HOST, port, image_cache_dir: folder, attestation: hardware.settings(folder, isOurs) };
    const own = isOurs
      ? { image_download_url: '', image: { gcp_pcr0: [hex(developmentGcpPcr0())] } }
      : // Upstream's Verifier demands an address, though this evidence needs no download.
        { image_download_url: `${url}/{OS_IMAGE_HASH}` };
    const verifier = start('verifier', written(folder, { ...shared, ...own }));
    await opened(verifier, { host: HOST, port });
    return {
      pid: verifier.pid,
      port,
      isOurs,
      calls: verifierCalls(port, hardware.machine('tdx', 'running')),
      counters: { 'PCCS requests': () => requests.answered },
    };
  };
}

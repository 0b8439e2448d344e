import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { DEFAULT_AMD_KDS_URL } from '../../../src/attestation/certificate-fetcher.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { runDoctor, type Surroundings } from '../../../src/cli/doctor/command.ts';
import type { DoctorOptions } from '../../../src/cli/doctor/settings.ts';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { readRootPin } from '../../../src/client/root-pin.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import type { DirectoryOptions } from '../agent-directory.ts';
import { IMAGE, SEED } from '../development-kms.ts';
import { Replica, STANDALONE } from '../kms/replica.ts';
import { agentDirectory, clock } from '../running-agent.ts';

/** Nothing listens on this port. */
export const CLOSED = '127.0.0.1:1';

interface Check {
  readonly subject: string;
  readonly status: string;
  readonly says: string;
  readonly code: string | null;
  readonly remedy: string | null;
}

/** Runs the command. Every caller names an agent and collateral, so that no default address is asked. */
export async function doctor(
  given: Partial<DoctorOptions> & ({ config: string } | { endpoint: string; collateral: string }),
  { now = clock, ...more }: Partial<Surroundings> & { readonly now?: () => number } = {},
) {
  const options = { kmsUrl: [], root: [], pccs: [], certificateHost: [], amdKds: DEFAULT_AMD_KDS_URL, ...given };
  const io = { readFile: (path: string) => readFile(path), now, out: () => undefined, err: () => undefined };
  const { status, text, json } = await runDoctor(options, { io, environment: {}, ...more });
  const { checks, mend } = json as { checks: readonly Check[]; mend: Check | null };
  const statuses = Object.fromEntries(checks.map((check) => [check.subject, check.status]));
  const says = (subject: string): string =>
    checks.flatMap((check) => (check.subject === subject ? [check.says] : [])).join('\n');
  return { status, text: text.join('\n'), checks, mend, statuses, says };
}

/** A KMS that allows everybody, and the files of a guest that pins it. The agent is not started yet. */
export async function site(files: DirectoryOptions = {}, core: Record<string, unknown> = {}) {
  const open = { ...STANDALONE, auth_api: { type: 'dev' } };
  // A test may stop the KMS, and put another server in its place.
  const port = await sparePort();
  const { app: kms, url: kmsUrl, workspace } = await Replica.start({ core: open, overrides: {}, port });
  const at = (name: string): string => join(workspace.directory, name);
  const pin = hex(readRootPin(readFileSync(join(workspace.keys, 'root-ca.crt'), 'utf8')));
  const directory = agentDirectory({
    withKeys: false,
    kmsUrls: [kmsUrl],
    ...files,
    compose: { key_provider: 'kms', key_provider_id: pin, ...files.compose },
    sysConfig: { vm_config: JSON.stringify({ os_image_hash: hex(IMAGE) }), ...files.sysConfig },
  });
  const own = {
    simulator: { mock_attestation_seed: hex(SEED) },
    insecure_allow_external_trust_anchors: true,
    root_ca: { tdx: at('tdx-root.pem') },
    collateral_file: at('collateral.json'),
    pccs_url: `http://${CLOSED}`,
  };
  const change = { default: { core: mergeDocuments(own, core) } };
  const config = directory.configFile(change);
  const startAgent = async (): Promise<void> => {
    const agent = createGuestAgentApp(directory.config(change), { engineSocket: join(directory.path, 'docker.sock') });
    onTestFinished(() => agent.stop(500));
    await agent.start();
  };
  const write = (name: string, text: string): string => (writeFileSync(at(name), text), at(name));
  return { kms, kmsUrl, pin, directory, config, startAgent, at, write };
}

/** An HTTP server on loopback, or on a socket. Resolves to its address. */
export async function listening(respond: RequestListener, socket?: string): Promise<string> {
  const server = createServer(respond);
  onTestFinished(() => void server.close().closeAllConnections());
  await once(socket === undefined ? server.listen(0, '127.0.0.1') : server.listen(socket), 'listening');
  return socket ?? `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** The vendors' services for the machines of a seed, with what they published at `now`. */
export function vendors(now: number, seed: Uint8Array = SEED): Promise<string> {
  const answers = vendorAnswers(seed, { now });
  return listening(({ url = '' }, response) => {
    const answer = answers.find(({ target }) => url.endsWith(target));
    response.writeHead(answer?.status ?? 404, answer?.headers).end(answer?.body);
  });
}

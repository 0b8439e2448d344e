import { readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import type { TcbStatus } from '../../../src/attestation/dcap/tcb-status.ts';
import { type JudgeOptions, knownImages, recordedSources } from '../../../src/attestation/index.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { runVerify, type VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { type DevelopmentPlatform, MACHINE_KINDS } from '../../../src/cli/dev/platforms.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { createDevelopmentGpus } from '../../../src/simulator/gpu/gpus.ts';
import { DEVELOPMENT_ROOT_FILES, writeDevelopmentRoots } from '../../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { bytes, hex } from '../agent-fixture.ts';
import { SEED } from '../agent-directory.ts';
import { agentDirectory, call, clock, type RunningAgent, startAgent } from '../running-agent.ts';
import { oneCheckOfCommand } from '../verifier/one-check.ts';

export const PLATFORMS = Object.keys(MACHINE_KINDS) as readonly DevelopmentPlatform[];

const IMAGE = new Uint8Array(32).fill(0x44);

/** A guest agent on one of the development platforms, and what it takes to judge its evidence. */
export interface VerifiableMachine {
  readonly agent: RunningAgent;
  /** Its listener for the public. */
  readonly url: string;
  readonly trust: Pick<VerifyCommandOptions, 'roots' | 'collateral' | 'knownMeasurements' | 'gcpPcr0'>;
  readonly composeFile: string;
  /** Hash of its OS image; on a Nitro Enclave that of the enclave's image. */
  readonly osImage: string;
}

export async function startMachine(
  platform: DevelopmentPlatform,
  external: Readonly<Record<string, unknown>> = {},
  gpus = 0,
  compose: Record<string, unknown> = {},
  settings: Readonly<Record<string, unknown>> = {},
): Promise<VerifiableMachine> {
  const { path } = agentDirectory();
  const at = (name: string): string => join(path, name);
  const { machine, image } = MACHINE_KINDS[platform];
  const { vmConfig, osImageHash, launches } = image(IMAGE);
  writeFileSync(at('sys-config.json'), JSON.stringify({ kms_urls: [], vm_config: JSON.stringify(vmConfig) }));
  writeFileSync(at('images.json'), JSON.stringify({ [osImageHash]: launches }));
  const nvidia = gpus === 0 ? null : createDevelopmentGpus({ seed: bytes(SEED), count: gpus, clock });
  const gpuRoots: Readonly<Record<string, Uint8Array>> = { ...nvidia?.roots };
  for (const [name, der] of Object.entries(gpuRoots)) writeFileSync(at(name), der);
  const published = [...vendorAnswers(bytes(SEED), { now: clock() }), ...(nvidia?.recording() ?? [])];
  writeFileSync(at('collateral.json'), recordingJson(published));
  writeDevelopmentRoots(path, bytes(SEED));
  const core = { sys_config_file: at('sys-config.json'), simulator: { machine, gpus }, ...settings };
  const agent = await startAgent({ compose }, { default: { core }, external: { tls: 'ra-tls', ...external } });
  const address = agent.listeners.external?.address;
  if (address?.kind !== 'tcp') throw new Error('the agent has no listener for the public');
  return {
    agent,
    url: `${external['tls'] === 'off' ? 'http' : 'https'}://127.0.0.1:${address.port}`,
    trust: {
      roots: [...Object.values(DEVELOPMENT_ROOT_FILES), ...Object.keys(gpuRoots)].map(at),
      collateral: at('collateral.json'),
      knownMeasurements: at('images.json'),
      gcpPcr0: [hex(developmentGcpPcr0())],
    },
    composeFile: join(agent.directory.path, 'app-compose.json'),
    osImage: osImageHash,
  };
}

export interface Verdict {
  readonly status: number;
  readonly lines: readonly string[];
}

/** Runs `dstack verify` on a file or URL. Without `accept` or `expect`, only the given expectations decide. */
export async function verify(
  { trust }: Pick<VerifiableMachine, 'trust'>,
  file: string,
  options: Partial<VerifyCommandOptions> = {},
): Promise<Verdict> {
  const lines: string[] = [];
  const given = { file, at: null, reportData: null, json: false, ...trust, ...oneCheckOfCommand(options) };
  const status = await runVerify(given, {
    readFile: (path: string) => readFile(path),
    now: clock,
    out: (line) => lines.push(line),
    err: () => undefined,
  });
  return { status, lines };
}

type Answer = Readonly<Record<string, unknown>>;

/** Everything this agent hands out as evidence, as files that people keep. */
export async function formsOf({ agent, url }: VerifiableMachine): Promise<ReadonlyMap<string, string | Uint8Array>> {
  const socket = agent.directory.dstackSock;
  const ask = async (path: string, body: unknown = null): Promise<Answer> => {
    const { status, json } = await call(path.startsWith('https') ? null : socket, path, body);
    if (status !== 200) throw new Error(`${path}: ${JSON.stringify(json)}`);
    return json;
  };
  const local = 'http://localhost';
  const connect = `${local}/${GuestAgent.typeName}`;
  const attested = await ask(`${local}/Attest`, { report_data: '01' });
  const raw = Buffer.from(String(attested['attestation']), 'hex');
  const tlsKey = await ask(`${local}/GetTlsKey`, { subject: 'x', usage_ra_tls: true, usage_server_auth: true });
  const chain = (tlsKey['certificate_chain'] as readonly string[]).join('');
  const der = Buffer.from(/CERTIFICATE-----([^-]*)-----END/.exec(chain)?.[1] ?? '', 'base64');
  const forms = new Map<string, string | Uint8Array | Answer>([
    ['the bytes', raw],
    ['hex', `${raw.toString('hex')}\n`],
    ['hex with 0x', `0x${raw.toString('hex')}`],
    ['base64 in lines', raw.toString('base64').replace(/.{76}/g, '$&\n')],
    ['a JSON string', JSON.stringify(raw.toString('base64url'))],
    ['Attest', attested],
    ['Attest over Connect', await ask(`${connect}/Attest`, { reportData: 'AQ==' })],
    ['GetQuote', await ask(`${local}/GetQuote`, { report_data: '01' })],
    ['GetQuote over Connect', await ask(`${connect}/GetQuote`, { reportData: 'AQ==' })],
    ['GET /attestation', await ask(`${url}/attestation`)],
    ['GetTlsKey', tlsKey],
    ['GetTlsKey over Connect', await ask(`${connect}/GetTlsKey`, { subject: 'x', usageRaTls: true })],
    ['a PEM chain', chain],
    ['a PEM chain with words around it', `Certificate chain\n 0 s:CN = x\n${chain}---\n`],
    ['a DER certificate', der],
  ]);
  return new Map(
    [...forms].map(([name, form]) => [
      name,
      typeof form === 'string' || form instanceof Uint8Array ? form : JSON.stringify(form),
    ]),
  );
}

/** The command's `trust` as options of the library. */
export function libraryOptions({ trust }: Pick<VerifiableMachine, 'trust'>): JudgeOptions {
  return {
    at: new Date(clock() * 1000),
    sources: recordedSources(readFileSync(trust.collateral ?? '')),
    roots: trust.roots.map((path) => readFileSync(path)),
    images: { ...knownImages(readFileSync(trust.knownMeasurements ?? '')), gcpFirmware: trust.gcpPcr0 ?? [] },
  };
}

/** Has Intel give the TDX machine this status. Returns the collateral file. */
export function collateralWith(
  { agent }: VerifiableMachine,
  status: TcbStatus,
  advisoryIds: readonly string[],
): string {
  const path = join(agent.directory.path, `${status}-${advisoryIds.length}.json`);
  const verdict = { status, advisoryIds, revoked: null };
  writeFileSync(
    path,
    collateralJson(createDevelopmentCollateral(createDevelopmentTdxPki(bytes(SEED)), { now: clock() }, verdict)),
  );
  return path;
}

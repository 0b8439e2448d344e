import { createHash, randomBytes } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { expect, onTestFinished } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { proveWith } from '../../../src/client/prove.ts';
import type { ProofKey } from '../../../src/lib/crypto/key-proof.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { createKmsClient, type KmsClient } from '../../../src/client/kms-client.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki, developmentPpid } from '../../../src/simulator/tdx/tdx-pki.ts';
import { startTestChain } from '../chain/test-chain.ts';
import { clock, machineOf, NOW, SEED, type TestApp, type Workspace } from '../development-kms.ts';
import { callAdmin } from './admin-client.ts';

export type ListedRoot = Readonly<
  Record<'state' | 'ca_pubkey' | 'k256_pubkey' | 'chain_hash' | 'attestation', string>
> & { readonly epoch: number };

/** Calls one of the epoch methods of Admin. @returns the newest root, and the problems of the KMS itself */
export async function newestRoot(
  { directory }: Workspace,
  method = 'ListRootEpochs',
  message = {},
): Promise<ListedRoot & { readonly problems: string[] }> {
  const answer = await callAdmin(`${directory}/admin.sock`, method, message);
  expect(answer.status, answer.text).toBe(200);
  const report = answer.json() as { epochs: ListedRoot[]; problems: string[]; application_problems?: string[] };
  const problems = report.problems.filter((text) => report.application_problems?.includes(text) !== true);
  return { ...(report.epochs.at(-1) as ListedRoot), problems };
}

/** The owner of a policy. */
export interface Governance {
  readonly authApi: object;
  register(root: ListedRoot): Promise<unknown>;
  activate(root: ListedRoot): Promise<unknown>;
  /** From app epoch 0 to 1. */
  rotateApp(): Promise<unknown>;
}

interface PolicyFile {
  osImages: string[];
  kms: { mrAggregated: string[] };
  apps: Record<string, { currentAppEpoch?: number }>;
  rootEpochs?: object[];
  currentRootEpoch?: number;
}

const readPolicy = (path: string): PolicyFile => JSON.parse(readFileSync(path, 'utf8')) as PolicyFile;

export function fileGovernance(path: string): Governance {
  const edit = async (change: (policy: PolicyFile) => unknown): Promise<void> => {
    const policy = readPolicy(path);
    change(policy);
    writeFileSync(`${path}.new`, JSON.stringify(policy));
    renameSync(`${path}.new`, path);
  };
  return {
    authApi: { type: 'file', file: { path } },
    register: (root) =>
      edit((policy) => (policy.rootEpochs ??= []).push({ caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey })),
    activate: ({ epoch }) => edit((policy) => (policy.currentRootEpoch = epoch)),
    rotateApp: () => edit(({ apps }) => Object.values(apps).map((entry) => (entry.currentAppEpoch = 1))),
  };
}

/** Contracts on anvil that allow `app`, and the images and KMSs of the policy file at `path`. */
export async function chainGovernance(
  path: string,
  app: TestApp,
  atEnd: (stop: () => Promise<void>) => unknown = onTestFinished,
): Promise<Governance> {
  const { chain, kms, settings, stop } = await startTestChain();
  atEnd(stop);
  const policy = readPolicy(path);
  const device = createHash('sha256').update(developmentPpid(SEED)).digest('hex');
  const lists = { OsImageHash: policy.osImages, KmsAggregatedMr: policy.kms.mrAggregated, KmsDevice: [device] };
  const [appId, composeHash] = [`0x${hex(app.appId)}`, `0x${hex(app.composeHash)}`] as const;
  await chain.placeApp(kms, appId, composeHash);
  return {
    authApi: { type: 'chain', chain: settings },
    async register({ epoch, ca_pubkey: ca, k256_pubkey: k256 }) {
      await chain.send(kms, 'registerRootEpoch(bytes,bytes,string)', `0x${ca}`, `0x${k256}`, 'https://kms.example');
      for (const [list, values] of Object.entries(lists))
        for (const value of values)
          await chain.send(
            kms,
            `add${list}AtEpochs(uint256,uint256,bytes32)`,
            BigInt(epoch),
            BigInt(epoch),
            `0x${value}`,
          );
    },
    activate: (root) =>
      chain.send(kms, 'activateRootEpoch(uint256,bytes32)', BigInt(root.epoch), `0x${root.chain_hash}`),
    async rotateApp() {
      await chain.send(appId, 'addComposeHashAtEpoch(uint256,bytes32)', 1n, composeHash);
      await chain.send(appId, 'advanceAppEpoch(uint256)', 0n);
    },
  };
}

const collateral = createDevelopmentCollateral(createDevelopmentTdxPki(SEED), { now: NOW });
export const verifier = createAttestationVerifier({
  roots: developmentRoots(SEED),
  collateral: { getCollateral: async () => collateral },
  clock,
});

/** The client that the agent and `DstackKms` use. */
export function pinnedClient(port: number, app: TestApp, pin: ListedRoot): KmsClient {
  return clientOn(port, machineOf(app), pin.ca_pubkey);
}

/** The same on any machine. @param pin hex; null for none */
export function clientOn(
  port: number,
  evidence: EvidenceSource,
  pin: string | null,
  proofKey: ProofKey | null = null,
): KmsClient {
  return createKmsClient({
    prove: proveWith(() => proofKey),
    url: `https://localhost:${port}`,
    evidence,
    verifier,
    appraisal: STRICT_POLICY,
    rootPem: null,
    rootSpki: pin === null ? null : Buffer.from(pin, 'hex'),
    insecureAllowUnattestedKms: false,
    bindSession: false,
    clock,
    random: randomBytes,
  });
}

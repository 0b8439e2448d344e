// A policy service over a policy file. Until the file registers a root, it has only the calls of auth-simple (notes/kms.md
// section 15). Then it also has those of notes/epochs.md section 8, and says which applications stay on a root.
import type { IncomingMessage } from 'node:http';
import { json } from 'node:stream/consumers';
import { keccak_256 } from '@noble/hashes/sha3.js';

interface Devices {
  readonly devices?: readonly string[];
  readonly allowAnyDevice?: boolean;
}

interface App extends Devices {
  readonly composeHashes: readonly string[];
  readonly currentAppEpoch?: number;
  readonly rootEpoch?: number;
}

export interface Policy {
  readonly gatewayAppId?: string;
  readonly osImages: readonly string[];
  readonly kms: Devices & { readonly mrAggregated: readonly string[] };
  readonly apps: Readonly<Record<string, App>>;
  readonly rootEpochs?: readonly { readonly caPubkey: string; readonly k256Pubkey: string }[];
  readonly currentRootEpoch?: number;
}

/** Empty if the machine is allowed. */
function refusal(policy: Policy, machine: Readonly<Record<string, string>>, isKms: boolean): string {
  const { osImageHash = '', mrAggregated = '', appId = '', composeHash = '' } = machine;
  if (!policy.osImages.includes(osImageHash)) return `OS image ${osImageHash} is not allowed`;
  if (isKms && !policy.kms.mrAggregated.includes(mrAggregated)) return `aggregated MR ${mrAggregated} not allowed`;
  if (!isKms && policy.apps[appId]?.composeHashes.includes(composeHash) !== true) return 'compose hash not allowed';
  const { devices = [], allowAnyDevice = false } = (isKms ? policy.kms : policy.apps[appId]) ?? {};
  const isListed = allowAnyDevice || devices.length === 0 || devices.includes(machine['deviceId'] ?? '');
  return isListed ? '' : `${isKms ? 'KMS' : 'app'} is not allowed to boot on this device`;
}

/** spec/key-release.md section 2. */
function chainHashes({ rootEpochs = [] }: Policy): readonly string[] {
  const keccak = (hex: string): string => Buffer.from(keccak_256(Buffer.from(hex, 'hex'))).toString('hex');
  let hash = '00'.repeat(32);
  return rootEpochs.map(
    ({ caPubkey, k256Pubkey }) => `0x${(hash = keccak(hash + keccak(caPubkey) + keccak(k256Pubkey)))}`,
  );
}

const epochsOf = (app?: App): object => ({ currentAppEpoch: app?.currentAppEpoch ?? 0, appRootEpoch: app?.rootEpoch });

/** @returns null for an unknown path */
export async function decide(request: IncomingMessage, policy: Policy): Promise<object | null> {
  const { url = '' } = request;
  const { gatewayAppId = '', currentRootEpoch = 0, apps } = policy;
  const hashes = chainHashes(policy);
  const hash = hashes[currentRootEpoch];
  const oldestRootEpoch = Math.min(currentRootEpoch, ...Object.values(apps).flatMap((app) => app.rootEpoch ?? []));
  if (url === '/') {
    const root = hash !== undefined && { rootEpoch: currentRootEpoch, rootEpochHash: hash, oldestRootEpoch };
    return { status: 'ok', kmsContractAddr: '', gatewayAppId, chainId: 0, appImplementation: '', ...root };
  }
  const named = apps[url.replace('/app/0x', '')];
  if (hash !== undefined && named !== undefined) return epochsOf(named);
  const isOlderCall = /^\/bootAuth\/(app|kms)$/.test(url);
  if (!isOlderCall && (hash === undefined || !/^\/authorize(App|Kms)$/.test(url))) return null;
  const machine = (await json(request)) as Record<string, string>;
  const reason = refusal(policy, machine, /kms$/i.test(url));
  if (isOlderCall) return { isAllowed: reason === '', gatewayAppId, reason };
  return {
    authorized: reason === '',
    rejectionReason: reason,
    gatewayAppId,
    currentRootEpoch,
    currentRootEpochHash: hash,
    latestRootEpoch: hashes.length - 1,
    latestRootEpochHash: hashes.at(-1),
    oldestRootEpoch,
    ...epochsOf(apps[machine['appId'] ?? '']),
  };
}

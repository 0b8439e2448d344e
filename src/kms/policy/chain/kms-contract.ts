import type { SnpTcbRequirement, SnpTcbRequirements } from '../../../attestation/sev-snp/tcb-requirements.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { AuthorizerInfo, CurrentEpochs } from '../../authorization/app-authorizer.ts';
import type { ChainConfig } from '../../config/chain-config.ts';
import { readPublishedMinimum } from '../webhook/webhook-snp-minimum.ts';
import type { Block, View } from './block.ts';
import { APP, KMS } from './functions.ts';
import { EPOCH_TOO_LARGE, MAX_EPOCH } from './requests.ts';
import { couldNotAsk } from './quorum.ts';

// Reads the DstackKms contract. Every function throws what its blocks throw, and `couldNotAsk` for an unusable answer.

export interface Generation {
  readonly gatewayAppId: string;
  readonly hasEpochs: boolean;
  /** Registered root epochs, pending ones included. */
  readonly rootCount: number;
}

/** Found for each block, since the proxy is upgraded in place (spec/chain.md section 2.2). */
export async function generationAt(view: View, block: Block): Promise<Generation> {
  const { kmsContract, chainId } = view.config;
  const [gateway] = await Promise.all([
    block.call(kmsContract, KMS.gatewayAppId),
    block.call(kmsContract, KMS.rootEpochCount),
  ]);
  if (gateway.kind === 'returned') {
    const count = await block.readIfPresent(kmsContract, KMS.rootEpochCount);
    return { gatewayAppId: gateway.value, hasEpochs: count !== null, rootCount: Number(count ?? 0) };
  }
  if (block !== view.head) {
    await generationAt(view, view.head);
    throw couldNotAsk(`the deployment of ${kmsContract} is not confirmed yet (${blockNumbers(view)})`);
  }
  throw couldNotAsk(
    gateway.kind === 'reverted'
      ? `kms_contract ${kmsContract} is not a DstackKms; it may be the contract of an application`
      : `there is no DstackKms at kms_contract ${kmsContract} on chain ${chainId}`,
  );
}

export function blockNumbers({ confirmed, head }: View): string {
  return `block ${confirmed.header.number} is confirmed, the head is ${head.header.number}`;
}

/** Checks that the address is the proxy of a DstackKms. Its implementation answers too, and refuses everybody. */
export async function verifyContract(view: View, block: Block = view.confirmed): Promise<Generation> {
  const { kmsContract } = view.config;
  const generation = await generationAt(view, block);
  if ((await block.probe(kmsContract, KMS.proxiableUUID)) !== null)
    throw couldNotAsk(`kms_contract ${kmsContract} is the implementation of DstackKms; use the address of its proxy`);
  return generation;
}

export async function currentRoot(
  view: View,
  block: Block = view.confirmed,
): Promise<Omit<CurrentEpochs, 'appEpoch'> | undefined> {
  const { kmsContract } = view.config;
  const latestRootEpoch = (await generationAt(view, block)).rootCount - 1;
  if (latestRootEpoch < 0) return undefined;
  const [epoch, hash] = await block.read(kmsContract, KMS.currentRootEpoch);
  const rootEpoch = Number(epoch);
  const latest =
    rootEpoch === latestRootEpoch ? hash : (await block.read(kmsContract, KMS.rootEpoch(BigInt(latestRootEpoch))))[3];
  return { rootEpoch, rootEpochHash: hash.slice(2), latestRootEpoch, latestRootEpochHash: latest.slice(2) };
}

/** The public keys of a root, in hex. */
export interface PublishedRoot {
  readonly k256: string;
  readonly ca: string;
}

/** `kmsInfo` at the head; null while it names no key. */
export async function publishedRoot({ config, head }: View): Promise<PublishedRoot | null> {
  const [k256, ca] = await head.read(config.kmsContract, KMS.kmsInfo);
  return k256 === '0x' && ca === '0x' ? null : { k256: k256.slice(2), ca: ca.slice(2) };
}

/**
 * The epoch whose keys would be released. For an application that is not confirmed yet it is that of the head, so that
 * its environment can be encrypted meanwhile.
 * @throws PolicyError NOT_REGISTERED, too
 */
export async function appEpoch(view: View, appId: string, block: Block = view.confirmed): Promise<number> {
  if ((await generationAt(view, block)).rootCount === 0) return 0;
  const outcome = await block.call(view.config.kmsContract, KMS.currentAppEpoch(`0x${appId}`));
  if (outcome.kind === 'returned') {
    if (outcome.value > MAX_EPOCH) throw new PolicyError('NOT_REGISTERED', EPOCH_TOO_LARGE);
    return Number(outcome.value);
  }
  if (block !== view.head) return appEpoch(view, appId, view.head);
  throw new PolicyError('NOT_REGISTERED', outcome.reason || "the application's contract reverted");
}

/** Both blocks must say so. A contract with rules of its own has no such list, and so does not. */
export async function omitsVersion(view: View, appId: string, composeHash: string, epoch: number): Promise<boolean> {
  const call = APP.listsVersion(BigInt(epoch), `0x${composeHash.padStart(64, '0')}`);
  const answers = await Promise.all([view.confirmed, view.head].map((block) => block.probe(`0x${appId}`, call)));
  return answers.every((isListed) => isListed === false);
}

/** The stricter of both blocks: a higher minimum applies at once, a lower one when it is confirmed. */
export async function snpMinimum(view: View): Promise<SnpTcbRequirements> {
  const at = async (block: Block): Promise<SnpTcbRequirements> => {
    await generationAt(view, block);
    return readPublishedMinimum((await block.readIfPresent(view.config.kmsContract, KMS.sevSnpTcbRequirements)) ?? '');
  };
  const [confirmed, head] = await Promise.all([at(view.confirmed), at(view.head)]);
  if (confirmed === null || head === null) return confirmed ?? head;
  return confirmed.flatMap((a) => head.filter(({ cpuid }) => cpuid === a.cpuid).map((b) => stricter(a, b)));
}

function stricter(a: SnpTcbRequirement, b: SnpTcbRequirement): SnpTcbRequirement {
  return {
    cpuid: a.cpuid,
    bootloader: Math.max(a.bootloader, b.bootloader),
    tee: Math.max(a.tee, b.tee),
    snp: Math.max(a.snp, b.snp),
    microcode: Math.max(a.microcode, b.microcode),
    ...(a.fmc === undefined ? {} : { fmc: Math.max(a.fmc, b.fmc ?? 0) }),
  };
}

type PublicFacts = Pick<AuthorizerInfo, 'gatewayAppId' | 'appImplementation' | 'rootEpoch'>;

export async function publicFacts(view: View): Promise<PublicFacts> {
  const { config, confirmed } = view;
  const { gatewayAppId } = await generationAt(view, confirmed);
  const [root, appImplementation] = await Promise.all([
    currentRoot(view),
    confirmed.probe(config.kmsContract, KMS.appImplementation),
  ]);
  return { gatewayAppId, appImplementation, rootEpoch: root?.rootEpoch ?? null };
}

export function publicInfo(config: ChainConfig, facts: PublicFacts, confirmedBlock: number): AuthorizerInfo {
  const origins = config.rpcUrls.map((url) => new URL(url).origin);
  return {
    ...facts,
    kmsContractAddress: config.kmsContract,
    chainId: BigInt(config.chainId),
    ethRpcUrl: origins[0] ?? null,
    authApiInfo: JSON.stringify({
      kmsContractAddr: config.kmsContract,
      chainId: config.chainId,
      appImplementation: facts.appImplementation,
      ethRpcUrl: origins[0],
      ethRpcUrls: origins,
      rpcQuorum: `${config.quorum}/${origins.length}`,
      blockTag: config.blockTag,
      finalityConfirmations: config.confirmations,
      maxBlockAge: config.maxBlockAgeSeconds,
      policyBlockNumber: confirmedBlock,
    }),
  };
}

import { protectMemory } from '../../../daemon/exec.ts';
import type { AppAuthorizer } from '../../../kms/authorization/app-authorizer.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { describeRollback, stayProblems } from '../../../kms/epochs/rollback-advice.ts';
import { rollbacksIn } from '../../../kms/epochs/rollbacks.ts';
import { currentRootEpoch, Keyring, rootEpochHash } from '../../../kms/keys/keyring.ts';
import { loadEarlierRoots, loadRoot, loadRootKeys } from '../../../kms/keys/load-root-keys.ts';
import { assertPinned } from '../../../kms/keys/pinned-key-store.ts';
import { createChainPolicy } from '../../../kms/policy/chain/chain-policy.ts';
import type { PublishedRoot } from '../../../kms/policy/chain/kms-contract.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { registeredConflict, registryProblem } from '../../../kms/epochs/epoch-report.ts';
import type { RootEpoch } from '../../../kms/keys/root-keys.ts';
import { rootsSetAside } from '../../../kms/store/add-root.ts';
import { locationOfKeys, readStoredKeys } from '../../../kms/store/open-key-store.ts';
import { servedBefore } from '../../../app/kms/served-before.ts';
import { hasRoomForRecord } from '../../../kms/store/served-epochs-file.ts';
import { requireSecp256k1Binding } from '../../../lib/crypto/secp256k1-choice.ts';
import { DstackError, orNull } from '../../../lib/errors/base.ts';
import { PolicyWentBack } from '../../../lib/errors/policy-error.ts';
import { askPolicy } from './policy.ts';
import { fault, type Outcome } from './trial.ts';

const NOT_COMPARED: Outcome = {
  status: 'warning',
  says: 'they are not compared with the policy, which gives no answer',
  untried: 'whether the policy accepts the root keys',
};

/** The roots in a complete key directory, by epoch. @throws as a start */
export async function storedRoots(config: KmsConfig): Promise<readonly RootEpoch[]> {
  protectMemory();
  requireSecp256k1Binding();
  const keys = await readStoredKeys(config, () => Math.floor(Date.now() / 1000));
  return [...loadEarlierRoots(keys), loadRootKeys(keys)];
}

/**
 * Compares a complete key directory with the policy and with what it has served, as a start would. Changes nothing.
 * @throws KeyStoreError, PolicyError EPOCH_NOT_HELD where the KMS would not start
 */
export async function compareWithRegistry(config: KmsConfig): Promise<readonly Outcome[]> {
  const roots = await storedRoots(config);
  if (config.expectedRoots !== null) assertPinned(roots, config.expectedRoots);
  const findings: Outcome[] = [];
  const served = await servedBefore(config, roots, (says) => findings.push({ status: 'warning', says }));
  const registry = await askPolicy(config, readRegistry, served.record).catch((error: unknown) =>
    error instanceof PolicyWentBack ? error : null,
  );
  if (registry instanceof PolicyWentBack) return [...findings, { status: 'failed', says: registry.message }];
  // The trial of the policy says why.
  if (registry === null) return roots.length === 1 ? findings : [...findings, NOT_COMPARED];
  if (registry.roots === undefined) findings.push(...(await compareWithKmsInfo(config, roots)));

  const named =
    served.rootEpoch > 0 && registry.roots === undefined
      ? 0
      : await currentRootEpoch({ currentRoot: async () => registry.roots }, roots);
  const held = new Keyring(roots, named);
  const missing = held.missing(registry.roots);
  const problem = registryProblem(held, registry.roots, served);
  const isOnlyMissing =
    missing !== null &&
    !held.followsLeak(missing.epoch) &&
    registry.roots !== undefined &&
    (served.rootRollback(held, registry.roots.rootEpoch) ?? registeredConflict(registry.roots, served)) === null;
  if (isOnlyMissing && (await isSetAside(config, roots.slice(0, missing.epoch), missing.hash)))
    findings.push({
      status: 'warning',
      says: `the registered root of epoch ${missing.epoch} is in replaced/, and the KMS will bring it back`,
    });
  else if (problem !== null) findings.push({ status: 'failed', says: problem });
  for (const says of stayProblems(registry.roots, served)) findings.push({ status: 'failed', says });
  const [rollback, ...more] = rollbacksIn(served, registry.appEpochs ?? new Map(), registry.leaks ?? new Map());
  if (rollback !== undefined)
    findings.push({
      status: 'failed',
      says: describeRollback(rollback) + (more.length > 0 ? `; so did ${more.length} more` : ''),
    });
  if (!(await hasRoomForRecord(config))) {
    const isRaised =
      named > served.rootEpoch ||
      [...(registry.appEpochs ?? [])].some(([appId, epoch]) => epoch > (served.appEpochs.get(appId) ?? 0));
    const says = 'the disk is full, so a new epoch cannot be recorded, and none of its keys leaves: make room';
    findings.push({
      ...fault(says, { stillServes: !isRaised }),
      ...(registry.appEpochs === undefined && { untried: 'whether an application has a new epoch' }),
    });
  }
  return findings;
}

/** A KMS goes by the root epochs of a contract. Before the first of them, only `kmsInfo` says which root is the right one. */
async function compareWithKmsInfo({ authApi }: KmsConfig, roots: readonly RootEpoch[]): Promise<readonly Outcome[]> {
  if (authApi.type !== 'chain') return [];
  const chain = createChainPolicy(authApi);
  const published = await chain
    .publishedRoot()
    .catch(() => undefined)
    .finally(() => chain.close());
  if (published === undefined) return [NOT_COMPARED];
  if (published === null || roots.some((root) => isPublished(root, published))) return [];
  const says = `kmsInfo of the contract names another root, ${published.k256 || published.ca}, so applications would get other keys here: join a KMS that has that root, or restore it, in an empty key directory`;
  return [{ status: 'failed', says }];
}

/** `kmsInfo` may lack either key. */
function isPublished({ k256, rootCaKey }: RootEpoch, published: PublishedRoot): boolean {
  return ['', hex(k256.publicKey)].includes(published.k256) && ['', hex(rootCaKey.spki)].includes(published.ca);
}

async function readRegistry(policy: AppAuthorizer) {
  const listed = policy.epochSource.kind === 'listed' ? policy.epochSource : null;
  return { roots: await policy.currentRoot(), appEpochs: listed?.appEpochs(), leaks: listed?.leakMarks() };
}

async function isSetAside(config: KmsConfig, earlier: readonly RootEpoch[], hash: string): Promise<boolean> {
  const stored = await rootsSetAside(locationOfKeys(config), earlier.length, null);
  return stored.some((root) => orNull(DstackError, () => rootEpochHash([...earlier, loadRoot(root, '')])) === hash);
}

import { join } from 'node:path';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { requireSecp256k1Binding } from '../../../lib/crypto/secp256k1-choice.js';
import type { StoredRoot } from '../../../kms/key-store.js';
import { loadRoot, loadRootKeys } from '../../../kms/load-root-keys.js';
import { hex } from '../../../lib/encoding/hex.js';
import { buildVersion } from '../../../lib/files/build-version.js';
import type { AppAuthorizer, CurrentRoot } from '../../../kms/app-authorizer.js';
import { describeRollback, rollbacksIn, stayProblems } from '../../../kms/epochs/rollbacks.js';
import { registeredConflict, registryProblem } from '../../../kms/reports/epoch-report.js';
import { currentRootEpoch, hashesOf, Keyring, type PublicRoots } from '../../../kms/keyring.js';
import { createChainPolicy } from '../../../kms/policy/chain/chain-policy.js';
import { appEpochsOf, leakMarksOf, registeredRoots } from '../../../kms/policy/file/file-epochs.js';
import { readJsonFile } from '../../../lib/config/json-file.js';
import { POLICY_FORMAT } from '../../../kms/policy/file/policy-format.js';
import { createWebhookPolicy } from '../../../kms/policy/webhook/webhook-policy.js';
import { foldersSetAside } from '../../../kms/store/add-root.js';
import { EARLIER, readEpochMarker } from '../../../kms/store/earlier-roots.js';
import { readOptionalText, readPublicFile } from '../../../kms/store/key-files.js';
import { isPinned } from '../../../kms/roots/root-pins.js';
import { servedBefore } from '../../../kms/store/served-before.js';
import { hasRoomForRecord } from '../../../kms/store/served-epochs-file.js';
import { protectMemory } from '../../../daemon/exec.js';
import { fault, type Outcome, PATIENCE_MS, withAccessAdvice } from './trial.js';
import type { RootEpoch } from '../../../kms/root-keys.js';
import { oldestStay } from '../../../kms/policy/file/stays.js';

interface Registry {
  readonly roots: CurrentRoot | undefined;
  readonly appEpochs?: ReadonlyMap<string, number>;
  readonly leaks?: ReadonlyMap<string, number>;
}

/** The roots in a complete key directory, by epoch. */
export async function storedRoots(config: KmsConfig): Promise<readonly RootEpoch[]> {
  protectMemory();
  requireSecp256k1Binding();
  return Promise.all((await rootFolders(config)).map(loadedRoot));
}

async function rootFolders({ keyringDir, certDir }: KmsConfig): Promise<readonly string[]> {
  const directory = keyringDir ?? certDir;
  const newest = await readEpochMarker(directory);
  return Array.from({ length: newest + 1 }, (_, epoch) =>
    epoch === newest && keyringDir === null ? directory : join(directory, EARLIER, String(epoch)),
  );
}

/**
 * Compares a complete key directory with the policy and with what it has served, as a start would. Changes nothing.
 * @throws KeyStoreError, PolicyError EPOCH_NOT_HELD where the KMS would not start
 */
export async function compareWithRegistry(config: KmsConfig): Promise<readonly Outcome[]> {
  const directory = config.keyringDir ?? config.certDir;
  const folders = await rootFolders(config);
  const newest = folders.length - 1;
  let roots: readonly RootEpoch[];
  try {
    roots = await storedRoots(config);
    if (config.keyringDir === null) await assertUsableSet(directory);
    await Promise.all([...new Set([directory, config.certDir, ...folders])].map(assertReadable));
  } catch (error) {
    return [{ status: 'failed', says: `the KMS cannot load them: ${withAccessAdvice(error)}` }];
  }
  const names = roots.map(({ k256 }) => hex(k256.publicKey));
  if (config.expectedRoots !== null && !isPinned(roots, config.expectedRoots))
    return [
      {
        status: 'failed',
        says: `core.expected_root does not name their root ${names.at(-1)}: mount the right volume, or name that root too until this replica has fetched the new one`,
      },
    ];
  const findings: Outcome[] = [];
  const served = await servedBefore(config, roots, (says) => findings.push({ status: 'warning', says }));
  const registry = await registryOf(config).catch(() => null);
  // The trial of the policy says why.
  if (registry === null)
    return newest === 0
      ? findings
      : [
          ...findings,
          {
            status: 'warning',
            says: 'they are not compared with the policy, which gives no answer',
            untried: 'whether the policy accepts the root keys',
          },
        ];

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
  if (isOnlyMissing && (await isSetAside(directory, roots.slice(0, missing.epoch), missing.hash)))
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

/** The root epoch that the policy wants served; null if it gives no answer. */
export async function registeredEpoch(config: KmsConfig): Promise<number | null> {
  const registry = await registryOf(config).catch(() => null);
  return registry === null ? null : (registry.roots?.rootEpoch ?? 0);
}

/** Loads the root as a start does, so that a damaged key shows. */
async function loadedRoot(folder: string): Promise<RootEpoch> {
  return loadRoot(await storedRoot(folder), `${folder}/`);
}

async function storedRoot(folder: string): Promise<StoredRoot> {
  return {
    rootCaCert: await textOf(folder, 'root-ca.crt'),
    rootK256Key: await readPublicFile(join(folder, 'root-k256.key')),
    rootCaKey: await textOf(folder, 'root-ca.key'),
  };
}

async function assertUsableSet(folder: string): Promise<void> {
  loadRootKeys({
    ...(await storedRoot(folder)),
    tmpCaKey: await textOf(folder, 'tmp-ca.key'),
    tmpCaCert: await textOf(folder, 'tmp-ca.crt'),
    rpcKey: await textOf(folder, 'rpc.key'),
    bootstrapInfo: await readOptionalText(folder, 'bootstrap-info.json'),
  });
}

/** A start reads these too, where they exist. */
async function assertReadable(folder: string): Promise<void> {
  const names = ['rpc-domain', 'bootstrap-info.json', 'rpc.key', 'rpc.crt', 'tmp-ca.key', 'tmp-ca.crt'];
  await Promise.all(names.map((name) => readOptionalText(folder, name))).catch((error: NodeJS.ErrnoException) => {
    // Beside a keyring, the KMS makes `core.cert_dir` anew.
    if (error.code !== 'ENOENT') throw error;
  });
}

/** Also for keys, since `readSecretFile` may change their mode. */
async function textOf(folder: string, name: string): Promise<string> {
  return String(await readPublicFile(join(folder, name)));
}

async function isSetAside(directory: string, earlier: readonly PublicRoots[], hash: string): Promise<boolean> {
  for (const folder of await foldersSetAside(directory, earlier.length)) {
    const root = await loadedRoot(folder).catch(() => null);
    if (root !== null && hashesOf([...earlier, root]).hashAt(earlier.length) === hash) return true;
  }
  return false;
}

async function registryOf({ authApi }: KmsConfig): Promise<Registry | null> {
  const ask = async (policy: AppAuthorizer): Promise<Registry> => ({ roots: await policy.currentRoot() });
  switch (authApi.type) {
    case 'dev':
      return { roots: undefined };
    case 'webhook':
      return ask(createWebhookPolicy({ ...authApi, version: buildVersion().version, timeoutMs: PATIENCE_MS }));
    case 'chain': {
      const policy = createChainPolicy(authApi);
      return ask(policy).finally(() => policy.close());
    }
    case 'file': {
      const { json, conflicts } = readJsonFile(authApi.path);
      const { general, apps } = POLICY_FORMAT.understand(json, conflicts).parts;
      if (general === null || apps === null) return null;
      const roots = registeredRoots(general);
      return {
        roots: roots && { ...roots, ...oldestStay(apps) },
        appEpochs: appEpochsOf(apps),
        leaks: leakMarksOf(apps),
      };
    }
  }
}

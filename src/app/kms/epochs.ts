import { auditDirectory } from '../../kms/audit/directory.ts';
import { epochLogs, NO_EPOCH_LOGS } from '../../kms/audit/epoch-log-files.ts';
import { awaitRootEpoch, type Waiting } from '../../kms/epochs/await-root-epoch.ts';
import { Epochs, type EpochServices } from '../../kms/rotation/epochs.ts';
import { loadRoots, type ServedRoots, serveRoots } from '../../kms/epochs/served-roots.ts';
import type { StoredKeySet } from '../../kms/keys/key-store.ts';
import { hashesOf } from '../../kms/keys/keyring.ts';
import { peerLink } from '../../kms/replicas/peer-link.ts';
import { servedBefore } from './served-before.ts';
import { EpochAudits } from './epoch-audits.ts';
import type { KmsServices } from './services.ts';

/**
 * Connects rotation to the disk and the network. `first` are the roots to start with.
 * @throws as `prepareServingMode`
 */
export async function openEpochs(
  services: KmsServices,
  all: StoredKeySet,
  waiting: Waiting,
  hooks: Pick<EpochServices, 'serve' | 'record'>,
): Promise<{ readonly epochs: Epochs; readonly first: ServedRoots; readonly audits: EpochAudits }> {
  const { config, policy, rules, store, evidence, verifier, keySource, readiness, random, clock, log } = services;
  const roots = loadRoots(all);
  const served = await servedBefore(config, roots, (text) => log.warn({}, text), all.served);
  const { source } = policy.seenRevision;
  policy.seenRevision.resume(served.record.policyRevisions?.[source], (revision) =>
    served.rememberRevision(hashesOf(roots), source, revision),
  );
  const epoch = await awaitRootEpoch({ policy, served, readiness, log }, roots, waiting);
  const rootServices = { config, store, evidence, random, clock, log };
  const first = await serveRoots(all, epoch, 'start', rootServices);
  // Nothing else ties the two keys together in a key directory without a record of its first root. Rotated roots have the policy's hash.
  if (config.persist && all.bootstrapInfo === null && roots.length === 1)
    await served.rememberFirstRoot(first.keyring).catch(() => log.warn({}, `${served.store.path} cannot be written`));
  const directory = auditDirectory(config);
  const epochs = new Epochs(all, first, {
    ...rootServices,
    ...hooks,
    policy,
    rules,
    served,
    verifier,
    keySource,
    readiness,
    trustDomain: services.trustDomain,
    timing: services.rotationTiming,
    logs: directory === null ? NO_EPOCH_LOGS : epochLogs(directory, config.audit.segmentBytes),
    connect: (stopped) =>
      [...new Set(config.audit.peers)].map((url) =>
        peerLink({ url, evidence, verifier, appraisal: rules.appraisal, random }, stopped),
      ),
  });
  await epochs.recordStart();
  const audits = new EpochAudits(services, directory, epochs.exchange.peers);
  services.closeToo(async () => {
    await epochs.close();
    await audits.close();
  });
  return { epochs, first, audits };
}

import { z } from 'zod';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { byName } from './by-name.js';
import { openPinnedKms } from '../../client/pinned-kms.js';
import { MAY_STRAND, WOULD_STRAND } from '../../kms/epochs/key-history.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { markLeaked, setAppEpoch } from '../policy/changes.js';
import { assertSound } from './findings.js';
import { pendingEdits } from './policy-in-force.js';
import { changePolicy, isOnChain, policiesOf } from './policy-steps.js';
import { type Administered, fieldsOf, SLOW_CALL_MS } from './replicas.js';
import { fleetForRotation } from './rotate-root.js';
import { refused, type Run } from './run.js';
import { trustedRoots } from './trusted-roots.js';
import { ensureBackup, saveLogOf } from './backup.js';

const checkSchema = z.object({ problems: z.array(z.string()) });

/** `dstack fleet rotate --app`. The operator names the epoch, so that a repetition raises nothing twice. */
export async function rotateApp(
  run: Run,
  appId: string,
  to: number | undefined,
  isLeaked: boolean,
): Promise<readonly string[]> {
  const policies = policiesOf(run.fleet);
  if (policies.some(({ apps }) => apps?.has(appId) !== true)) throw refused(`the policy has no application ${appId}`);
  if (isLeaked && policies.some(({ general }) => general?.gatewayAppId.toLowerCase().endsWith(appId)))
    throw refused(
      'this is the gateway, whose old certificate guests would still accept: run `dstack fleet rotate --leaked` without --app',
    );
  if (isLeaked && isOnChain(run.fleet))
    throw refused(
      'a contract cannot mark a leak: revoke every version with `dstack chain revoke`, and then repeat this command without --leaked',
    );
  const replicas = await fleetForRotation(run);
  const states = (): Promise<AppState[]> => Promise.all(replicas.map((one) => stateOn(run, one, appId)));
  const current = Math.max(...(await states()).map(({ epoch }) => epoch));
  if (to === undefined || to < Math.max(current, 1))
    throw new CommandError('USAGE', `this application is at app epoch ${current}: give --to ${current + 1}`);
  const isResumed = isLeaked && to === current;
  if (isResumed) await assertUnused(run, replicas, appId, to);
  const strandings = await strandingsOf(replicas, appId);
  if (!isLeaked && current < to) {
    // A copy of the policy that lacks a revocation would give that version the new keys.
    await assertSound(run);
    if (strandings.length > 0)
      throw refused(...strandings, 'If you know better, set the app epoch in the policy yourself.');
  }
  await changePolicy(run, {
    order: `${isLeaked ? 'mark the leak, refuse every version so far, and ' : ''}set the app epoch of ${appId} to ${to}`,
    onChain: [
      `register --app-id ${appId} --app-epoch ${to} --activate --compose-hash <each version that is to get the new keys> <--any-device, or each --device>`,
    ],
    edit: (policy) => (isLeaked ? markLeaked : setAppEpoch)(policy, appId, to),
    behind: async () =>
      (await states()).flatMap(({ name, epoch, isMarked }) => (epoch === to && (isMarked || !isLeaked) ? [] : name)),
  });
  if ((await states()).some(({ isExposed }) => isExposed))
    throw refused(
      `app epoch ${to} was served before the leak, so the thief may have it: repeat this command with --leaked --to ${to + 1}`,
    );
  await assertSound(run);
  return [
    `Every replica has ${appId} at app epoch ${to}.`,
    ...(isResumed ? [`It had that epoch before this run. If those keys have leaked too, give --to ${to + 1}.`] : []),
    await ensureBackup(run),
    ...(isLeaked
      ? [
          'Copy its data out while it runs. Allow a new version, replace and seal its secrets, and deploy it on a fresh disk.',
          ...strandings,
        ]
      : ['Its machines get the new keys when they boot.']),
  ];
}

/** The policy does not show a version that was revoked since the mark, and another party's policy cannot be read. */
async function assertUnused(run: Run, replicas: readonly Administered[], appId: string, epoch: number): Promise<void> {
  const advice = `For a new leak, give --to ${epoch + 1}. To finish the steps after the last one, run \`dstack fleet backup\`.`;
  // An unfinished run has left its edit pending. Another party's policy has none, so nothing tells the two apart there.
  if (run.without.length > 0 && run.fleet.policyFiles.length > 0 && pendingEdits(run.fleet).length === 0)
    throw refused(
      `the log of ${run.without.join(', ')} cannot be read, so it is not known whether app epoch ${epoch} has been served.`,
      advice,
    );
  const versions = new Set<unknown>();
  for (const replica of replicas)
    await saveLogOf(run, replica, (record) => {
      if (record['appId'] === appId && record['appEpoch'] === epoch) versions.add(record['composeHash']);
    });
  if (versions.size > 0)
    throw refused(
      `version ${[...versions].join(', ')} has been served under app epoch ${epoch}, so nothing was changed.`,
      advice,
    );
}

interface AppState {
  readonly name: string;
  readonly epoch: number;
  readonly isMarked: boolean;
  readonly isExposed: boolean;
}

async function stateOn({ fleet }: Run, { name, url, rootEpoch }: Administered, appId: string): Promise<AppState> {
  const roots = trustedRoots(fleet);
  const signers = roots.map(({ k256_pubkey }) => Buffer.from(k256_pubkey, 'hex'));
  const kms = await openPinnedKms(url, Buffer.from(roots[rootEpoch]?.ca_pubkey ?? '', 'hex'), false, signers);
  const key = await kms.call('GetSealedEnvPubKey', { app_id: appId });
  return {
    name,
    epoch: key.integer('app_epoch', 2 ** 32),
    isMarked: key.has('leak_notice'),
    isExposed: key.has('leaked'),
  };
}

/** A replica that the application never called has a doubt, which counts only if all have it. */
async function strandingsOf(replicas: readonly Administered[], appId: string): Promise<readonly string[]> {
  const reports = await Promise.all(
    replicas.map(async (one) =>
      fieldsOf(checkSchema, await byName(Admin, one.port.call, 'CheckAppEpoch', { app_id: appId }, SLOW_CALL_MS), one),
    ),
  );
  const those = (start: string): string[] =>
    reports.flatMap(({ problems }) => problems.filter((text) => text.startsWith(start)));
  const doubts = those(MAY_STRAND);
  return [...new Set([...those(WOULD_STRAND), ...(doubts.length === replicas.length ? doubts : [])])];
}

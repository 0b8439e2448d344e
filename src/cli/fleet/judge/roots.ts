// Does each replica hold and serve the roots that it should, and is it fit to release keys?
import { APPLY, DEPLOY_AGAIN, type Finding, finding } from '../finding.ts';
import { commandDuring, isReplacingRoot } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import { newestHeldRootEpoch, serves, type Serving } from '../state/replicas.ts';
import { healthFindings } from './health.ts';

/**
 * The newest root epoch that every replica must hold: the highest that the policy has registered, or that a replica
 * holds as registered. After a leak, the machines that leave do not count, since the thief may control them.
 */
export function requiredRootEpoch(picture: Picture): number {
  const { replicas, leaving, leak, store, newestServed } = picture;
  const serving = [...replicas, ...(leak === null ? leaving : [])].filter(serves);
  const registered = (store?.parts.general?.rootEpochs.length ?? 0) - 1;
  // After a rollback, the policy may have withdrawn a root that was served. The replicas of that time still hold it,
  // and the others need not. So the newest served root is demanded only if no replica holds it, which shows that they
  // are old copies or have lost it.
  const isServedRootHeld = serving.some((one) => holdsRootEpoch(picture, one, newestServed));
  return Math.max(0, ...serving.map(newestHeldRootEpoch), registered, isServedRootHeld ? 0 : newestServed);
}

/**
 * True if the replica has the root of that epoch. While its policy is unreachable, it cannot say which roots are
 * registered, so its keys are also compared with the verified ones.
 */
export function holdsRootEpoch({ roots }: Picture, replica: Serving, epoch: number): boolean {
  const key = replica.port?.roots[epoch]?.k256_pubkey;
  return newestHeldRootEpoch(replica) >= epoch || (key !== undefined && key === roots[epoch]?.k256_pubkey);
}

/** The roots that the replicas should have. */
interface WantedRoots {
  /** The root epoch that every replica should serve. */
  readonly current: number;
  /** The newest root epoch that every replica should hold. */
  readonly newest: number;
  /** True if a replica that answers holds the newest root, and so can pass it on. */
  readonly hasSource: boolean;
}

type RootFault = 'LEAKED_ROOT' | 'OLD_COPY' | 'ROOT_MISSING' | 'ROOT_NOWHERE' | 'OLD_ROOT';

export function* rootFindings(picture: Picture): Iterable<Finding> {
  yield* openLeakFindings(picture);
  const wanted = wantedRoots(picture);
  for (const replica of picture.replicas.filter(serves)) {
    const fault = rootFaultOf(picture, replica, wanted);
    if (fault !== null) yield rootFaultFinding(fault, picture, replica, wanted);
    yield* healthFindings(picture, replica);
  }
}

/**
 * Reports each leak, of the root or of an application, whose steps are not finished, with the command that continues
 * them.
 */
function* openLeakFindings({ store, leak, appLeaks, roots, newestServed }: Picture): Iterable<Finding> {
  if (leak !== null) {
    const lastOption = store !== null ? ' --revoke' : ' --activate';
    const isRootReplaced = !isReplacingRoot(leak);
    const command = `dstack fleet rotate --leaked${isRootReplaced ? lastOption : ''}`;
    const next = isRootReplaced ? 'When all data is out of the old guests, run' : 'Run';
    const awaitsActivation = roots.length > leak.rootEpoch && newestServed < leak.rootEpoch;
    const purpose = awaitsActivation ? ', which prints the pin of the new root, and says how to activate it' : '';
    yield finding(
      'LEAK_OPEN',
      '',
      `the steps after a leak are not finished. ${next} \`${command}\`${purpose}`,
      command,
    );
  }
  for (const { appId, appEpoch } of appLeaks) {
    const command = `dstack fleet rotate --leaked --app ${appId} --to ${appEpoch}`;
    const text = `the steps after the leak of ${appId} are not finished. Run \`${command}\``;
    yield finding('LEAK_OPEN', appId, text, command);
  }
}

/**
 * Decides which root every replica should serve, and which it should hold. The root to serve is the highest that a
 * policy has as its current one, or that a replica serves.
 */
function wantedRoots(picture: Picture): WantedRoots {
  const { replicas, leaving, store } = picture;
  const inPolicy = store === null ? [] : [store.parts.general?.currentRootEpoch ?? 0];
  const served = replicas.filter(serves).map(({ rootEpoch }) => rootEpoch);
  const newest = requiredRootEpoch(picture);
  const hasSource = [...replicas, ...leaving].filter(serves).some((one) => holdsRootEpoch(picture, one, newest));
  return { current: Math.max(...inPolicy, ...served), newest, hasSource };
}

/** Returns the worst fault of a replica's roots, or null if it has none. */
function rootFaultOf(
  picture: Picture,
  replica: Serving,
  { current, newest, hasSource: canNewestBeFetched }: WantedRoots,
): RootFault | null {
  const { leak, firstSafeEpoch, newestServed } = picture;
  const { rootEpoch, isReady, port } = replica;
  if (rootEpoch < firstSafeEpoch && !isReplacingRoot(leak)) return 'LEAKED_ROOT';

  const servesEarlierRoot = rootEpoch < newestServed;
  // Without an admin port, a replica shows only the root that it serves.
  const lacksNewest = !holdsRootEpoch(picture, replica, newest) && (port !== null || servesEarlierRoot);
  if (lacksNewest) {
    // A replica that has only missed a rotation learns of it from its policy, and is not ready. One that is ready under
    // an earlier root must therefore have an old policy too, as an old copy of the machine would.
    if (isReady && servesEarlierRoot && (rootEpoch < current || !canNewestBeFetched)) return 'OLD_COPY';
    if (!canNewestBeFetched) return 'ROOT_NOWHERE';
    if (port !== null) return 'ROOT_MISSING';
  }
  return rootEpoch < current ? 'OLD_ROOT' : null;
}

function rootFaultFinding(
  fault: RootFault,
  { newestServed, leak, roots }: Picture,
  { name, url, rootEpoch }: Serving,
  { current, newest }: WantedRoots,
): Finding {
  const command = commandDuring(leak, APPLY);
  // A new machine that has made a root of its own cannot take the one that was activated.
  const ifReplacing = isReplacingRoot(leak) ? `. If it has, deploy it again on an empty disk: ${DEPLOY_AGAIN}` : '';
  const ifOldFolder =
    newest < roots.length
      ? 'See'
      : 'This folder has not verified that root, so it may be an old copy. If a colleague has rotated the root, use their folder, and change nothing from this one. Otherwise see';
  const texts: Record<RootFault, string> = {
    LEAKED_ROOT: `it serves root epoch ${rootEpoch}, which has leaked, so the thief may be answering. Check where ${url} leads. If it leads to this replica, which has the newest policy, deploy the replica again on an empty disk: ${DEPLOY_AGAIN}`,
    OLD_COPY: `neither it nor its policy knows of root epoch ${newestServed}, which has been served. Check that ${url} leads to no old copy of this replica, and that this replica has the newest policy`,
    ROOT_MISSING: `it lacks root epoch ${newest}. Run \`${command}\``,
    ROOT_NOWHERE: `it lacks root epoch ${newest}, and so does every replica that answers. ${ifOldFolder} "No replica has the newest root" in docs/guides/disaster-recovery.md, which says how to bring that root back, or to do without it`,
    OLD_ROOT: `it serves root epoch ${rootEpoch} in place of the current root epoch ${current}. Check that it has the newest policy${ifReplacing}`,
  };
  return finding(fault, name, `${name}: ${texts[fault]}`, fault === 'ROOT_MISSING' ? command : undefined);
}

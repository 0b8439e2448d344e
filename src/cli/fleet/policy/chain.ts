// The policy in a contract. The commands only read the chain, and write the files that its owners send.
import type { ChainConfig } from '../../../kms/config/chain-config.ts';
import { ZERO_HASH } from '../../../kms/policy/chain/abi.ts';
import { describeCalls } from '../../chain/describe.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import { LISTS } from '../../chain/known-calls.ts';
import { withPlan } from '../../chain/newest-plan.ts';
import type { Plan } from '../../chain/plan.ts';
import { publishedRoots } from '../../chain/roots.ts';
import { appRows, isListed, kmsRows, type Rows } from '../../chain/rows.ts';
import { idOf } from '../../chain/timelock.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { rootFile } from '../../shared/fleet-folder/paths.ts';
import { SEE_DISKS } from '../../shared/project/new-keys.ts';
import { shellWord } from '../../shell-word.ts';
import { finding } from '../finding.ts';
import { readApps } from '../folder/apps.ts';
import { readChanges } from '../folder/changes.ts';
import { readMachines } from '../folder/machines.ts';
import { measurementsOf } from '../machines/machines.ts';
import { refused, type Run } from '../run.ts';
import { finalIdOf, readApplications } from './chain-apps.ts';
import { askAboutOwner, doubtsAboutOwner, withOwnersEdits } from './chain-owner.ts';
import { allowedKmss } from './chain-calls.ts';
import { fatesOf, isOpen, proposalOf } from './chain-fates.ts';
import { proposeOnChain } from './chain-proposal.ts';
import { waitFor } from './chain-waits.ts';
import { type Change, type Edit, inWords } from './change.ts';
import type { AllowedKms, Policy, PolicyView, Progress, ProposedChange, Wait } from './policy.ts';

const [, MEASUREMENTS] = LISTS;

export function chainPolicy(run: Run, config: ChainConfig): Policy {
  return {
    read: (whole) => withPlan(config, async (plan) => ((await hasLists(plan)) ? read(plan, run.fleet, whole) : null)),
    findApp: (name) =>
      withPlan(config, async (plan) => ((await hasLists(plan)) ? finalIdOf(plan, run.fleet, name) : null)),
    propose: (change) =>
      withPlan(config, async (plan) => {
        if (!(await hasLists(plan))) return withOwnRules(change);
        const wait = await waitForOperator(plan, run.fleet, change);
        if (wait !== null) return { wait, done: [], created: new Map() };
        // The operator chooses the versions of a new app epoch, and proposes it with `dstack chain`.
        const edits = change.edits.filter(({ kind }) => kind !== 'set-app-epoch');
        return proposeOnChain(run, plan, {
          ...change,
          edits: await withOwnersEdits(plan, run.fleet, { ...change, edits }),
        });
      }),
  };
}

/** The operator makes the edits of machines and roots in such a contract, and the replicas show whether they are in force. */
function withOwnRules({ edits }: Change): Progress {
  if (edits.some((edit) => edit.kind === 'create-app' || 'after' in edit))
    throw refused(`the contract has rules of its own, so this command cannot ${inWords(edits)}`);
  return { wait: null, done: edits, created: new Map() };
}

function lists({ view }: Plan, measurement: string, row: bigint): Promise<boolean | null> {
  return view.head.probe(view.config.kmsContract, isListed({ list: MEASUREMENTS, value: `0x${measurement}` }, row));
}

async function hasLists(plan: Plan): Promise<boolean> {
  await kmsRows(plan);
  return (await lists(plan, ZERO_HASH.slice(2), 0n)) !== null;
}

async function read(plan: Plan, fleet: FleetFile, whole: boolean): Promise<PolicyView> {
  const rows = await kmsRows(plan);
  const keys = (await publishedRoots(plan)).map(({ k256 }) => k256.slice(2));
  const found = whole ? await allowedKmss(plan, rows) : { kmss: [], osImages: [], kmsDevices: [], isComplete: false };
  const kmss = [...found.kmss, ...(await knownKmss(plan, rows, fleet))];
  const apps = whole ? await readApplications(plan, fleet) : { versions: new Map(), doubts: [] };
  return {
    roots: { current: Number(rows.current), keys },
    kmss: [...new Map(kmss.map((one) => [one.measurement, one])).values()],
    changes: whole ? await changesOf(plan, fleet) : [],
    versions: apps.versions,
    osImages: found.osImages,
    kmsDevices: found.kmsDevices,
    foreignOperations: whole ? await foreignOperations(plan, fleet) : [],
    hasApplications: false,
    doubts: whole ? [...(await doubtsAboutOwner(plan, fleet)), ...apps.doubts] : [],
    isComplete: found.isComplete && (await plan.gaps()).length === 0,
    canStay: false,
  };
}

/** Those of the folder's machines that the current root epoch lists. That needs no search. */
async function knownKmss(plan: Plan, { current }: Rows, fleet: FleetFile): Promise<AllowedKms[]> {
  const measurements = [...readMachines(fleet), ...readMachines(fleet, 'retired')].flatMap(measurementsOf);
  const listed = await inParallel(measurements, (measurement) => lists(plan, measurement, current));
  return measurements.filter((_, at) => listed[at] === true).map((measurement) => ({ measurement, isInForce: true }));
}

async function foreignOperations(plan: Plan, fleet: FleetFile): Promise<PolicyView['foreignOperations']> {
  const own = new Set(readChanges(fleet).map((record) => idOf(proposalOf(record))));
  const contracts = [
    plan.view.config.kmsContract,
    ...[...readApps(fleet).values()].map(({ id }) => `0x${id}` as const),
  ];
  const waiting = (await plan.timelocks.governing(...contracts)).flatMap((timelock) => timelock.waiting);
  return inParallel(
    waiting.filter(({ id }) => !own.has(id)),
    async (operation) => ({
      id: operation.id.slice(2),
      says: (await describeCalls(plan.scope, operation)).map(({ says }) => says).join('; '),
    }),
  );
}

async function changesOf(plan: Plan, fleet: FleetFile): Promise<ProposedChange[]> {
  const changes: ProposedChange[] = [];
  for (const [stored, fate] of await fatesOf(plan, fleet, [])) {
    const record = { ...stored, fate };
    // A file that is still there was for the stage that was last seen.
    const wait = isOpen(record) ? await waitFor(plan, fleet, record, record.fate === stored.fate) : null;
    changes.push({ number: record.number, edits: record.edits, fate: record.fate, wait });
  }
  return changes;
}

/** Asks for the values that a change needs, and that only the operator can know. */
async function waitForOperator(plan: Plan, fleet: FleetFile, change: Change): Promise<Wait | null> {
  const { code, subject, edits } = change;
  const lines = await askAboutOwner(plan, fleet, change);
  for (const edit of edits) lines.push(...(await questionsAbout(plan, fleet, edit)));
  return lines.length === 0 ? null : { ...finding(code, subject, lines), who: 'you' };
}

async function questionsAbout(plan: Plan, fleet: FleetFile, edit: Edit): Promise<string[]> {
  const { hasEpochs, rootCount, current } = await kmsRows(plan);
  if (edit.kind === 'allow-kms' && edit.device === null) {
    const listed = await Promise.all(edit.measurements.map((one) => lists(plan, one, current)));
    if (listed.every(Boolean)) return [];
    return [
      `Waiting for you: state the device id of the host of ${edit.name} as machine.device in ${fleet.path}. A machine that waits for its keys shows that id on its Onboard page. Have the host's owner confirm it.`,
    ];
  }
  if (edit.kind === 'register-root' && hasEpochs && edit.epoch >= rootCount && fleet.rootsUrl === null)
    return [
      `Waiting for you: set roots_url in ${fleet.path} to the address of the folder in which you will publish ${rootFile(fleet, edit.epoch)}. The contract names that file as the root's evidence.`,
    ];
  if (edit.kind === 'set-app-epoch' && (await appRows(plan, `0x${edit.appId}`)).current < edit.epoch)
    return [
      `Waiting for you: ${inWords([edit])}, with the versions that you choose for the new keys. Send the transactions that this command prints:`,
      `  dstack chain register --app-id ${edit.appId} --app-epoch ${edit.epoch} --activate --compose-hash <each version that is to get the new keys> <--any-device, or each --device> --config ${shellWord(fleet.path)}`,
      `That command stops for machines that would not boot under the new keys. ${SEE_DISKS}.`,
      'Behind a timelock, repeat it after the delay until it says that nothing is left to send.',
    ];
  return [];
}

// Creates an application once. The factory is open to anybody and takes no salt, so a later run has to recognise the
// contract among those of strangers.
import { contractFunction, type Hex, ZERO_ADDRESS, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import { APP, KMS } from '../../kms/policy/chain/functions.ts';
import { readBytes, readCall } from '../../kms/policy/chain/votes.ts';
import { accountOf } from './accounts.ts';
import { APP_DEPLOYED, type ContractHistory, type Deployment, readCreation } from './contract-history.ts';
import { HAS_ROLE, ownerInWords, ownershipOf, PROPOSER } from './control.ts';
import { addressIn } from './events.ts';
import { inParallel } from './in-parallel.ts';
import { LISTS, nameMarker, UPGRADE } from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import type { Entry, Rows } from './rows.ts';

export const NO_IMPLEMENTATION =
  'none can be deployed until the owner calls setAppImplementation; `dstack chain register --app-implementation <address of a DstackApp implementation>` prints that call';

/** Other logs come first when a Safe or a batch sends the transaction. */
export const WHERE_ID = `the id is the second topic of the event AppDeployedViaFactory (${APP_DEPLOYED.slice(0, 10)}…) in the receipt`;

const SUBJECT = 'application';
const NAMED_APPS = 3;
const SET_IMPLEMENTATION = 'setAppImplementation(address)';
const REQUIRES_TCB = contractFunction<[], boolean>('requireTcbUpToDate()', 'bool')();
/** Where an ERC-1967 proxy keeps the address of its implementation. */
const IMPLEMENTATION_SLOT = '0x360894a13ba1a3210667c828492db98dca3e2076cc3735a920a3ca505d382bbc';
const [, , , VERSIONS, DEVICES] = LISTS;

interface Wanted {
  readonly owner: Hex;
  /** A version, or the marker of a name. */
  readonly compose: Hex;
  /** None stands for any device. */
  readonly devices: readonly Hex[];
  readonly isNamed: boolean;
}

/** An application as the factory has made it. */
interface Creation extends Deployment {
  readonly owner: Hex;
  readonly compose: Hex;
  readonly device: Hex | undefined;
}

/** Never replaces an implementation, since that decides who controls every later application. */
export async function registerImplementation(plan: Plan, { contract }: Rows, code: Hex): Promise<void> {
  const { head } = plan.view;
  const note = (status: 'ok' | 'failed' | 'missing', says: string): void => plan.note(status, 'implementation', says);
  const present = (await head.read(contract, KMS.appImplementation)).toLowerCase();
  if (present === code) return note('ok', code);
  if (present !== ZERO_ADDRESS)
    return note('failed', `DstackKms has ${present} already, and this command replaces none`);
  if ((await head.probe(code, KMS.proxiableUUID)) === null || (await head.probe(code, APP.allowAnyDevice)) === null)
    return note(
      'failed',
      `${code} is not an implementation of DstackApp; the contract of an application is none either`,
    );
  note('missing', code);
  plan.add('owner', contract, SET_IMPLEMENTATION, code);
}

/**
 * Transactions to an address without code succeed and do nothing, so such an id cannot be registered.
 * @returns the id, once the contract exists
 */
export async function findOrCreateApp(plan: Plan, kms: Rows, options: ChainOptions): Promise<Hex | undefined> {
  const { head } = plan.view;
  const { appId, newApp, composeHash = [], device: devices = [], anyDevice = false, appEpoch = 0 } = options;
  const owner = options.owner ?? (await accountOf(head, kms.contract, 'owner'));
  const fail = (reason: string): undefined => void plan.note('failed', SUBJECT, reason);
  if (appId !== undefined) plan.note('warning', SUBJECT, `there is no contract at ${appId}, so this id gets no keys`);
  const isNamed = newApp !== undefined;
  const compose = isNamed ? nameMarker(newApp) : composeHash[0];
  const isOneOfEach = composeHash.length === 1 && devices.length === (anyDevice ? 0 : 1) && appEpoch === 0;
  if (compose === undefined || !(isNamed || isOneOfEach))
    return fail('a new one starts in epoch 0 with --new-app or one --compose-hash, and one --device or --any-device');
  if (owner === null) return fail('a new one needs --owner');
  if ((await head.read(kms.contract, KMS.appImplementation)) === ZERO_ADDRESS) {
    if (options.appImplementation === undefined) return fail(NO_IMPLEMENTATION);
    return void plan.note('missing', SUBJECT, 'run this command again when the implementation is set');
  }
  const found = await findApp(plan, kms.contract, { owner, compose, devices, isNamed });
  if (found !== undefined && appId !== undefined)
    return void plan.note(
      'missing',
      SUBJECT,
      `you have made this application as ${found}; deploy the machine with that id`,
    );
  if (found !== undefined) {
    const present = ownerInWords((await ownershipOf(head, plan.timelocks, found)).owner);
    const another = isNamed ? '' : '; for another one, give --new-app';
    plan.note('ok', 'application id', `${found} exists already, and belongs to ${present}${another}`);
    if (!(await plan.view.confirmed.hasCode(found)))
      plan.note('warning', 'application id', 'put it into no image until it is confirmed, since it may still change');
    return found;
  }
  if ((await plan.historyOf(kms.contract)).gap !== null || plan.newer.length > 0)
    return fail('it may exist already, so none is created; if you know its id, give that as --app-id');
  plan.note('missing', SUBJECT, `a new contract, owned by ${owner}`);
  const rest = isNamed && (composeHash.length > 0 || devices.length > 1) ? ' and adds the other entries' : '';
  plan.note(
    'warning',
    SUBJECT,
    `send this only once, and then run this command again, which prints the id${rest}. Without that, ${WHERE_ID}`,
  );
  const entries = [anyDevice, devices[0] ?? ZERO_HASH, compose];
  // The contracts of dstack 0.5 have only the shorter form.
  const switches = kms.hasEpochs ? [false, false] : [false];
  const types = kms.hasEpochs ? 'address,bool,bool,bool,bytes32,bytes32' : 'address,bool,bool,bytes32,bytes32';
  plan.add('anybody', kms.contract, `deployAndRegisterApp(${types})`, owner, ...switches, ...entries);
  return undefined;
}

/**
 * Only the creation counts: whoever has owned a contract for one moment may have left anything in it. One that the
 * owner made is preferred, and then the oldest.
 */
async function findApp(plan: Plan, kmsContract: Hex, wanted: Wanted): Promise<Hex | undefined> {
  const candidates = (await creationsOf(plan, kmsContract)).get(wanted.compose) ?? [];
  const verdicts = await inParallel(candidates, (one) => judge(plan, one, wanted));
  const idsOf = (verdict: (typeof verdicts)[number]): Hex[] =>
    candidates.filter((_, index) => verdicts[index] === verdict).map(({ appId }) => appId);
  const [byOwner, byOthers, alike] = [idsOf('byOwner'), idsOf('byOthers'), idsOf('alike')];
  const [found, ...copies] = [...byOwner, ...byOthers];
  const named = (ids: readonly Hex[]): string =>
    `${ids.slice(0, NAMED_APPS).join(', ')}${ids.length > NAMED_APPS ? ' and more' : ''}`;
  if (copies.length > 0)
    plan.note('warning', SUBJECT, `the same contract was also made as ${named(copies)}, with other keys`);
  if (found !== undefined) return found;
  if (alike.length > 0)
    plan.note(
      'warning',
      SUBJECT,
      `${named(alike)} began with another owner, device or rule, and may be a stranger's. Give --app-id only if you made it`,
    );
  return undefined;
}

const creationsByHistory = new WeakMap<ContractHistory, Promise<ReadonlyMap<Hex, readonly Creation[]>>>();

/** By their first version. Each costs a request, so they are read once, however many applications are looked for. */
async function creationsOf(plan: Plan, kmsContract: Hex): Promise<ReadonlyMap<Hex, readonly Creation[]>> {
  const history = await plan.historyOf(kmsContract);
  const read = async (deployment: Deployment): Promise<Creation> => {
    const { owner, entries } = await readCreation(plan.events, deployment);
    const firstIn = (list: Entry['list']): Hex | undefined => entries.find((entry) => entry.list === list)?.value;
    return { ...deployment, owner, compose: firstIn(VERSIONS) ?? ZERO_HASH, device: firstIn(DEVICES) };
  };
  const creations =
    creationsByHistory.get(history) ??
    inParallel(history.deployments, read).then((all) => Map.groupBy(all, ({ compose }) => compose));
  creationsByHistory.set(history, creations);
  return creations;
}

async function judge(plan: Plan, creation: Creation, wanted: Wanted): Promise<'byOwner' | 'byOthers' | 'alike'> {
  const { appId, deployer, owner, device } = creation;
  if (owner !== wanted.owner) return 'alike';
  const hasDevice = device === undefined ? wanted.devices.length === 0 : wanted.devices.includes(device);
  if (await speaksFor(plan, deployer, owner)) return hasDevice || wanted.isNamed ? 'byOwner' : 'alike';
  return hasDevice && (await hasPlainRules(plan, appId, wanted)) ? 'byOthers' : 'alike';
}

/** The owner of DstackKms counts too, since it can get every key in any case. */
async function speaksFor({ view: { head, config } }: Plan, deployer: Hex, appOwner: Hex): Promise<boolean> {
  for (const owner of [appOwner, await accountOf(head, config.kmsContract, 'owner')])
    if (owner === deployer || (owner !== null && (await head.probe(owner, HAS_ROLE(PROPOSER, deployer))) === true))
      return true;
  return false;
}

/** No event tells the switches with which a contract was made, and no getter whether it can be upgraded. */
async function hasPlainRules({ view: { head }, quorum }: Plan, appId: Hex, { devices }: Wanted): Promise<boolean> {
  if ((await head.probe(appId, APP.allowAnyDevice)) !== (devices.length === 0)) return false;
  if ((await head.probe(appId, REQUIRES_TCB)) === true) return false;
  const at = { blockHash: head.header.hash, requireCanonical: true };
  const slot = await quorum.agreed(`the implementation of ${appId}`, (endpoint, isAwaited) =>
    endpoint.ask('eth_getStorageAt', [appId, IMPLEMENTATION_SLOT, at], readBytes, isAwaited),
  );
  const from = await accountOf(head, appId, 'owner');
  if (from === null || slot.length !== 66) return false;
  const upgrade = { from, to: appId, data: contractFunction(UPGRADE)(addressIn(slot), '0x').data };
  const { reverted } = await quorum.agreed(`an upgrade of ${appId}`, (endpoint, isAwaited) =>
    endpoint.ask('eth_call', [upgrade, at], readCall, isAwaited),
  );
  return !reverted;
}

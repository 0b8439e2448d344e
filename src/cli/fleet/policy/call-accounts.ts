// For `dstack chain check --explain` in a fleet's folder: names the values of each call, or says that nothing here does.
import { PLATFORM_NAMES, platformOf, type TeeVariant } from '../../../attestation/tee-variant.ts';
import { type AbiValue, type Hex, ZERO_HASH } from '../../../kms/policy/chain/abi.ts';
import { removedEntries } from '../../chain/contract-history.ts';
import type { Account, Accountant } from '../../chain/explain.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import {
  ACTIVATE_ROOT,
  argumentsOf,
  type EntryChange,
  entryChangeIn,
  nameMarker,
  REGISTER_ROOT,
  WITHDRAW_ROOT,
} from '../../chain/known-calls.ts';
import { Plan } from '../../chain/plan.ts';
import { hashOfRoot } from '../../chain/roots.ts';
import { isSameEntry, kmsRows } from '../../chain/rows.ts';
import { type FleetFile, readFleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { readApps } from '../folder/apps.ts';
import { findOrCreate } from './chain-apps.ts';
import { ownerOf } from './chain-owner.ts';
import { durationInWords } from './change.ts';
import { type Answer, FolderProofs, type Proof } from './folder-proofs.ts';

interface Books {
  readonly fleet: FleetFile;
  readonly plan: Plan;
  /** For searches whose findings are no part of the report. */
  readonly search: Plan;
  readonly proofs: FolderProofs;
  /** The applications of the fleet file that have a contract. */
  readonly apps: ReadonlyMap<Hex, Proof>;
}

/** By the signature of a function, the check of its arguments. */
type Checks = Readonly<Record<string, (...args: AbiValue[]) => Promise<readonly Account[]> | readonly Account[]>>;

const UNKNOWN: Answer = { doubts: [] };
const plain = (value: AbiValue | undefined): string => String(value).slice(2);

/** @param isRevoked true for a value that the call takes away, which gives nobody a key, whatever it is */
function account(what: string, answer: Answer, isRevoked = false): Account {
  if ('doubts' in answer) {
    const says = [`This folder does NOT ACCOUNT for that ${what}`, ...answer.doubts].join('. ');
    return { status: isRevoked ? 'warning' : 'failed', says: `${says}.` };
  }
  const { name, source, bar } = answer;
  if (bar === undefined || isRevoked) return { status: 'ok', says: `That is ${name}, ${source}.` };
  return { status: 'failed', says: `That is ${name}, ${source}, but ${bar}.` };
}

const stated = (what: string, name: string, isSo: boolean): Account =>
  account(what, isSo ? { name, source: 'stated in the fleet file' } : UNKNOWN);

export async function accountantOf(file: string, plan: Plan): Promise<Accountant> {
  const fleet = readFleetFile(file);
  const search = new Plan(plan.view, plan.quorum, plan.events, undefined);
  const books = { fleet, plan, search, proofs: new FolderProofs(fleet), apps: await applicationsOf(fleet, search) };
  return async ({ to, data }) => {
    const entry = entryChangeIn(data);
    if (to === plan.view.config.kmsContract)
      return entry === null ? byChecks(ofKms(books), data) : ofEntry(books, to, entry, '');
    if (plain(to) === fleet.timelock?.address) return byChecks(ofTimelock(fleet.timelock.delay), data);
    const app = books.apps.get(to);
    const ofCall =
      entry === null ? byChecks(ofApp(fleet, app?.name ?? ''), data) : ofEntry(books, to, entry, app?.name ?? '');
    const named = app === undefined ? UNKNOWN : { ...app, name: `the application ${app.name}` };
    return [account('contract', named, entry?.adds === false), ...(await ofCall)];
  };
}

/** The chain shows under which name an application was created, so apps.json need not be believed. */
async function applicationsOf(fleet: FleetFile, plan: Plan): Promise<Map<Hex, Proof>> {
  const apps = await inParallel(fleet.apps, async ({ name, id }): Promise<[Hex, Proof][]> => {
    const found = id === null ? await findOrCreate(plan, await kmsRows(plan), fleet, name) : (`0x${id}` as const);
    const source = id === null ? 'created under that name for the owner of DstackKms' : 'stated in the fleet file';
    return found === undefined ? [] : [[found, { name, source }]];
  });
  return new Map(apps.flat());
}

async function byChecks(checks: Checks, data: Hex): Promise<readonly Account[]> {
  for (const [signature, check] of Object.entries(checks)) {
    const args = argumentsOf(signature, data);
    if (args !== null) return check(...args);
  }
  return [account('call', UNKNOWN)];
}

async function ofEntry({ proofs, search }: Books, to: Hex, entry: EntryChange, app: string): Promise<Account[]> {
  const { list, value, adds } = entry;
  const prove = {
    osImage: () => proofs.osImage(plain(value)),
    mrAggregated: () => proofs.kms(plain(value)),
    kmsDevice: () => proofs.kmsDevice(plain(value)),
    composeHash: () => proofs.version(app, plain(value)),
    device: () => UNKNOWN,
  }[list.option];
  const removal = adds ? removedEntries(await search.historyOf(to)).find((one) => isSameEntry(one, entry)) : undefined;
  const says = `That ${list.name} was REVOKED in block ${removal?.block}, and this call allows it again.`;
  return [account(list.name, await prove(), !adds), ...(removal ? [{ status: 'warning', says } as const] : [])];
}

function ofKms(books: Books): Checks {
  const { fleet, plan, proofs, apps } = books;
  const creation = async (owner: AbiValue, ...rest: AbiValue[]): Promise<Account[]> => {
    const app = fleet.apps.find(({ name }) => nameMarker(name) === rest.at(-1));
    const [switches, [anyDevice, device]] = [rest.slice(0, -3), rest.slice(-3)];
    const isPlain = !switches.includes(true) && anyDevice === true && device === ZERO_HASH;
    return [
      stated('application', `the application ${app?.name}`, app?.id === null && isPlain),
      ...(owner === (await ownerOf(plan, fleet)) ? [] : [account('owner', UNKNOWN)]),
    ];
  };
  return {
    [REGISTER_ROOT]: async (ca, k256, url) => {
      const epoch = trustedRoots(fleet).findIndex(({ k256_pubkey }) => k256_pubkey === plain(k256));
      const isOwnUrl = fleet.rootsUrl !== null && url === new URL(`${fleet.rootsUrl}/${epoch}.json`).href;
      const root = account('root', await proofs.root(plain(ca), plain(k256)));
      return isOwnUrl ? [root] : [root, account('address of the evidence', UNKNOWN)];
    },
    'setKmsInfo((bytes,bytes,bytes,bytes))': async (info) => {
      const [k256, ca] = info as readonly AbiValue[];
      return [account('root', await proofs.root(plain(ca), plain(k256)))];
    },
    [ACTIVATE_ROOT]: async (epoch, hash) => [account('root', await rootWithHash(books, epoch as bigint, hash))],
    [WITHDRAW_ROOT]: async (epoch, hash) => [account('root', await rootWithHash(books, epoch as bigint, hash), true)],
    'registerApp(address)': (id) => {
      const app = apps.get(id as Hex);
      return [account('application', app === undefined ? UNKNOWN : { ...app, name: `the application ${app.name}` })];
    },
    'deployAndRegisterApp(address,bool,bool,bool,bytes32,bytes32)': creation,
    'deployAndRegisterApp(address,bool,bool,bytes32,bytes32)': creation,
    'acceptOwnership()': async () => [
      stated('owner', 'the timelock', plain(String(await ownerOf(plan, fleet))) === fleet.timelock?.address),
    ],
  };
}

async function rootWithHash({ fleet, plan, proofs }: Books, epoch: bigint, hash: AbiValue): Promise<Answer> {
  const root = trustedRoots(fleet)[Number(epoch)];
  if (root === undefined || epoch < 1n || epoch > (await kmsRows(plan)).rootCount) return UNKNOWN;
  const own = await hashOfRoot(plan, epoch, { ca: `0x${root.ca_pubkey}`, k256: `0x${root.k256_pubkey}` });
  return own === hash ? proofs.root(root.ca_pubkey, root.k256_pubkey) : UNKNOWN;
}

function ofTimelock(delay: number): Checks {
  return {
    'updateDelay(uint256)': (seconds) => [
      stated('delay', `the delay of ${durationInWords(delay)}`, seconds === BigInt(delay)),
    ],
  };
}

function ofApp(fleet: FleetFile, name: string): Checks {
  const platforms = (readApps(fleet).get(name)?.versions ?? []).flatMap((version) => version.platforms);
  const isRecorded = (variant: string): boolean =>
    Object.hasOwn(PLATFORM_NAMES, variant) && platforms.includes(platformOf(variant as TeeVariant));
  return {
    // A platform is no hash, so the signer can judge it as it stands.
    'setAllowedTeeVariants(string[])': (variants) =>
      (variants as readonly string[]).every(isRecorded) ? [] : [account('list of platforms', UNKNOWN)],
    'setAllowAnyTeeVariant(bool)': (any) => (any === false ? [] : [account('call', UNKNOWN)]),
  };
}

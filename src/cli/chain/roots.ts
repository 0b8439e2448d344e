import { keccak256 } from '../../lib/crypto/keccak.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { appList, type KeyHistory, LOG_LIMITS } from '../../kms/rotation/key-history.ts';
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { KMS } from '../../kms/policy/chain/functions.ts';
import { generationAt } from '../../kms/policy/chain/kms-contract.ts';
import { demandListedMaker } from '../shared/evidence/listed-maker.ts';
import { SEE_DISKS } from '../shared/project/new-keys.ts';
import { inParallel } from './in-parallel.ts';
import { ACTIVATE_ROOT, argumentsOf, REGISTER_ROOT, WITHDRAW_ROOT } from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import { listedIn, type Rows, rowsBetween } from './rows.ts';

/** Public keys: SubjectPublicKeyInfo of the CA, and the compressed secp256k1 point. */
interface Roots {
  readonly ca: Hex;
  readonly k256: Hex;
}

/** The file of `--roots`. */
export interface GivenRoots extends Roots {
  /** Hex; empty if the file has no evidence. */
  readonly attestation: string;
  /** The KMS's configuration or the fleet.toml, whose trust settings judge that evidence. */
  readonly config: string | null;
}

const SUBJECT = 'root keys';

/** Never replaces published keys: applications have pinned them. */
export async function registerRoots(plan: Plan, kms: Rows, own: GivenRoots, options: ChainOptions): Promise<void> {
  const { rootEpoch, evidenceUrl } = options;
  const { rootCount } = await generationAt(plan.view, plan.view.head);
  const epoch = rootEpoch ?? Number(kms.current);
  const published = await publishedRoots(plan);
  const found = published.findIndex(({ ca, k256 }) => ca === own.ca && k256 === own.k256);
  const fail = (reason: string): void => plan.note('failed', SUBJECT, reason);
  if (found >= 0 && found !== epoch) fail(`${own.k256} is registered as root epoch ${found}, not ${epoch}`);
  else if (found < 0 && epoch < published.length)
    fail(`those of the KMS (${own.k256}) differ from those of the contract (${published[epoch]?.k256})`);
  else if (found >= 0 && (rootCount > 0 || !kms.hasEpochs))
    plan.note('ok', SUBJECT, `${own.k256} in root epoch ${epoch}`);
  else if (epoch !== rootCount) fail(`the next root epoch is ${rootCount}, not ${epoch}`);
  else if (!kms.hasEpochs) {
    await verifyRoots(plan, kms, own, options);
    plan.note('missing', SUBJECT, own.k256);
    plan.add('owner', kms.contract, 'setKmsInfo((bytes,bytes,bytes,bytes))', [own.k256, own.ca, '0x', '0x']);
  } else if (evidenceUrl === undefined) fail(`${own.k256} is not registered; that needs --evidence-url`);
  else {
    await verifyRoots(plan, kms, own, options);
    plan.note('missing', SUBJECT, `${own.k256} in root epoch ${epoch}`);
    // The contract numbers roots in the order of execution, so a second registration would take a later epoch.
    const url = new URL(evidenceUrl).href;
    for (const { operation, data } of await plan.waitingCalls(kms.contract)) {
      const [ca, k256, waitingUrl] = argumentsOf(REGISTER_ROOT, data) ?? [];
      if (ca === undefined || (ca === own.ca && k256 === own.k256 && waitingUrl === url)) continue;
      fail(
        `operation ${operation.id} is waiting, and would register other keys or another URL as root epoch ${epoch}; to cancel it, run \`dstack chain revoke --root-epoch ${epoch}\``,
      );
    }
    plan.add('owner', kms.contract, REGISTER_ROOT, own.ca, own.k256, url);
  }
}

/** A KMS makes a root while it serves, so the current epoch must list it. */
function verifyRoots({ view }: Plan, { current }: Rows, own: GivenRoots, options: ChainOptions): Promise<void> {
  const root = { ca_pubkey: own.ca.slice(2), k256_pubkey: own.k256.slice(2), attestation: own.attestation };
  const isListed = async (maker: string): Promise<boolean> =>
    (await listedIn(view, Number(current), { mrAggregated: [`0x${maker}`] })).length > 0;
  return demandListedMaker(root, own.config, options, isListed);
}

/** Without `--roots`. @param ca the newest in the key directory; null where that is not on this machine */
export async function compareRoots(plan: Plan, { current }: Rows, ca: Hex | null): Promise<void> {
  const published = await publishedRoots(plan);
  const epoch = published.findIndex((roots) => roots.ca === ca);
  if (published.length === 0)
    plan.note('warning', SUBJECT, 'none are published; after the bootstrap, register them with --roots');
  else if (ca === null) plan.note('warning', SUBJECT, 'not compared with those of the KMS; give --roots');
  else if (epoch < 0)
    plan.note(
      'failed',
      SUBJECT,
      'the root CA in the key directory differs from those of the contract; register a new epoch with --roots',
    );
  else if (epoch < current)
    plan.note('failed', SUBJECT, `the key directory ends at root epoch ${epoch}, but ${current} is current`);
  else plan.note('ok', SUBJECT, `the root CA in the key directory is that of root epoch ${epoch}`);
}

export async function activateRoot(
  plan: Plan,
  { contract, current, last }: Rows,
  epoch: bigint,
  options: ChainOptions,
  localCa: Hex | null,
): Promise<void> {
  if (epoch === current) return plan.note('ok', SUBJECT, `root epoch ${epoch} is current`);
  if (epoch !== current + 1n || epoch > last)
    throw new CommandError(
      'REFUSED',
      `only root epoch ${current + 1n} can be activated, once it is registered and the replicas hold it`,
    );
  // A new row is empty, and there is no way back.
  if ([options.osImage, options.mrAggregated, options.kmsDevice].includes(undefined))
    throw new CommandError(
      'USAGE',
      '--activate needs the --os-image, --mr-aggregated and --kms-device that serve the new epoch',
    );
  const [, , , hash] = await plan.view.head.read(contract, KMS.rootEpoch(epoch));
  const held = (await publishedRoots(plan)).findIndex(({ ca }) => ca === localCa);
  if (localCa !== null && held < epoch)
    return plan.note(
      'failed',
      SUBJECT,
      `the key directory does not end with the root that is registered as epoch ${epoch}, and an activation cannot be undone. ` +
        `Fetch that root (see dstack kms epochs). If no replica has it, dstack chain revoke --root-epoch ${last} prints popRootEpoch, which withdraws it`,
    );
  if (localCa === null)
    plan.note(
      'warning',
      SUBJECT,
      `no key directory was compared, and an activation cannot be undone: first run dstack kms epochs for each replica, with --admin if it has no shell, unless dstack fleet rotate has printed this command`,
    );
  else plan.note('ok', SUBJECT, `the key directory has the root of epoch ${epoch}`);
  for (const { operation, data } of await plan.waitingCalls(contract))
    if (argumentsOf(WITHDRAW_ROOT, data)?.[0] === epoch)
      plan.note(
        'failed',
        SUBJECT,
        `operation ${operation.id} is waiting to withdraw root epoch ${epoch}, so it is not activated`,
      );
  plan.add('owner', contract, ACTIVATE_ROOT, epoch, hash);
}

/** Activates a root that an earlier step of the plan registers. The contract compares the hash, so no other root passes. */
export async function activateNewRoot(
  plan: Plan,
  { contract, current }: Rows,
  epoch: bigint,
  own: Roots,
): Promise<void> {
  if (epoch !== current + 1n) throw new CommandError('REFUSED', `only root epoch ${current + 1n} can be activated`);
  plan.add('owner', contract, ACTIVATE_ROOT, epoch, await hashOfRoot(plan, epoch, own));
}

/** The hash that the contract gives these keys as this root epoch. The epoch before it must be registered. */
export async function hashOfRoot({ view }: Plan, epoch: bigint, own: Roots): Promise<Hex> {
  const [, , , before] = await view.head.read(view.config.kmsContract, KMS.rootEpoch(epoch - 1n));
  const bytes = (value: Hex): Buffer => Buffer.from(value.slice(2), 'hex');
  const hash = keccak256(Buffer.concat([bytes(before), keccak256(bytes(own.ca)), keccak256(bytes(own.k256))]));
  return `0x${hex(hash)}`;
}

export function warnOfStranded(plan: Plan, { apps, extent }: KeyHistory): void {
  const ids = [...apps].flatMap(([id, { isPinned }]) => (isPinned ? [] : [id]));
  const named = ids.length === 0 ? '' : ` These are not known to send their pin: ${appList(ids)}.`;
  plan.note(
    'warning',
    'applications',
    `a contract cannot let them stay on their root, so the activation strands every dstack guest, and the gateway, until it has the new pin. ${SEE_DISKS}.${named} ${LOG_LIMITS[extent]}`,
  );
}

/** Takes back the registration of a root that was never current. Its lists are emptied with it. */
export async function withdrawRoot(plan: Plan, rows: Rows, epoch: bigint): Promise<void> {
  const { contract, hasEpochs, current, last, rootCount } = rows;
  if (hasEpochs ? epoch >= rootCount : epoch > last) {
    const absence = `root epoch ${epoch} is not registered`;
    if (await wasEverProposed(plan, rows, epoch)) return plan.noteAbsence(contract, SUBJECT, absence);
    return plan.note(
      'failed',
      SUBJECT,
      `${absence}, and no registration of it was found; the newest root epoch is ${last}`,
    );
  }
  if (epoch <= current) throw new CommandError('REFUSED', `root epoch ${epoch} has been activated, and stays`);
  if (epoch !== last) throw new CommandError('REFUSED', `withdraw root epoch ${last} first`);
  const [, k256, , hash] = await plan.view.head.read(contract, KMS.rootEpoch(epoch));
  plan.note('listed', SUBJECT, `${k256} in root epoch ${epoch}`);
  plan.add('owner', contract, WITHDRAW_ROOT, epoch, hash);
}

/** Tells a repeated withdrawal from a mistaken one. A registration names no epoch, and takes the next one. */
async function wasEverProposed(plan: Plan, { contract, rootCount }: Rows, epoch: bigint): Promise<boolean> {
  const unexecuted = (await plan.scheduledCalls(contract)).filter(
    ({ operation, data }) => operation.state !== 'done' && argumentsOf(REGISTER_ROOT, data) !== null,
  );
  return epoch < rootCount + BigInt(unexecuted.length) || (await plan.historyOf(contract)).rootEpochs.includes(epoch);
}

/** By epoch. Before any is registered, `kmsInfo` stands for epoch 0. */
export async function publishedRoots({ view }: Plan): Promise<readonly Roots[]> {
  const { head, config } = view;
  const { rootCount } = await generationAt(view, head);
  const roots = await inParallel(rowsBetween(0n, BigInt(rootCount) - 1n), async (epoch) => {
    const [ca, k256] = await head.read(config.kmsContract, KMS.rootEpoch(epoch));
    return { ca, k256 };
  });
  if (rootCount > 0) return roots;
  const [k256, ca] = await head.read(config.kmsContract, KMS.kmsInfo);
  return k256 === '0x' ? [] : [{ ca, k256 }];
}

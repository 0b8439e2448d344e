// Which files `--safe` writes, under which names, and what becomes of those of an earlier run.
import { lstatSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';

import { utc } from './describe.ts';
import { batchText, MAX_BATCH_BYTES, type Origin, originOfBatch, readBatch } from './safe-batch.ts';
import { isBlocked, type Role, type Transaction } from './transactions.ts';

export interface RoleFile {
  readonly file: string;
  readonly role: Role;
  readonly sender: string;
  readonly canImportNow: boolean;
  /** Such as "now". */
  readonly when: string;
}

/** A file for each sender, under the name of `--safe` and then with -2, -3 and so on. Scripts depend on these. */
export interface NumberedFile {
  readonly file: string;
  readonly sender: string;
  /** Those of its first transaction. */
  readonly role: Role;
  readonly roleFile: string;
}

export interface SafeFiles {
  readonly files: readonly RoleFile[];
  readonly batches: readonly NumberedFile[];
  readonly removed: readonly string[];
  /** Files of that name that another command or a person has made. */
  readonly others: readonly string[];
}

interface Group {
  readonly file: string;
  readonly sender: string;
  readonly first: Transaction;
  readonly transactions: readonly Transaction[];
}

const SUFFIX = /^(-(cancel|schedule|execute|send))?(-\d+)?$/;

/** True if this command has written files before that block, and they are still there. */
export function hasFilesBefore(path: string, command: string, block: number): boolean {
  const origin = originOf(path);
  return origin?.command === command && origin.block < block;
}

/** @throws CommandError USAGE */
export function writeSafeFiles(path: string, all: readonly Transaction[], chainId: number, origin: Origin): SafeFiles {
  const { command } = origin;
  const [byRole, numbered] = [groupsByRole(path, all), groupsBySender(path, all)];
  const groups = [...byRole, ...numbered];
  try {
    const earlier = new Map(namesLike(path).map((file) => [file, originOf(file)?.command ?? null]));
    // A numbered file of another command may hold a revocation that has yet to be sent. Deleting it frees the others.
    const isInUse = [...earlier].some(([file, author]) => author !== command && file === path);
    const isOurs = (file: string): boolean =>
      earlier.get(file) === command || (!isInUse && !isNumbered(path, file) && typeof earlier.get(file) === 'string');
    const taken = [...numbered, ...byRole].find(({ file }) => earlier.has(file) && !isOurs(file));
    if (taken !== undefined)
      throw new CommandError(
        'USAGE',
        `${taken.file} exists already, and this command did not write it; give --safe another name`,
      );
    const unused = [...earlier.keys()].filter((file) => !groups.some((group) => group.file === file));
    const removed = unused.filter((file) => isOurs(file) && !(isNumbered(path, file) && isStillRight(file, all)));
    for (const file of [...removed, ...groups.map((group) => group.file)]) rmSync(file, { force: true });
    for (const { file, sender, transactions } of groups) {
      const calls = transactions.map(({ to, call }) => ({ to, value: 0n, data: call.data }));
      writeFileSync(file, batchText({ chainId: BigInt(chainId), calls }, sender, origin), { flag: 'wx' });
    }
    const fileOf = (one: Transaction): string =>
      byRole.find(({ transactions }) => transactions.includes(one))?.file ?? '';
    return {
      files: byRole.map((group) => ({
        file: group.file,
        role: group.first.role,
        sender: group.sender,
        ...timeOf(group, byRole),
      })),
      batches: numbered.map(({ file, sender, first }) => ({ file, sender, role: first.role, roleFile: fileOf(first) })),
      removed,
      others: unused.filter((file) => !isOurs(file)),
    };
  } catch (error) {
    if (error instanceof CommandError) throw error;
    throw new CommandError('USAGE', `cannot write ${path}: ${messageChain(error)}`);
  }
}

/** A Safe runs a file whole or not at all, so executions that depend on something else get files of their own. */
function groupsByRole(path: string, all: readonly Transaction[]): readonly Group[] {
  const owner = all.find(({ role, from }) => role === 'send' && from !== null)?.sender ?? 'anybody';
  const senderOf = ({ sender }: Transaction): string => (sender === 'anybody' ? owner : sender);
  const keyOf = (one: Transaction): string =>
    [senderOf(one), ...(one.role === 'execute' ? [one.operation?.after, one.operation?.isAhead] : [])].join();
  const ordered = all.toSorted((a, b) => Number(isBlocked(a)) - Number(isBlocked(b)));
  return (['cancel', 'schedule', 'send', 'execute'] as const).flatMap((role) =>
    groupsOf(
      ordered.filter((one) => one.role === role),
      keyOf,
      senderOf,
      (count) => nameOf(path, `-${role}`, count),
    ),
  );
}

function groupsBySender(path: string, all: readonly Transaction[]): readonly Group[] {
  const usual = all.filter((one) => !isBlocked(one) && one.operation?.isAhead !== true);
  const first = usual.find(({ sender, waitSeconds }) => sender !== 'anybody' && waitSeconds === 0)?.sender ?? 'anybody';
  const senderOf = ({ sender }: Transaction): string => (sender === 'anybody' ? first : sender);
  return groupsOf(usual, senderOf, senderOf, (count) => nameOf(path, '', count));
}

function groupsOf(
  all: readonly Transaction[],
  keyOf: (one: Transaction) => string,
  senderOf: (one: Transaction) => string,
  fileOf: (count: number) => string,
): readonly Group[] {
  return [...Map.groupBy(all, keyOf).values()].flatMap((transactions, index) => {
    const [first] = transactions;
    return first === undefined ? [] : [{ file: fileOf(index + 1), sender: senderOf(first), first, transactions }];
  });
}

function timeOf({ first, transactions }: Group, all: readonly Group[]): Pick<RoleFile, 'canImportNow' | 'when'> {
  const conditions: string[] = [];
  const unscheduled = transactions.find(({ role, operation }) => role === 'execute' && operation?.readyAt === null);
  const times = transactions.flatMap(({ waitSeconds, operation }) =>
    waitSeconds > 0 ? (operation?.readyAt ?? []) : [],
  );
  if (unscheduled !== undefined) {
    const scheduling = all.find((group) => group.first.role === 'schedule' && group.first.to === first.to);
    conditions.push(`${unscheduled.waitSeconds} s after ${scheduling?.file} has run`);
  }
  if (times.length > 0) conditions.push(`from ${utc(Math.max(...times))}`);
  if (isBlocked(first)) conditions.push(`once operation ${first.operation?.after} has run`);
  return { canImportNow: conditions.length === 0, when: conditions.join(', and ') || 'now' };
}

function nameOf(path: string, role: string, count: number): string {
  return path.replace(/(\.json)?$/, `${role}${count === 1 ? '' : `-${count}`}$1`);
}

function isNumbered(path: string, file: string): boolean {
  return !/^-[a-z]/.test(file.slice(path.replace(/\.json$/, '').length));
}

/** The existing files that some run with this `--safe` could have written. */
function namesLike(path: string): readonly string[] {
  const extension = path.endsWith('.json') ? '.json' : '';
  const stem = path.slice(0, path.length - extension.length);
  const prefix = basename(`${stem}.`).slice(0, -1);
  return readdirSync(dirname(`${stem}.`)).flatMap((name) => {
    const suffix = name.slice(prefix.length, name.length - extension.length);
    return name === prefix + suffix + extension && SUFFIX.test(suffix) ? [stem + suffix + extension] : [];
  });
}

function originOf(file: string): Origin | null {
  try {
    const stats = lstatSync(file);
    return stats.isFile() && stats.size <= MAX_BATCH_BYTES ? originOfBatch(readFileSync(file)) : null;
  } catch {
    return null;
  }
}

/** A script may import the second file of the first run after it has run the command again. */
function isStillRight(file: string, all: readonly Transaction[]): boolean {
  const { calls } = readBatch(readFileSync(file));
  return calls.every(({ to, data }) => all.some((one) => one.to === to && one.call.data === data));
}

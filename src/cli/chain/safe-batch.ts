import { existsSync, writeFileSync } from 'node:fs';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { keccak } from '../../kms/policy/chain/abi.js';
import type { Transaction } from './transactions.js';

/** Writes files for Safe's Transaction Builder, one for each sender. @throws CommandError USAGE */
export function writeSafeBatches(
  path: string,
  all: readonly Transaction[],
  chainId: number,
): { file: string; sender: string }[] {
  const first = all.find(({ sender, waitSeconds }) => sender !== 'anybody' && waitSeconds === 0)?.sender ?? 'anybody';
  const senderOf = ({ sender }: Transaction): string => (sender === 'anybody' ? first : sender);
  const files = [...new Set(all.map(senderOf))].map((sender, index) => ({
    file: index === 0 ? path : path.replace(/(\.json)?$/, `-${index + 1}$1`),
    sender,
  }));
  // It may hold the execution of an operation that is still waiting.
  const taken = files.find(({ file }) => existsSync(file));
  if (taken !== undefined) throw new CommandError('USAGE', `${taken.file} exists already`);
  for (const { file, sender } of files) {
    const transactions = all
      .filter((one) => senderOf(one) === sender)
      .map(({ to, call }) => ({ to, value: '0', data: call.data }));
    const batch = {
      version: '1.0',
      chainId: String(chainId),
      createdAt: Date.now(),
      meta: { name: 'dstack policy', description: `Sent by ${sender}` },
      transactions,
    };
    try {
      writeFileSync(
        file,
        `${JSON.stringify({ ...batch, meta: { ...batch.meta, checksum: safeChecksum(batch) } }, null, 2)}\n`,
      );
    } catch (error) {
      throw new CommandError('USAGE', `cannot write ${file}: ${messageChain(error)}`);
    }
  }
  return files;
}

/** The Transaction Builder warns about a file without it. The name is not covered. */
export function safeChecksum(batch: { readonly meta: object }): string {
  return keccak(canonical({ ...batch, meta: { ...batch.meta, name: null } }));
}

/** JSON, except that an object is the sorted list of its keys, and then each value with a comma. */
function canonical(value: unknown): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(canonical).join(',')}]`;
  const members = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${JSON.stringify(members.map(([key]) => key))}${members.map(([, member]) => `${canonical(member)},`).join('')}}`;
}

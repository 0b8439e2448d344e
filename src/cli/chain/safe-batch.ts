// The file format of Safe's Transaction Builder.
import { readJson } from '../../lib/encoding/json.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { type Hex, keccak } from '../../kms/policy/chain/abi.ts';
import type { RawCall } from './known-calls.ts';
import { callsOfMultiSend } from './multi-send.ts';

const MAX_TRANSACTIONS = 500;
export const MAX_BATCH_BYTES = 1024 * 1024;

export interface SafeBatch {
  readonly chainId: bigint;
  readonly calls: readonly RawCall[];
}

export interface SafeFile extends SafeBatch {
  /** The contracts to which the Safe would delegate a `multiSend`. Its calls are among the others. */
  readonly delegates: readonly Hex[];
}

/** Tells a later run whether a file is its own, and what the earlier run could know. */
export interface Origin {
  /** A hash of the command's words. */
  readonly command: string;
  readonly block: number;
}

export function batchText({ chainId, calls }: SafeBatch, sender: string, { command, block }: Origin): string {
  const batch = {
    version: '1.0',
    chainId: String(chainId),
    createdAt: Date.now(),
    meta: { name: 'dstack policy', description: `Sent by ${sender}`, dstack: { command, block } },
    transactions: calls.map(({ to, value, data }) => ({ to, value: String(value), data })),
  };
  return `${JSON.stringify({ ...batch, meta: { ...batch.meta, checksum: safeChecksum(batch) } }, null, 2)}\n`;
}

/** null for a file that `batchText` did not make, and for one that was edited. */
export function originOfBatch(bytes: Uint8Array): Origin | null {
  const batch = tryRead(() => readJson(bytes));
  if (!isJsonObject(batch) || !isJsonObject(batch['meta'])) return null;
  const { checksum, ...meta } = batch['meta'];
  const { command, block } = isJsonObject(meta['dstack']) ? meta['dstack'] : {};
  if (typeof command !== 'string' || typeof block !== 'number') return null;
  return checksum === safeChecksum({ ...batch, meta }) ? { command, block } : null;
}

/** Reads only what the Safe would send. Names and descriptions are the author's claims. @throws FormatError */
export function readBatch(bytes: Uint8Array): SafeFile {
  const batch = readJson(bytes);
  const { chainId, transactions } = isJsonObject(batch) ? batch : {};
  if (!Array.isArray(transactions) || transactions.length === 0)
    throw new FormatError("has no transactions, so it is not a file of Safe's Transaction Builder");
  if (transactions.length > MAX_TRANSACTIONS) throw new FormatError(`has more than ${MAX_TRANSACTIONS} transactions`);
  const read = transactions.map((one: unknown, index) =>
    readTransaction(one, `has a transaction (number ${index + 1})`),
  );
  const calls = read.flatMap((one) => one.calls);
  if (calls.length > MAX_TRANSACTIONS) throw new FormatError(`has more than ${MAX_TRANSACTIONS} calls`);
  return {
    chainId: wholeNumber(chainId, 'has a chainId that'),
    calls,
    delegates: read.flatMap((one) => one.delegates),
  };
}

function readTransaction(transaction: unknown, subject: string): Omit<SafeFile, 'chainId'> {
  const fields = isJsonObject(transaction) ? transaction : {};
  const { operation = 0, gasPrice = 0 } = fields;
  const call = readCall(fields, subject);
  if (gasPrice !== 0 && gasPrice !== '0')
    throw new FormatError(`${subject} with a gasPrice, which makes the Safe pay somebody`);
  if (operation === 0 || operation === '0') return { calls: [call], delegates: [] };
  const calls = (operation === 1 || operation === '1') && call.value === 0n ? callsOfMultiSend(call.data) : null;
  if (calls === null) throw new FormatError(`${subject} that is not a plain call, and no multiSend of plain calls`);
  return { calls, delegates: [call.to] };
}

function readCall(
  { to, value, data = null, contractMethod = null }: Readonly<Record<string, unknown>>,
  subject: string,
): RawCall {
  if (typeof to !== 'string' || !/^0x[\da-fA-F]{40}$/.test(to))
    throw new FormatError(`${subject} whose "to" is not an address`);
  // The site uses the data wherever there are any. Otherwise it encodes the method by rules of its own.
  const hasData = data !== null && data !== '';
  if (!hasData && contractMethod !== null)
    throw new FormatError(
      `${subject} with a contractMethod but no call data, so only Safe's site knows what it would send. Copy the data that the site shows into its "data"`,
    );
  const bytes = hasData ? data : '0x';
  if (typeof bytes !== 'string' || bytes.length % 2 !== 0 || !/^0x[\da-fA-F]*$/.test(bytes))
    throw new FormatError(`${subject} whose "data" are not bytes in hex, with 0x`);
  return {
    to: to.toLowerCase() as Hex,
    value: wholeNumber(value, `${subject} whose "value"`),
    data: bytes.toLowerCase() as Hex,
  };
}

function wholeNumber(value: unknown, subject: string): bigint {
  const text = Number.isSafeInteger(value) ? String(value) : value;
  if (typeof text === 'string' && /^\d{1,78}$/.test(text)) return BigInt(text);
  throw new FormatError(`${subject} is not a whole number in decimal digits`);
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

import { littleEndian } from './little-endian.ts';
import { notVerifiable } from './refusals.ts';

/** From this memory size on, QEMU puts part of the memory above 4 GiB. */
export const SPLIT_FROM = 0xb000_0000;
const LOW_MEMORY = 0x8000_0000;
const HIGH_START = 0x1_0000_0000;
const PAGE = 4096;
const MAX_RANGES = 64;
const HEADER_BYTES = 56;
const ENTRY_BYTES = 48;
const ACCEPTED = 0;
const UNACCEPTED = 7;

/** Memory that the firmware of an image uses before it starts, and where the TD HOB lies in it. */
export interface FirmwareMemory {
  readonly hobAddress: number;
  /** Sorted, without overlap. */
  readonly accepted: readonly MemoryRange[];
}

export interface MemoryRange {
  readonly start: number;
  readonly end: number;
}

/**
 * Reads `td_hob` of an image's measurement document: numbers in LEB128 (notes/image-measurement.md section 2.4).
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE
 */
export function parseFirmwareMemory(bytes: Uint8Array): FirmwareMemory {
  const numbers = leb128(bytes);
  const [base = 0, hobDelta = 0, count = 0, ...rest] = numbers;
  if (numbers.length < 3 || count > MAX_RANGES || rest.length !== 2 * count) throw malformed('has another length');
  const accepted: MemoryRange[] = [];
  for (let i = 0; i < rest.length; i += 2) {
    const start = (base + (rest[i] ?? 0)) * PAGE;
    accepted.push({ start, end: start + (rest[i + 1] ?? 0) * PAGE });
  }
  return firmwareMemory((base + hobDelta) * PAGE, accepted);
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE for ranges that are not sorted, overlap, or end beyond 2 GiB */
export function firmwareMemory(hobAddress: number, ranges: readonly MemoryRange[]): FirmwareMemory {
  let last = 0;
  for (const { start, end } of ranges) {
    if (start < last) throw malformed('has ranges that overlap or are not sorted');
    last = end;
  }
  if (last > LOW_MEMORY) throw malformed('has ranges beyond 2 GiB');
  return { hobAddress, accepted: ranges.filter(({ start, end }) => end > start) };
}

/**
 * The list of memory resources (TD HOB) that the host gives the firmware of a TDX guest, and that the firmware measures
 * first (notes/image-measurement.md section 2.4).
 * @param memorySize in bytes
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE when the firmware needs more memory
 */
export function tdHob({ hobAddress, accepted }: FirmwareMemory, memorySize: number): Uint8Array {
  const entries: Uint8Array[] = [];
  const add = (type: number, start: number, end: number): void => {
    if (end > start) entries.push(entry(type, start, end - start));
  };
  let at = 0;
  for (const { start, end } of accepted) {
    add(UNACCEPTED, at, start);
    add(ACCEPTED, start, end);
    at = end;
  }
  const isSplit = memorySize >= SPLIT_FROM;
  const lowEnd = isSplit ? LOW_MEMORY : memorySize;
  if (at > lowEnd) throw notVerifiable(`memory_size ${memorySize} is less than the firmware of the image uses`);
  add(UNACCEPTED, at, lowEnd);
  if (isSplit) add(UNACCEPTED, HIGH_START, HIGH_START + memorySize - LOW_MEMORY);
  const length = HEADER_BYTES + entries.length * ENTRY_BYTES;
  return Buffer.concat([header(hobAddress + length + 8), ...entries]);
}

function header(end: number): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES);
  bytes.set([1, 0, HEADER_BYTES, 0]);
  bytes[8] = 9;
  bytes.set(littleEndian(end, 8), 48);
  return bytes;
}

function entry(type: number, start: number, length: number): Uint8Array {
  const bytes = new Uint8Array(ENTRY_BYTES);
  bytes.set([3, 0, ENTRY_BYTES, 0]);
  bytes.set([type, 0, 0, 0, 7], 24);
  bytes.set(littleEndian(start, 8), 32);
  bytes.set(littleEndian(length, 8), 40);
  return bytes;
}

/** Unsigned numbers below 2^28, each in at most four bytes. */
function leb128(bytes: Uint8Array): readonly number[] {
  if (bytes.length > 1024) throw malformed('is longer than 1024 bytes');
  const numbers: number[] = [];
  let value = 0;
  let shift = 0;
  for (const byte of bytes) {
    if (shift === 28) throw malformed('has a number of more than 28 bits');
    value += (byte & 0x7f) << shift;
    shift += 7;
    if (byte >= 0x80) continue;
    numbers.push(value);
    value = 0;
    shift = 0;
  }
  if (shift !== 0) throw malformed('ends within a number');
  return numbers;
}

function malformed(detail: string): Error {
  return notVerifiable(`td_hob ${detail}`);
}

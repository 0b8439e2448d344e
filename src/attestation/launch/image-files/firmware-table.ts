import { notVerifiable } from '../refusals.ts';

/** Bytes after the table with the firmware's descriptors. */
const TAIL = 32;
/** Length and GUID of an entry, behind its data. */
const ENTRY_HEAD = 18;
const FOOTER = 'de82b596b21ff745baeaa366c55a082d';
const DESCRIPTOR_HEAD = 16;
const MAX_SECTIONS = 64;
const DESCRIPTORS = {
  TDX: { name: '35657ae44a989847865e4685a7bf8ec2', signature: 'TDVF', sectionBytes: 32 },
  SEV: { name: '666588dc4a989847a75e5585a7bf67cc', signature: 'ASEV', sectionBytes: 12 },
} as const;

/**
 * Data of an entry in the table at the end of a firmware file, which is read backwards (notes/image-measurement.md
 * section 3.2).
 * @param name GUID as stored, lower-case hex
 * @returns null when there is none
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE for a file without such a table
 */
export function tableEntry(file: Uint8Array, name: string): DataView | null {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength);
  const end = file.length - TAIL;
  const size = end < ENTRY_HEAD ? 0 : view.getUint16(end - ENTRY_HEAD, true);
  const start = end - size;
  if (size < ENTRY_HEAD || start < 0 || guid(file, end) !== FOOTER) throw malformed('has no table of descriptors');
  for (let at = end - ENTRY_HEAD; at - ENTRY_HEAD >= start;) {
    const length = view.getUint16(at - ENTRY_HEAD, true);
    if (length < ENTRY_HEAD || at - length < start) throw malformed('has a table of descriptors with a wrong length');
    if (guid(file, at) === name) return new DataView(file.buffer, file.byteOffset + at - length, length - ENTRY_HEAD);
    at -= length;
  }
  return null;
}

/**
 * The sections of the descriptor that an entry of the table points to. They follow a signature of four letters and three
 * numbers.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE when there is none
 */
export function sectionsIn(file: Uint8Array, kind: keyof typeof DESCRIPTORS): DataView[] {
  const { name, signature, sectionBytes } = DESCRIPTORS[kind];
  const entry = tableEntry(file, name);
  if (entry === null || entry.byteLength < 4) throw malformed(`has no descriptor ${signature}`);
  const start = file.length - entry.getUint32(entry.byteLength - 4, true);
  const isThere = start >= 0 && start + DESCRIPTOR_HEAD <= file.length;
  if (!isThere || Buffer.from(file.subarray(start, start + 4)).toString('latin1') !== signature)
    throw malformed(`has no descriptor ${signature}`);
  const view = (at: number, length: number): DataView => new DataView(file.buffer, file.byteOffset + at, length);
  const head = view(start, DESCRIPTOR_HEAD);
  const [first, count] = [start + DESCRIPTOR_HEAD, head.getUint32(12, true)];
  if (head.getUint32(8, true) !== 1 || count > MAX_SECTIONS) throw malformed(`has an unknown ${kind} descriptor`);
  if (first + count * sectionBytes > file.length) throw malformed(`ends within the ${kind} descriptor`);
  return Array.from({ length: count }, (_, i) => view(first + i * sectionBytes, sectionBytes));
}

export function malformed(detail: string): Error {
  return notVerifiable(`the firmware ${detail}`);
}

/** The 16 bytes before `end`. */
function guid(file: Uint8Array, end: number): string {
  return Buffer.from(file.subarray(end - 16, end)).toString('hex');
}

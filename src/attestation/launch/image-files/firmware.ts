import { createHash } from 'node:crypto';
import { littleEndian } from '../little-endian.ts';
import { type FirmwareMemory, firmwareMemory } from '../td-hob.ts';
import { malformed, sectionsIn } from './firmware-table.ts';

const PAGE = 4096;
const CHUNK = 256;
const MAX_BYTES = 2 ** 28;
const TD_HOB = 2;
const TEMPORARY_MEMORY = 3;

/** Memory that the firmware wants to have before it starts. */
interface Section {
  readonly fileOffset: number;
  readonly address: number;
  readonly size: number;
  readonly type: number;
  /** Its content is part of MRTD. */
  readonly isMeasured: boolean;
  /** Its pages are added before the launch, and are part of MRTD. */
  readonly isAdded: boolean;
}

/** Properties of a TDX guest that its firmware file (OVMF) determines. */
export interface TdxFirmware {
  readonly mrtd: { readonly singlePass: Uint8Array; readonly twoPass: Uint8Array };
  readonly memory: FirmwareMemory;
}

/**
 * Reads a firmware file (notes/image-measurement.md sections 3.2 to 3.4).
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE for a file that is not firmware for TDX
 */
export function readTdxFirmware(file: Uint8Array): TdxFirmware {
  const sections = sectionsOf(file);
  const hobs = sections.filter(({ type }) => type === TD_HOB);
  const [hob] = hobs;
  if (hob === undefined || hobs.length > 1) throw malformed('has not exactly one section for the TD HOB');
  const accepted = sections
    .filter(({ type }) => type === TD_HOB || type === TEMPORARY_MEMORY)
    .map(({ address, size }) => ({ start: address, end: address + size }))
    .toSorted((a, b) => a.start - b.start);
  return {
    mrtd: { singlePass: mrtd(file, sections, 'singlePass'), twoPass: mrtd(file, sections, 'twoPass') },
    memory: firmwareMemory(hob.address, accepted),
  };
}

/** One hash over what the TDX module is told about every page, in the order in which QEMU adds and measures them. */
function mrtd(file: Uint8Array, sections: readonly Section[], order: 'singlePass' | 'twoPass'): Uint8Array {
  const hash = createHash('sha384');
  const record = (name: string, address: number): Uint8Array => {
    const bytes = new Uint8Array(128);
    bytes.set(Buffer.from(name, 'latin1'));
    bytes.set(littleEndian(address, 8), 16);
    return bytes;
  };
  for (const section of sections) {
    const { fileOffset, address, size, isAdded, isMeasured } = section;
    const add = (page: number): void => {
      if (isAdded) hash.update(record('MEM.PAGE.ADD', address + page));
    };
    const measure = (page: number): void => {
      if (!isMeasured) return;
      for (let at = page; at < page + PAGE; at += CHUNK)
        hash.update(record('MR.EXTEND', address + at)).update(file.subarray(fileOffset + at, fileOffset + at + CHUNK));
    };
    const pages = Array.from({ length: size / PAGE }, (_, i) => i * PAGE);
    if (order === 'twoPass') {
      pages.forEach(add);
      pages.forEach(measure);
    } else {
      for (const page of pages) {
        add(page);
        measure(page);
      }
    }
  }
  return new Uint8Array(hash.digest());
}

function sectionsOf(file: Uint8Array): readonly Section[] {
  const sections = sectionsIn(file, 'TDX').map((view) => sectionOf(view, file.length));
  if (sections.reduce((sum, { size }) => sum + size, 0) > MAX_BYTES) throw malformed('wants more than 256 MiB');
  return sections;
}

function sectionOf(view: DataView, fileLength: number): Section {
  const attributes = view.getUint32(28, true);
  const found = {
    fileOffset: view.getUint32(0, true),
    address: Number(view.getBigUint64(8, true)),
    size: Number(view.getBigUint64(16, true)),
    type: view.getUint32(24, true),
    isMeasured: (attributes & 1) !== 0,
    isAdded: (attributes & 2) === 0,
  };
  const rawSize = view.getUint32(4, true);
  if (found.address % PAGE !== 0 || found.size % PAGE !== 0 || found.size < rawSize)
    throw malformed('has a section that is not made of pages');
  if (found.isMeasured && (found.size !== rawSize || found.fileOffset + found.size > fileLength))
    throw malformed('has a measured section that is not in the file');
  return found;
}

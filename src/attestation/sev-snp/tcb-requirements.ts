import { readEnum } from '../../lib/encoding/enum.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { FormatError, readOrThrow } from '../../lib/errors/format-error.ts';

/** The lowest acceptable security patch levels of one kind of CPU (notes/attestation.md section 5.3). */
export interface SnpTcbRequirement {
  /** CPUID Fn0000_0001 EAX in hex, as AMD's security bulletins print it: `00a00f11`. */
  readonly cpuid: string;
  readonly bootloader: number;
  readonly tee: number;
  readonly snp: number;
  readonly microcode: number;
  /** Required from family 1Ah (Turin) on; earlier CPUs have none. */
  readonly fmc?: number;
}

/** null sets no minimum. A list, even an empty one, refuses every CPU that it omits. */
export type SnpTcbRequirements = readonly SnpTcbRequirement[] | null;

const KEYS = ['cpuid', 'bootloader', 'tee', 'snp', 'microcode', 'fmc'];
const MAX_ENTRIES = 256;
const FIRST_FAMILY_WITH_FMC = 0x1a;

/**
 * Validates a parsed list. A missing or misspelt level is an error, since a default would lower the minimum.
 * @throws FormatError
 */
export function readSnpTcbRequirements(json: unknown): readonly SnpTcbRequirement[] {
  if (!Array.isArray(json) || json.length > MAX_ENTRIES)
    throw new FormatError(`must be a list of at most ${MAX_ENTRIES} entries with the keys ${KEYS.join(', ')}`);
  const entries = json.map((entry: unknown, index) =>
    named(`has a mistake in entry ${index + 1}:`, () => readEntry(entry)),
  );
  const repeated = entries.find((entry) => entries.find(({ cpuid }) => cpuid === entry.cpuid) !== entry);
  if (repeated !== undefined) throw new FormatError(`has two entries for CPUID ${repeated.cpuid}`);
  return entries;
}

function readEntry(entry: unknown): SnpTcbRequirement {
  if (!isJsonObject(entry)) throw new FormatError('it must be an object');
  for (const key of Object.keys(entry)) named('each key', () => readEnum(key, KEYS));
  const { cpuid: text, fmc = null } = entry;
  if (typeof text !== 'string') throw new FormatError('cpuid must be text such as "00a00f11"');
  const cpuid = hex(named('cpuid', () => readHex(text, 4)));
  const level = (key: string): number => {
    const value = entry[key];
    if (typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= 0xff) return value;
    throw new FormatError(`${key} must be a whole number from 0 to 255`);
  };
  const eax = Number.parseInt(cpuid, 16);
  const hasFmc = ((eax >>> 8) & 0xf) + ((eax >>> 20) & 0xff) >= FIRST_FAMILY_WITH_FMC;
  if (!hasFmc && fmc !== null && fmc !== 0) throw new FormatError(`CPUID ${cpuid} has no fmc`);
  return {
    cpuid,
    bootloader: level('bootloader'),
    tee: level('tee'),
    snp: level('snp'),
    microcode: level('microcode'),
    ...(hasFmc ? { fmc: level('fmc') } : {}),
  };
}

function named<T>(subject: string, read: () => T): T {
  return readOrThrow(read, (reason) => new FormatError(`${subject} ${reason}`));
}

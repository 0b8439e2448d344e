// What systemd's stub measures of the unified kernel image (UKI) that it starts (docs/guides/gcp.md).
import { type ByteSource, type Digests, digestsOf } from './byte-source.ts';
import { EfiProgram, type Section } from './efi-program.ts';

/** The releases of systemd that changed what is measured. */
export const STUB_SINCE = {
  /** The firmware loads the kernel, and so measures it. */
  kernelEvent: 252,
  rtmr2: 256,
  profiles: 257,
  /** The stub loads the kernel itself. */
  noKernelEvent: 258,
} as const;

/** The newest stub that `npm test -- firmware` has booted. */
export const NEWEST_TESTED_STUB = 262;

/** In the order of their events, each with the first stub that measures it into RTMR2. */
const MEASURED_SECTIONS: readonly (readonly [name: string, since: number])[] = [
  ['.linux', 256],
  ['.osrel', 256],
  ['.cmdline', 256],
  ['.initrd', 256],
  ['.ucode', 256],
  ['.splash', 256],
  ['.dtb', 256],
  ['.uname', 256],
  ['.sbat', 256],
  ['.pcrpkey', 256],
  ['.profile', 257],
  ['.dtbauto', 257],
  ['.hwids', 257],
  ['.efifw', 258],
];
const CHOSEN_BY_HARDWARE = new Set(['.dtbauto', '.efifw']);
/** A kernel's section may have room for the unpacked kernel, which is a few times larger. */
const MAX_GROWTH = 64;
const MAX_MARK_BYTES = 256;

export interface MeasuredSection {
  readonly name: string;
  readonly sha384: Uint8Array;
}

export interface StubEvents {
  /** The release of systemd, such as 257. */
  readonly stubVersion: number;
  /** null where the firmware does not see the kernel. */
  readonly kernel: Digests | null;
  /** Those that reach RTMR2, in order. */
  readonly sections: readonly MeasuredSection[];
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE where the file does not decide the events */
export function stubEvents(uki: EfiProgram): StubEvents {
  const stubVersion = versionOf(uki);
  const groups = stubVersion >= STUB_SINCE.profiles ? defaultProfile(uki.sections) : [uki.sections];
  const linux = loadedSection(groups, '.linux');
  if (linux === null) throw uki.file.refusal('has no section .linux');
  const sections = MEASURED_SECTIONS.filter(([, since]) => stubVersion >= since).flatMap(([name]) => {
    const content = loadedSection(groups, name);
    return content === null ? [] : [{ name, sha384: digestsOf(content).sha384 }];
  });
  return { stubVersion, sections, kernel: stubVersion >= STUB_SINCE.noKernelEvent ? null : kernelEvent(linux) };
}

function versionOf({ file, sections }: EfiProgram): number {
  const mark = sections.find(({ name }) => name === '.sdmagic')?.stored;
  const text = mark?.read(0, Math.min(mark.size, MAX_MARK_BYTES)).toString('latin1') ?? '';
  const [, digits] = /^#### LoaderInfo: systemd-stub v?(\d{3})\b/.exec(text) ?? [];
  if (digits === undefined) throw file.refusal("names no version of systemd's stub, so what it measures is unknown");
  if (Number(digits) < STUB_SINCE.kernelEvent)
    throw file.refusal(
      `has the stub of systemd ${digits}, and what those before ${STUB_SINCE.kernelEvent} measure is unknown`,
    );
  return Number(digits);
}

/** Each `.profile` starts a group of sections. The first profile's sections replace the common ones before them. */
function defaultProfile(sections: readonly Section[]): readonly (readonly Section[])[] {
  const starts = sections.flatMap(({ name }, index) => (name === '.profile' ? [index] : []));
  const [first = sections.length, second = sections.length] = starts;
  return [sections.slice(first, second), sections.slice(0, first)];
}

/** The section of the first group that has one, as it lies in memory; null if it is absent or empty. */
function loadedSection(groups: readonly (readonly Section[])[], name: string): ByteSource | null {
  const candidates = groups.map((group) => group.filter((section) => section.name === name));
  const [section, second] = candidates.find((found) => found.length > 0) ?? [];
  if (section === undefined) return null;
  const { stored, loadedSize } = section;
  if (CHOSEN_BY_HARDWARE.has(name)) throw stored.refusal('is measured only on matching hardware, so RTMR2 is unknown');
  if (second !== undefined) throw stored.refusal('is there twice');
  if (loadedSize > stored.size * MAX_GROWTH)
    throw stored.refusal(`grows more than ${MAX_GROWTH} times when it is loaded`);
  return loadedSize === 0 ? null : stored.resized(loadedSize);
}

function kernelEvent(linux: ByteSource): Digests {
  const kernel = new EfiProgram(linux);
  if (kernel.majorVersion < 1)
    throw linux.refusal('is a kernel so old that the stub starts it in another way, so PCR 2 and RTMR1 are unknown');
  return kernel.authenticode();
}

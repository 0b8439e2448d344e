// A boot under real firmware, fresh or from test/vectors/firmware, and what must hold for it.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { checkImage } from '../../../src/attestation/appraisal/image.ts';
import {
  GCP_FIRMWARE_PCR0,
  type GcpLaunch,
  type ImageRules,
  knownImages,
  NO_KNOWN_IMAGES,
} from '../../../src/attestation/appraisal/known-images.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { unhex, vector, vectorJson } from '../vectors.ts';
import type { Boot } from './boot.ts';
import type { Case, Decision } from './cases.ts';
import { digestOf, googleRegisters, isInPcr2, recordsOf, replay } from './google-registers.ts';
import { COMMAND_LINE } from './programs.ts';

export interface Recording extends Boot {
  readonly stubVersion: number;
  /** The image that the machine claims to run, with what `dstack image measure` computed from its unchanged disk. */
  readonly image: { readonly hash: string; readonly launch: GcpLaunch };
}

export const RECORDINGS = join(import.meta.dirname, '../../vectors/firmware');
/** The image's own, and those that stubs make without an input from the disk's owner. */
const USUAL_FILES = ['/init', '/busybox', '/efivarfs.ko', '/.extra/os-release', '/.extra/boot-secret'];

export function writeRecording({ release, name }: Case, { log, ...rest }: Recording): void {
  mkdirSync(join(RECORDINGS, release), { recursive: true });
  writeFileSync(join(RECORDINGS, release, `${name}.bin`), log);
  writeFileSync(join(RECORDINGS, release, `${name}.json`), `${JSON.stringify(rest, null, 2)}\n`);
}

export function readRecording({ release, name }: Case): Recording {
  const path = `firmware/${release}/${name}`;
  return { ...vectorJson<Omit<Recording, 'log'>>(`${path}.json`), log: vector(`${path}.bin`) };
}

export async function expectResult({ gets, decision, isImage }: Case, recording: Recording): Promise<void> {
  const { guest, log, pcrs, image, stubVersion } = recording;
  const records = recordsOf(log);
  for (const pcr of [2, 4, 5, 11, 12, 13]) {
    const events = records.filter(({ register }) => register === pcr);
    expect(replay(events, 'sha384'), `the log replays to PCR ${pcr}`).toBe(pcrs[pcr]);
  }
  const addedFiles = guest.initrdFiles.filter((file) => !USUAL_FILES.includes(file));
  const unchanged = { commandLine: COMMAND_LINE, initrdFiles: [], addedAcpiTables: [], rootFiles: null };
  expect({ ...guest, initrdFiles: addedFiles }).toEqual({ ...unchanged, ...gets });
  if (isImage) expect(image.launch).toEqual(googleRegisters(log, stubVersion));
  expect(await decide(recording)).toBe(decision);
}

async function decide(recording: Recording): Promise<Decision> {
  const { hash, launch } = recording.image;
  const passesByDefault = await passes(recording, NO_KNOWN_IMAGES);
  const passesListed = await passes(recording, knownImages({ [hash]: [launch] }));
  if (passesByDefault) return passesListed ? 'accepted' : 'refused with listed registers';
  expect(passesListed, 'a list admits nothing that the default refuses').toBe(false);
  return 'refused by default';
}

async function passes({ log, stubVersion, image }: Recording, rules: ImageRules): Promise<boolean> {
  const { pcr2, rtmr1, rtmr2 } = googleRegisters(log, stubVersion);
  const zeros = new Uint8Array(48);
  const report = { mrTd: zeros, rtmrs: [zeros, unhex(rtmr1), unhex(rtmr2), zeros] as const };
  const pcrs = new Map([
    [0, unhex(GCP_FIRMWARE_PCR0)],
    [2, unhex(pcr2)],
  ]);
  const eventLog = recordsOf(log)
    .filter(isInPcr2)
    .map((record) => ({ pcrIndex: 2, digest: digestOf(record, 'sha256') }));
  try {
    await checkImage({ kind: 'gcp-tdx', report, tpm: { pcrs, eventLog } }, { hash: image.hash, vmConfig: '{}' }, rules);
    return true;
  } catch (error) {
    if (error instanceof AppraisalError && error.code === 'IMAGE_HASH_MISMATCH') return false;
    throw error;
  }
}

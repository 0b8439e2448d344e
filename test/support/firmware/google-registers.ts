// Maps a log of OVMF to the registers of a TDX machine on Google Cloud. test/vectors/firmware/README.md gives the reasons.
import { createHash } from 'node:crypto';
import { TcgLogReader, type TcgRecord } from '../../../src/attestation/event-log/tcg-log.ts';

type Hash = 'sha256' | 'sha384';

const ALGORITHMS = { sha256: 0x0b, sha384: 0x0c };
const EV_SEPARATOR = 4;
const EV_IPL = 0x0d;
const EV_EFI_BOOT_SERVICES_APPLICATION = 0x8000_0003;
const EV_EFI_GPT_EVENT = 0x8000_0006;
const END_MARK = 0xffff_ffff;

export function recordsOf(log: Uint8Array): readonly TcgRecord[] {
  const reader = new TcgLogReader(log);
  const records: TcgRecord[] = [];
  while (reader.left > 0 && reader.peek() !== END_MARK) records.push(reader.record());
  return records;
}

export function digestOf({ digests }: TcgRecord, hash: Hash): Uint8Array {
  const found = digests.find(({ algorithm }) => algorithm === ALGORITHMS[hash]);
  if (found === undefined) throw new Error(`an event has no ${hash} digest`);
  return found.digest;
}

export function replay(records: readonly TcgRecord[], hash: Hash): string {
  let register = Buffer.alloc(hash === 'sha256' ? 32 : 48);
  for (const record of records) register = createHash(hash).update(register).update(digestOf(record, hash)).digest();
  return register.toString('hex');
}

export function isInPcr2({ register, eventType }: TcgRecord): boolean {
  return register === 2 || eventType === EV_EFI_GPT_EVENT || eventType === EV_EFI_BOOT_SERVICES_APPLICATION;
}

function isInRtmr1({ register, eventType }: TcgRecord): boolean {
  return eventType === EV_SEPARATOR ? register === 2 : register >= 2 && register <= 6;
}

function isInRtmr2({ register, eventType }: TcgRecord, stubVersion: number): boolean {
  const isOfStub = register >= 11 && register <= 13;
  return isOfStub && stubVersion >= (eventType === EV_IPL ? 256 : 261);
}

export function googleRegisters(log: Uint8Array, stubVersion: number): Record<'pcr2' | 'rtmr1' | 'rtmr2', string> {
  const records = recordsOf(log);
  const ofStub = records.filter((record) => isInRtmr2(record, stubVersion));
  return {
    pcr2: replay(records.filter(isInPcr2), 'sha256'),
    rtmr1: replay(records.filter(isInRtmr1), 'sha384'),
    rtmr2: replay(ofStub, 'sha384'),
  };
}

// A machine on GCP whose vTPM and TDX registers both show the boot of a real disk.
import { replayRtmr } from '../../../src/attestation/event-log/replay.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { ByteSource, digestsOf } from '../../../src/attestation/launch/image-files/byte-source.ts';
import { readGcpDisk } from '../../../src/attestation/launch/image-files/gcp-disk.ts';
import { registerOf, sha384 } from '../../../src/attestation/launch/sha384.ts';
import { readHex } from '../../../src/lib/encoding/hex.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import type { DevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.ts';
import { createDevelopmentQuoter, DEFAULT_TD_ATTRIBUTES, DEFAULT_XFAM } from '../../../src/simulator/tdx/tdx-quote.ts';
import { withVtpm } from '../attestation/with-vtpm.ts';
import { machineOf, SEED, type TestApp } from '../development-kms.ts';
import { smallDisk } from '../images/small-disk.ts';
import { plainAuthenticode, ukiOnDisk } from '../images/small-uki.ts';

export interface Boot {
  /** The arguments of `smallDisk`. */
  readonly disk?: string;
  readonly stub?: string;
  /** By default it names the disk's image. */
  readonly vmConfig?: string;
  readonly hasAddOn?: boolean;
  /** Google's firmware measures one more action into RTMR1. */
  readonly isUpdated?: boolean;
  readonly project?: string;
}

const ZERO = new Uint8Array(48);
const quoter = createDevelopmentQuoter(SEED, createDevelopmentTdxPki(SEED));
const text = (words: string): Uint8Array => sha384(Buffer.from(words, 'latin1'));
const digests = (bytes: Uint8Array) => digestsOf(ByteSource.of('an event', bytes));

export const imageHashOf = (stub?: string): string => plainAuthenticode(ukiOnDisk(stub));

export function bootedDisk(
  app: TestApp,
  { disk, stub, vmConfig, hasAddOn, isUpdated, project }: Boot = {},
): EvidenceSource {
  const imageHash = readHex(imageHashOf(stub));
  const { table, uki, kernel, sections } = readGcpDisk(ByteSource.of('disk.raw', smallDisk(disk, stub)), imageHash);
  const addOns = hasAddOn === true ? [digests(Buffer.from('add-on'))] : [];
  const loaded = [digests(new Uint8Array(4)), table, uki, ...addOns, ...(kernel === null ? [] : [kernel])];
  const rtmr1 = registerOf([
    ...(isUpdated === true ? [text('An action of later firmware')] : []),
    text('Calling EFI Application from Boot Option'),
    ...loaded.map((event) => event.sha384),
    text('Exit Boot Services Invocation'),
    text('Exit Boot Services Returned with Success'),
  ]);
  const rtmr2 = registerOf(sections.flatMap((section) => [text(`${section.name}\0`), section.sha384]));
  const plain = machineOf(app, { imageHash, vmConfig: vmConfig ?? null });
  const domain: DevelopmentTdx = {
    ...plain,
    async attest(reportData) {
      const { platform, ...attestation } = await plain.attest(reportData);
      const eventLog = platform.eventLog.filter(({ imr }) => imr === 3);
      const td = { mrTd: text('firmware'), mrConfigId: ZERO, mrOwner: ZERO, mrOwnerConfig: ZERO };
      const rtmrs = [ZERO, rtmr1, rtmr2, replayRtmr(eventLog, 3)] as const;
      const quote = quoter.quote({ ...td, rtmrs, tdAttributes: DEFAULT_TD_ATTRIBUTES, xfam: DEFAULT_XFAM }, reportData);
      return { ...attestation, platform: { ...platform, quote, eventLog } };
    },
  };
  return withVtpm(
    domain,
    loaded.map((event) => event.sha256),
    project,
  );
}

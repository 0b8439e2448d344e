// What a TDX machine on Google Cloud measures when it boots a disk (docs/guides/gcp.md).
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { equalBytes } from '../../../lib/encoding/bytes.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { otherImage } from '../refusals.ts';
import { registerOf, sha384 } from '../sha384.ts';
import { ByteSource, type Digests, digestsOf } from './byte-source.ts';
import { EfiProgram } from './efi-program.ts';
import { readFatFiles } from './fat-files.ts';
import { readPartitionTable } from './partition-table.ts';
import { type StubEvents, stubEvents } from './systemd-stub.ts';

const UKI_PATH = 'efi/boot/bootx64.efi';
/** New stubs read new folders and kinds of file, so everything in these places counts. */
const READ_BY_STUB = /^loader\/[^/]+\/|^efi\/boot\/bootx64\.efi\.extra\.d\//;
const MAX_NAMED_FILES = 5;

export interface GcpEvents extends Pick<StubEvents, 'kernel' | 'sections'> {
  readonly table: Digests;
  readonly uki: Digests;
}

export interface GcpDisk extends GcpEvents, StubEvents {
  /** The boot partition's files beside the UKI. Nothing measures them. */
  readonly otherFiles: readonly string[];
}

/**
 * @param ukiDigest the SHA-256 Authenticode digest that the image's hash fixes
 * @throws AppraisalError IMAGE_HASH_MISMATCH for another UKI; IMAGE_NOT_VERIFIABLE for a disk that is malformed, that
 *   does not decide its events, or that adds something to the UKI
 */
export function readGcpDisk(disk: ByteSource, ukiDigest: Uint8Array): GcpDisk {
  const { event, bootPartition } = readPartitionTable(disk);
  const files = readFatFiles(bootPartition);
  const file = files.get(UKI_PATH);
  if (file === undefined) throw bootPartition.refusal(`has no ${UKI_PATH}`);

  const program = new EfiProgram(file);
  const uki = program.authenticode();
  if (!equalBytes(uki.sha256, ukiDigest))
    throw otherImage(`${disk.name} boots the kernel image ${hex(uki.sha256)}, but the image names ${hex(ukiDigest)}`);

  const otherFiles = [...files.keys()].filter((path) => path !== UKI_PATH);
  const additions = otherFiles.filter((path) => READ_BY_STUB.test(path));
  if (additions.length > 0) {
    throw bootPartition.refusal(
      `has files where systemd's stub looks for add-ons, credentials and extensions: ${nameFiles(additions)}. ` +
        'The image hash does not cover them, and they can change what the machine runs',
    );
  }
  return { table: digestsOf(ByteSource.of('the table', event)), uki, ...stubEvents(program), otherFiles };
}

export function nameFiles(paths: readonly string[]): string {
  const named = paths.slice(0, MAX_NAMED_FILES).join(', ');
  return paths.length > MAX_NAMED_FILES ? `${named} and ${paths.length - MAX_NAMED_FILES} more` : named;
}

/**
 * An entry of `known_measurements`, in lower-case hex.
 * @param exit Linux repeats its exit from boot services once if the memory map has changed meanwhile
 */
export function gcpRegisters(
  { table, uki, kernel, sections }: GcpEvents,
  exit: 'at once' | 'retried' = 'at once',
): Record<'pcr2' | 'rtmr1' | 'rtmr2', string> {
  const separator = digestsOf(ByteSource.of('the separator', new Uint8Array(4)));
  const loaded = [separator, table, uki, ...(kernel === null ? [] : [kernel])];
  let pcr2: Uint8Array = new Uint8Array(32);
  for (const event of loaded) pcr2 = sha256(Buffer.concat([pcr2, event.sha256]));
  const rtmr1 = registerOf([
    textDigest('Calling EFI Application from Boot Option'),
    ...loaded.map((event) => event.sha384),
    // EDK II's driver for TDX logs no invocation before a failure.
    ...(exit === 'retried' ? [textDigest('Exit Boot Services Returned with Failure')] : []),
    textDigest('Exit Boot Services Invocation'),
    textDigest('Exit Boot Services Returned with Success'),
  ]);
  const rtmr2 = registerOf(sections.flatMap((section) => [textDigest(`${section.name}\0`), section.sha384]));
  return { pcr2: hex(pcr2), rtmr1: hex(rtmr1), rtmr2: hex(rtmr2) };
}

function textDigest(text: string): Uint8Array {
  return sha384(Buffer.from(text, 'latin1'));
}

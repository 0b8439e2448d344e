// `npm test -- firmware` runs this file (docs/design/testing.md, "Real firmware"). FIRMWARE_RECORD=1 keeps the logs.
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { GcpLaunch } from '../../../src/attestation/appraisal/known-images.ts';
import { ByteSource } from '../../../src/attestation/launch/image-files/byte-source.ts';
import { EfiProgram } from '../../../src/attestation/launch/image-files/efi-program.ts';
import { measureImage } from '../../../src/cli/image/measure.ts';
import { boot } from '../../support/firmware/boot.ts';
import { CASES } from '../../support/firmware/cases.ts';
import {
  type Files,
  fillBootPartition,
  fillRootPartition,
  partitionDisk,
  tool,
  UKI_PATH,
} from '../../support/firmware/disk.ts';
import { Programs } from '../../support/firmware/programs.ts';
import { expectResult, RECORDINGS, writeRecording } from '../../support/firmware/recording.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { hex } from '../../support/vectors.ts';

const PARTS = process.env['FIRMWARE_PARTS'] ?? '';
const ROOT_MIB = 64;

function imageFolder(hash: string, files: Files): string {
  const folder = temporaryFolder({ 'auth_hash.txt': Buffer.from(`${hash}\n`) });
  partitionDisk(join(folder, 'disk.raw'), ROOT_MIB);
  fillBootPartition(join(folder, 'disk.raw'), files);
  return folder;
}

async function measure(folder: string): Promise<GcpLaunch> {
  const { json } = await measureImage(folder, { configId: true });
  return Object.values(json.known_measurements)[0][0];
}

it.each(CASES.map((each) => [each.release, each.name, each] as const))('%s %s', async (release, _name, each) => {
  const programs = new Programs(PARTS, release, temporaryFolder());
  const change = each.change(programs);
  const ownUki = each.isImage ? change.files?.[UKI_PATH] : undefined;
  const uki = Buffer.from(ownUki ?? programs.uki());
  const stubVersion = Number(/LoaderInfo: systemd-stub (\d+)/.exec(uki.toString('latin1'))?.[1]);
  const hash = hex(new EfiProgram(ByteSource.of('the UKI', uki)).authenticode().sha256);
  const launch = await measure(imageFolder(hash, { [UKI_PATH]: uki }));

  const folder = imageFolder(hash, { [UKI_PATH]: uki, ...change.files });
  const disk = join(folder, 'disk.raw');
  if (each.gets.rootFiles) fillRootPartition(disk, programs.rootFolder(), ROOT_MIB);
  if (change.withoutGpt) tool('sgdisk', '--gpttombr=1:2', disk);
  const recording = { stubVersion, image: { hash, launch }, ...(await boot(PARTS, folder, change)) };
  if (process.env['FIRMWARE_RECORD'] === '1') {
    writeRecording(each, recording);
    copyFileSync(join(PARTS, 'versions.txt'), join(RECORDINGS, 'versions.txt'));
  }
  await expectResult(each, recording);

  // Where the disk alone changes the registers, `image measure` must give no values for it.
  const isDiskAlone = change.variables === undefined && change.qemu === undefined;
  if (isDiskAlone && each.decision !== 'accepted')
    await expect(measure(folder)).rejects.toMatchObject({ code: 'REFUSED' });
});

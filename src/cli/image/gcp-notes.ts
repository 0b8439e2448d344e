// What a reader must know about the registers of a GCP disk.
import { type GcpDisk, nameFiles } from '../../attestation/launch/image-files/gcp-disk.ts';
import { NEWEST_TESTED_STUB, STUB_SINCE } from '../../attestation/launch/image-files/systemd-stub.ts';

export function gcpNotes({ stubVersion, sections, otherFiles }: GcpDisk): readonly string[] {
  const notes: string[] = [];
  if (stubVersion < STUB_SINCE.rtmr2) {
    notes.push(
      `WARNING: RTMR2 covers no command line, because the stub of systemd ${stubVersion} does not extend it. ` +
        'Whoever can add a boot entry to the VM can select another root file system, and still match these values. ' +
        `Use an image with systemd ${STUB_SINCE.rtmr2} or later.`,
    );
  } else if (!sections.some(({ name }) => name === '.cmdline')) {
    notes.push(
      'WARNING: RTMR2 covers no command line, because the kernel image has none. ' +
        "Unless its kernel or initrd fixes the root file system, the disk's owner chooses that.",
    );
  }
  if (stubVersion >= STUB_SINCE.noKernelEvent) {
    notes.push(
      `With the stub of systemd ${stubVersion}, only these values reveal an add-on. ` +
        "Where they are not listed, the disk's owner can run any code under this image's hash.",
    );
  }
  if (otherFiles.length > 0) notes.push(`No value covers these files of the boot partition: ${nameFiles(otherFiles)}.`);
  notes.push(
    'The disk does not decide mrtd. Unless you add an mrtd to each entry, only the vTPM vouches for the firmware, ' +
      'and firmware can write any of these values.',
  );
  return notes;
}

export function gcpAssumptions({ stubVersion }: GcpDisk): readonly string[] {
  const assumptions = ['the machine boots this disk with an unchanged partition table'];
  if (stubVersion < STUB_SINCE.rtmr2) assumptions.push('Linux measures into the vTPM only, and leaves RTMR2 empty');
  if (stubVersion > NEWEST_TESTED_STUB)
    assumptions.push(`the stub of systemd ${stubVersion} measures as that of ${NEWEST_TESTED_STUB}, the newest tested`);
  return assumptions;
}

// All that the owner of a disk or a VM can add to an image, with what the guest gets and what `checkImage` decides.
// docs/design/testing.md has the same table in words.
import type { Guest, Machine } from './boot.ts';
import { type Files, UKI_PATH } from './disk.ts';
import { COMMAND_LINE, type Programs, type Release } from './programs.ts';
import { loadOptions, systemdOptions } from './variables.ts';

export type Decision = 'refused by default' | 'refused with listed registers' | 'accepted';

export interface Change extends Machine {
  /** They are added to the boot partition, and may replace the UKI. */
  readonly files?: Files;
  readonly withoutGpt?: true;
}

export interface Case {
  readonly release: Release;
  readonly name: string;
  /** An honest image of its own. All other cases claim to be the plain image of their release. */
  readonly isImage?: true;
  readonly change: (programs: Programs) => Change;
  /** The differences from the plain image's guest. With `rootFiles`, the disk gets a root file system with systemd. */
  readonly gets: Partial<Guest>;
  readonly decision: Decision;
}

const PER_UKI = `${UKI_PATH}.extra.d`;
const OTHER_ROOT = 'dstack.rootfs_hash=added';
const APPENDED = `${COMMAND_LINE} ${OTHER_ROOT}`;
const REPLACED = COMMAND_LINE.replace('built', 'added');
const ADDED_COMMAND = '/usr/bin/busybox touch /run/added';
const CREDENTIAL = 'systemd.unit-dropin.report.service';
const DROP_IN = `[Service]\nExecStartPre=${ADDED_COMMAND}\n`;
/** A header, no reserved memory and an empty root node. */
const DEVICE_TREE = Buffer.from(
  `d00dfeed 00000048 00000038 00000048 00000028 00000011 00000010 00000000 00000000 00000010
   00000000 00000000 00000000 00000000 00000001 00000000 00000002 00000009`.replaceAll(/\s/g, ''),
  'hex',
);

const addedArchive = (programs: Programs): string => programs.file(programs.archive({ added: 'added' }));

function commandLineAddon(folder: string): Case['change'] {
  return (programs) => ({ files: { [`${folder}/a.addon.efi`]: programs.addon(`--cmdline=${OTHER_ROOT}`) } });
}

function archiveAddon(folder: string, option: '--initrd' | '--microcode'): Case['change'] {
  return (programs) => ({ files: { [`${folder}/a.addon.efi`]: programs.addon(option, addedArchive(programs)) } });
}

function loader(programs: Programs): Change {
  const entry = `efi /uki.efi\noptions ${REPLACED}\n`;
  return { files: { [UKI_PATH]: programs.loader(), 'uki.efi': programs.uki(), 'loader/entries/a.conf': entry } };
}

function bootEntry(): Change {
  return { variables: loadOptions('Boot', { path: UKI_PATH, commandLine: REPLACED }) };
}

/** The sections that a stub knows beyond dstack's six, one that it does not know, and bytes after the last one. */
function moreSections(programs: Programs): Change {
  const sections = ['.hwids', '.pcrpkey', '.pcrsig', '.splash', '.other'].map(
    (name) => `--section=${name}:@${programs.file(Buffer.concat([Buffer.alloc(64), Buffer.from(name)]))}`,
  );
  const deviceTree = `--devicetree=${programs.file(DEVICE_TREE)}`;
  const uki = programs.ukiWith(...sections, deviceTree, `--microcode=${addedArchive(programs)}`);
  return { files: { [UKI_PATH]: Buffer.concat([uki, Buffer.from('end')]) } };
}

function profiles(programs: Programs): Change {
  const second = programs.file(programs.addon('--profile=ID=second', `--cmdline=${REPLACED}`));
  return { files: { [UKI_PATH]: programs.ukiWith('--profile=ID=first', `--join-profile=${second}`) } };
}

type Row = Omit<Case, 'release'>;

const PLAIN: Row = { name: 'plain', isImage: true, change: () => ({}), gets: {}, decision: 'accepted' };
const MORE_SECTIONS: Row = {
  name: 'more-sections',
  isImage: true,
  change: moreSections,
  gets: { initrdFiles: ['/.extra/tpm2-pcr-public-key.pem', '/.extra/tpm2-pcr-signature.json', '/added'] },
  decision: 'accepted',
};
const COMMAND_LINE_ADDON = {
  name: 'addon-command-line-global',
  change: commandLineAddon('loader/addons'),
  gets: { commandLine: APPENDED },
};
const INITRD_ADDON = {
  name: 'addon-initrd-global',
  change: archiveAddon('loader/addons', '--initrd'),
  gets: { initrdFiles: ['/added'] },
};
const BOOT_ENTRY = { name: 'boot-entry', change: bootEntry, gets: { commandLine: REPLACED } };

const DEBIAN_12: readonly Row[] = [
  PLAIN,
  { ...COMMAND_LINE_ADDON, gets: {}, decision: 'accepted' },
  { ...BOOT_ENTRY, decision: 'accepted' },
];

const DEBIAN_13: readonly Row[] = [
  PLAIN,
  MORE_SECTIONS,
  {
    name: 'profiles',
    isImage: true,
    change: profiles,
    gets: { initrdFiles: ['/.extra/profile'] },
    decision: 'accepted',
  },
  { ...COMMAND_LINE_ADDON, decision: 'refused by default' },
  { ...INITRD_ADDON, decision: 'refused by default' },
  {
    name: 'addon-command-line-per-uki',
    change: commandLineAddon(PER_UKI),
    gets: { commandLine: APPENDED },
    decision: 'refused by default',
  },
  {
    name: 'addon-initrd-per-uki',
    change: archiveAddon(PER_UKI, '--initrd'),
    gets: { initrdFiles: ['/added'] },
    decision: 'refused by default',
  },
  {
    name: 'addon-microcode',
    change: archiveAddon(PER_UKI, '--microcode'),
    gets: { initrdFiles: ['/added'] },
    decision: 'refused by default',
  },
  {
    name: 'addon-device-tree',
    change: (programs) => ({
      files: { [`${PER_UKI}/a.addon.efi`]: programs.addon(`--devicetree=${programs.file(DEVICE_TREE)}`) },
    }),
    gets: {},
    decision: 'refused by default',
  },
  {
    name: 'credentials',
    change: () => ({ files: { [`${PER_UKI}/${CREDENTIAL}.cred`]: DROP_IN, 'loader/credentials/a.cred': 'added' } }),
    gets: {
      initrdFiles: [`/.extra/credentials/${CREDENTIAL}.cred`, '/.extra/global_credentials/a.cred'],
      rootFiles: [],
    },
    decision: 'refused with listed registers',
  },
  {
    name: 'system-extension',
    change: () => ({ files: { [`${PER_UKI}/a.sysext.raw`]: 'added' } }),
    gets: { initrdFiles: ['/.extra/sysext/a.sysext.raw'], rootFiles: [] },
    decision: 'refused with listed registers',
  },
  {
    name: 'configuration-extension',
    change: () => ({ files: { [`${PER_UKI}/a.confext.raw`]: 'added' } }),
    gets: { initrdFiles: ['/.extra/confext/a.confext.raw'], rootFiles: [] },
    decision: 'refused with listed registers',
  },
  {
    name: 'random-seed',
    change: () => ({ files: { 'loader/random-seed': Buffer.alloc(32, 1) } }),
    gets: {},
    decision: 'accepted',
  },
  { ...BOOT_ENTRY, decision: 'refused with listed registers' },
  {
    // The stub returns, because the UKI has no profile 1. The next entry's program takes the place of the kernel's event.
    name: 'boot-entry-after-failed-uki',
    change: (programs) => ({
      files: { 'kernel.efi': programs.kernel(), other: programs.initrd({ added: 'added' }) },
      variables: loadOptions(
        'Boot',
        { path: UKI_PATH, commandLine: '@1' },
        { path: 'kernel.efi', commandLine: `${REPLACED} initrd=other` },
      ),
    }),
    gets: { commandLine: `${REPLACED} initrd=other`, initrdFiles: ['/added'] },
    decision: 'refused with listed registers',
  },
  { name: 'loader', change: loader, gets: { commandLine: REPLACED }, decision: 'refused by default' },
  { name: 'no-gpt', change: () => ({ withoutGpt: true }), gets: {}, decision: 'refused by default' },
  {
    // The loader takes the place of the table's event, so the UKI is the third of four events again.
    name: 'no-gpt-loader',
    change: (programs) => ({ ...loader(programs), withoutGpt: true }),
    gets: { commandLine: REPLACED },
    decision: 'refused with listed registers',
  },
  {
    name: 'driver',
    change: (programs) => ({
      files: { 'a.efi': programs.driver() },
      variables: loadOptions('Driver', { path: 'a.efi' }),
    }),
    gets: {},
    decision: 'refused by default',
  },
  {
    name: 'system-preparation',
    change: (programs) => ({
      files: { 'a.efi': programs.application() },
      variables: loadOptions('SysPrep', { path: 'a.efi' }),
    }),
    gets: {},
    decision: 'refused by default',
  },
  {
    name: 'smbios-command-line',
    change: () => ({ qemu: ['-smbios', `type=11,value=io.systemd.stub.kernel-cmdline-extra=${OTHER_ROOT}`] }),
    gets: { commandLine: APPENDED },
    decision: 'refused with listed registers',
  },
  {
    name: 'smbios-credential',
    change: () => ({ qemu: ['-smbios', `type=11,value=io.systemd.credential.binary:${CREDENTIAL}=${btoa(DROP_IN)}`] }),
    gets: { rootFiles: ['/run/added', `/run/credentials/@system/${CREDENTIAL}`] },
    decision: 'accepted',
  },
  {
    name: 'systemd-options',
    change: () => ({
      variables: [
        systemdOptions(`systemd.run="${ADDED_COMMAND}" systemd.run_success_action=none systemd.wants=report.service`),
      ],
    }),
    gets: { rootFiles: ['/run/added'] },
    decision: 'accepted',
  },
  {
    name: 'acpi-table',
    // The table's code is `Name (ADDE, Zero)`.
    change: (programs) => ({ qemu: ['-acpitable', `sig=SSDT,oem_id=ADDED,data=${programs.file('\x08ADDE\0')}`] }),
    gets: { addedAcpiTables: ['SSDT'] },
    decision: 'accepted',
  },
];

const DEBIAN_14: readonly Row[] = [
  PLAIN,
  MORE_SECTIONS,
  { ...COMMAND_LINE_ADDON, decision: 'refused with listed registers' },
  { ...INITRD_ADDON, decision: 'refused with listed registers' },
  { ...BOOT_ENTRY, decision: 'refused with listed registers' },
  {
    name: 'extensions-global',
    change: () => ({
      files: { 'loader/extensions/a.sysext.raw': 'added', 'loader/extensions/a.confext.raw': 'added' },
    }),
    gets: {
      initrdFiles: ['/.extra/global_confext/a.confext.raw', '/.extra/global_sysext/a.sysext.raw'],
      rootFiles: [],
    },
    decision: 'refused with listed registers',
  },
];

const casesOf = (release: Release, rows: readonly Row[]): Case[] => rows.map((row) => ({ ...row, release }));

export const CASES: readonly Case[] = [
  ...casesOf('debian-13', DEBIAN_13),
  ...casesOf('debian-12', DEBIAN_12),
  ...casesOf('debian-14', DEBIAN_14),
];

import { machineShapeOf } from '../../attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../attestation/launch/acpi/tables.ts';
import { gcpRegisters, readGcpDisk } from '../../attestation/launch/image-files/gcp-disk.ts';
import { snpLaunchDigest } from '../../attestation/launch/snp-digest.ts';
import { snpMachineOf } from '../../attestation/launch/snp-document.ts';
import { assertAllowedFeatures } from '../../attestation/launch/snp-launch.ts';
import { tdxMachineOf, type TdxRegisters, tdxRegisters } from '../../attestation/launch/tdx-registers.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { FileError, readWholeFile } from '../../lib/files/read-file.ts';
import { ImageFolder } from '../../verifier/images/image-folder.ts';
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import { type ApplicationValues, type Candidate, HOTPLUG_ON, type Launches } from './application-values.ts';
import { readCompose } from './compose-file.ts';
import { withDiskFile } from './disk-file.ts';
import { hasGcpFiles, isOnlyForGcp, openGcpFolder } from './gcp-folder.ts';
import { gcpAssumptions, gcpNotes } from './gcp-notes.ts';
import { hasSecureTsc, type LaunchOptions, predictApplication } from './predict.ts';
import { releaseOf, untestedText } from './release.ts';
import { describeMachine, type MachineOptions } from './vm-config.ts';

export interface MeasureOptions extends MachineOptions, LaunchOptions {
  /** By default TDX, and SEV-SNP if the image is for it; GCP if the folder has only the files for that. */
  readonly platform?: 'tdx' | 'gcp-tdx' | 'sev-snp';
  readonly compose?: string;
}

interface Measured extends CommandResult {
  readonly json: Partial<ApplicationValues> & {
    readonly os_image_hash: string;
    readonly is_dev: boolean | null;
    readonly known_measurements: object;
    readonly unknown?: object;
    readonly assumptions?: readonly string[];
  };
}

const MAX_FILE_BYTES = 2 ** 26;
const FOR_DEVELOPMENT = 'WARNING: this is a development image, which lets the host log in. Allow it for no real keys.';
const MAY_BE_FOR_DEVELOPMENT =
  'These files do not say whether this is a development image, which lets the host log in.';

/** `dstack image measure`: what to register for an unpacked OS image, and for an application on it. */
export async function measureImage(folder: string, options: MeasureOptions): Promise<Measured> {
  try {
    if (choosesGcp(folder, options)) return await measureGcp(folder, options);
    return await measure(await ImageFolder.open(folder), options);
  } catch (error) {
    if (error instanceof VerificationError || error instanceof FileError)
      throw new CommandError('USAGE', messageChain(error));
    if (error instanceof AppraisalError) throw new CommandError('REFUSED', messageChain(error));
    throw error;
  }
}

function choosesGcp(folder: string, { platform, cpus, vmConfig }: MeasureOptions): boolean {
  if (platform === 'gcp-tdx') return true;
  if (isOnlyForGcp(folder)) {
    if (platform === undefined) return true;
    throw new CommandError('USAGE', `${folder} is an image for GCP, and lacks the files for ${platform}`);
  }
  if (hasGcpFiles(folder) && platform === undefined && cpus === undefined && vmConfig === undefined)
    throw new CommandError('USAGE', '--cpus is missing. To measure the disk for GCP instead, add --platform gcp-tdx');
  return false;
}

async function measureGcp(folder: string, { compose }: MeasureOptions): Promise<Measured> {
  if (compose !== undefined)
    throw new CommandError('USAGE', '--compose is not for images for GCP; for mr_aggregated see docs/guides/gcp.md');
  const { hash, ukiDigest, diskPath, isForDevelopment } = await openGcpFolder(folder);
  const disk = withDiskFile(diskPath, (source) => readGcpDisk(source, ukiDigest));
  const launch = gcpRegisters(disk);
  const retried = gcpRegisters(disk, 'retried');
  const notes = gcpNotes(disk);
  const assumptions = gcpAssumptions(disk);
  return {
    text: [
      ...(isForDevelopment === true ? [FOR_DEVELOPMENT, ''] : []),
      ...table([['os_image_hash', hash], ...Object.entries(launch)]),
      '',
      ...notes,
      // It is no row of the table, so that a script finds one line for each register.
      `A boot that retries its exit from boot services has RTMR1 ${retried.rtmr1}. List that in a second entry, as --json does, or such a boot is refused.`,
      ...(isForDevelopment === null ? [MAY_BE_FOR_DEVELOPMENT] : []),
      ...assumptions.map((text) => `Assumed: ${text}`),
    ],
    json: {
      os_image_hash: hash,
      is_dev: isForDevelopment,
      known_measurements: { [hash]: [launch, retried] },
      notes,
      unknown: {},
      assumptions,
    },
  };
}

async function measure(image: ImageFolder, options: MeasureOptions): Promise<Measured> {
  const release = releaseOf(await image.release());
  const compose =
    options.compose === undefined ? null : readCompose(await readWholeFile(options.compose, MAX_FILE_BYTES));
  const { vmConfig, withHotplug, hasGpus, assumed } = await describeMachine(options, hasSecureTsc(release, compose));
  const { tdx, snp, unknown } = await launchesOf(image, vmConfig, options);
  const tdxWithHotplug = tdx && withHotplug && (await tdxRegistersOf(image, withHotplug));
  const launches = entriesOf(tdx, snp && { measurement: snp });
  const predicted =
    compose &&
    predictApplication(
      { launches: { tdx, tdxWithHotplug, snp }, hash: image.hash, release, hasGpus },
      compose,
      options,
    );
  const values = predicted?.values ?? null;
  const assumptions = [
    ...(release.isUntested ? [`${untestedText(release)}, but it is launched in the same way`] : []),
    ...(tdx === null ? [] : assumed.tdx),
    ...(predicted?.assumptions ?? []),
    ...(snp === null ? [] : assumed.snp),
  ];
  const rows = [
    ['os_image_hash', image.hash],
    ...(unknown.tdx === undefined ? [] : [['registers', `unknown on TDX: ${unknown.tdx}`]]),
    ...launches.flatMap((launch) => Object.entries(launch)),
    ...(unknown.sev_snp === undefined ? [] : [['measurement', `none on SEV-SNP: ${unknown.sev_snp}`]]),
  ];
  const isForDevelopment = await image.isForDevelopment();
  return {
    text: [
      ...(isForDevelopment ? [FOR_DEVELOPMENT, ''] : []),
      ...table(rows),
      '',
      // It is no row of the table, so that a script finds one line for each register.
      ...(tdxWithHotplug === null ? [] : [`If ${HOTPLUG_ON}, RTMR0 is ${hex(tdxWithHotplug.rtmr0)}.`, '']),
      ...(values === null ? [] : valueLines(values, tdx !== null)),
      ...assumptions.map((text) => `Assumed: ${text}`),
    ],
    json: {
      os_image_hash: image.hash,
      is_dev: isForDevelopment,
      known_measurements: { [image.hash]: [...launches, ...entriesOf(tdxWithHotplug)] },
      ...values,
      unknown,
      assumptions,
    },
    status: unknown.tdx === undefined ? 0 : 1,
  };
}

/** As a file of known measurements lists them. */
function entriesOf(...launches: readonly (object | null)[]): readonly Readonly<Record<string, string>>[] {
  return launches
    .filter((launch) => launch !== null)
    .map((launch) =>
      Object.fromEntries(Object.entries(launch).map(([name, value]) => [name, hex(value as Uint8Array)])),
    );
}

/** With the reason for a platform that has none: many images are for TDX only, and SEV-SNP needs no ACPI tables. */
async function launchesOf(
  image: ImageFolder,
  vmConfig: JsonFields,
  { platform }: MeasureOptions,
): Promise<Pick<Launches, 'tdx' | 'snp'> & { readonly unknown: { readonly tdx?: string; readonly sev_snp?: string } }> {
  if (platform === 'tdx') return { tdx: await tdxRegistersOf(image, vmConfig), snp: null, unknown: {} };
  if (platform === 'sev-snp') return { tdx: null, snp: await snpDigestOf(image, vmConfig), unknown: {} };
  const digest = await snpDigestOf(image, vmConfig).catch((error: unknown) => {
    if (error instanceof AppraisalError || error instanceof VerificationError) return messageChain(error);
    throw error;
  });
  if (typeof digest === 'string')
    return { tdx: await tdxRegistersOf(image, vmConfig), snp: null, unknown: { sev_snp: digest } };
  try {
    return { tdx: await tdxRegistersOf(image, vmConfig), snp: digest, unknown: {} };
  } catch (error) {
    if (!(error instanceof AppraisalError) || error.code !== 'ACPI_TABLES_NOT_COMPUTABLE') throw error;
    return { tdx: null, snp: digest, unknown: { tdx: `${error.message} (--platform sev-snp leaves TDX out)` } };
  }
}

async function tdxRegistersOf(image: ImageFolder, vmConfig: JsonFields): Promise<TdxRegisters> {
  const machine = tdxMachineOf(vmConfig);
  const acpi = acpiDigests(machineShapeOf(vmConfig));
  return tdxRegisters(await image.tdxImage(image.hash, machine.memorySize), machine, acpi);
}

async function snpDigestOf(image: ImageFolder, vmConfig: JsonFields): Promise<Uint8Array> {
  const machine = snpMachineOf(vmConfig);
  // A verifier cannot see the features in a digest that is registered with it.
  assertAllowedFeatures(machine);
  return snpLaunchDigest(await image.snpImage(), machine);
}

/** The values of a policy as text. */
function valueLines(values: ApplicationValues, withTdx: boolean): readonly string[] {
  const { tdx, sev_snp: snp, events, candidates, with_hotplug: withHotplug, notes } = values;
  const machines = [
    ...(withTdx
      ? ([
          ['TDX, starting', tdx.starting],
          ['TDX, running', tdx.running],
        ] as const)
      : []),
    ...(snp === null ? [] : [['SEV-SNP', snp] as const]),
  ];
  const rows = machines.flatMap(([name, { mr_system: system, mr_aggregated: aggregated }]) => [
    [`mr_system (${name})`, system ?? 'unknown'],
    [`mr_aggregated (${name})`, aggregated ?? 'unknown'],
  ]);
  return [
    ...table([['compose_hash', values.compose_hash], ['app_id', values.app_id], ...rows]),
    ...[...candidates, ...withHotplug].flatMap(candidateLines),
    '',
    ...(events.length === 0 ? [] : [`TDX machines are expected to measure ${events.join(', ')}`]),
    ...notes,
  ];
}

function candidateLines({ condition, starting, running, events }: Candidate): readonly string[] {
  const rows = [
    ['mr_aggregated (TDX, starting)', starting.mr_aggregated ?? 'unknown'],
    ['mr_aggregated (TDX, running)', running.mr_aggregated ?? 'unknown'],
    ['mr_system (TDX, starting)', starting.mr_system ?? 'unknown'],
    ['mr_system (TDX, running)', running.mr_system ?? 'unknown'],
    ['events', events.join(',')],
  ];
  return ['', `If ${condition}:`, ...table(rows)];
}

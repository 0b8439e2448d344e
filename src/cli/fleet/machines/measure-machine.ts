// Computes the measurement that a machine will have, from its files and its entry in fleet.toml. MRCONFIGID is a field
// of TDX evidence that the host's VMM fills, in one of several versions of its format.
import { FormatError } from '../../../lib/errors/format-error.ts';
import { ImageFolder } from '../../../verifier/images/image-folder.ts';
import type { KmsMeasurement } from './simulated-measurement.ts';
import { measureImage } from '../../image/measure.ts';
import { releaseOf, untestedText } from '../../image/release.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { isProcessorProvider, type Shape } from '../../shared/fleet-file/fleet-schema.ts';
import { namedPath } from '../../shared/fleet-folder/named-files.ts';

export interface Measured {
  readonly composeHash: string;
  readonly measurement: string;
  /** Its measurement under the VMM of upstream dstack 0.5, if that differs. */
  readonly secondMeasurement?: string;
  /** `measurement` on a host with PCI hotplug on, which records of dstack-node 0.8 and earlier have in its place. */
  readonly withHotplug?: string;
  readonly osImage: string;
}

/**
 * True if the machine's app-compose.json can pin its key provider, and the machine still boots under every VMM
 * (notes/image-measurement.md section 7).
 */
export async function canPinProvider({ directory, isSimulated }: FleetFile, shape: Shape): Promise<boolean> {
  // The VMM of upstream dstack 0.6 starts no pinned machine without MRCONFIGID.
  if (isSimulated || isProcessorProvider(shape.key_provider) || shape.config_id === false) return false;
  const image = await ImageFolder.open(namedPath(directory, String(shape.os_image)));
  const { version } = await image.release();
  // For a pinned machine, that VMM sets version 3 of MRCONFIGID. An OS image of upstream dstack 0.5 or earlier does not
  // boot with that.
  return !/^v?0\.[0-5]\./.test(version);
}

export async function measureSimulated(fleet: FleetFile, appId: string): Promise<Measured> {
  const { computeKmsMeasurement } = await import('./simulated-measurement.ts');
  const { composeHash, mrAggregated, osImageHash } = await computeKmsMeasurement(fleet, appId);
  return { composeHash, measurement: mrAggregated, osImage: osImageHash };
}

/**
 * Computes the measurements of a machine on real hardware: under the tested VMM, and under that of upstream dstack 0.5.
 * On TDX, the older one has PCI hotplug on by default, and sets version 2 of MRCONFIGID for a pinned key provider.
 */
export async function measureReal(
  fleet: FleetFile,
  shape: Shape,
  compose: { readonly path: string; readonly hash: string },
  pinsProvider: boolean,
): Promise<Measured> {
  const first = await measure(fleet, shape, compose.path, pinsProvider ? '3' : null);
  const { withHotplug } = first;
  // The older VMM does not know the key providers of the processor.
  const unpinned = isProcessorProvider(shape.key_provider) ? undefined : withHotplug;
  const second = pinsProvider ? (await measure(fleet, shape, compose.path, '2')).mrAggregated : unpinned;
  return {
    composeHash: compose.hash,
    measurement: first.mrAggregated,
    ...(second === undefined ? {} : { secondMeasurement: second }),
    ...(withHotplug === undefined ? {} : { withHotplug }),
    osImage: first.osImageHash,
  };
}

/**
 * Computes one measurement, as `dstack image measure` would for this Compose file and this table `[machine]`.
 * @throws FormatError for a development image or an untested one, and if `[machine]` allows several measurements
 */
async function measure(
  { directory }: FleetFile,
  shape: Shape,
  composePath: string,
  configIdVersion: '2' | '3' | null,
): Promise<KmsMeasurement & { readonly withHotplug: string | undefined }> {
  const isAmd = shape.key_provider === 'sev-snp';
  const folder = namedPath(directory, String(shape.os_image));
  const release = releaseOf(await (await ImageFolder.open(folder)).release());
  if (release.isUntested && shape.events === undefined)
    throw new FormatError(
      `machine.os_image: ${untestedText(release)}, so the measurement of a KMS cannot be predicted. Upgrade dstack-node, or use a tested image. If you know which events this release measures, list them in machine.events`,
    );
  const { json } = await measureImage(folder, {
    compose: composePath,
    cpus: String(shape.cpus),
    memory: `${shape.memory}M`,
    configId: shape.config_id !== false,
    ...(configIdVersion === null ? {} : { configIdVersion }),
    ...(isAmd
      ? { platform: 'sev-snp', cpuType: String(shape.cpu_type) }
      : { platform: 'tdx', qemu: String(shape.qemu) }),
    ...(isProcessorProvider(shape.key_provider) ? {} : { keyProviderId: String(shape.key_provider) }),
    ...(shape.vm_config === undefined ? {} : { vmConfig: namedPath(directory, shape.vm_config) }),
    ...(shape.events === undefined ? {} : { events: shape.events.join() }),
  });
  if (json.is_dev)
    throw new FormatError(
      'machine.os_image is a development image, which lets the host log in. Use a production image',
    );
  const mrAggregated = (isAmd ? json.sev_snp : json.tdx?.running)?.mr_aggregated;
  const withHotplug = json.with_hotplug?.[0]?.running.mr_aggregated ?? undefined;
  if (typeof mrAggregated === 'string') return { mrAggregated, withHotplug, osImageHash: json.os_image_hash };
  const choices = json.candidates?.map(
    ({ condition, events }) => `if ${condition}: events = ${JSON.stringify(events)}`,
  );
  // The notes name options of `dstack image measure`, which are keys of [machine] here.
  const reasons = choices?.length ? choices : (json.notes ?? []).map((note) => note.replace('--', 'machine.'));
  throw new FormatError(['[machine] does not say enough to compute the measurement', ...reasons].join('\n  '));
}

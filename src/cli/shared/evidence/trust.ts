// The anchors, collateral and reference values with which a command judges the evidence of a KMS.
import { DEFAULT_AMD_KDS_URL, DEFAULT_CERTIFICATE_HOSTS } from '../../../attestation/certificate-fetcher.ts';
import { assignRoots, readRoot } from '../../../attestation/roots/given-roots.ts';
import type { InspectOptions } from '../../../attestation/verdict/inspect.ts';
import { chosen } from '../../../daemon/config/weak-choices.ts';
import { type KmsConfig, readKmsConfig, readKmsSettings } from '../../../kms/config/kms-config.ts';
import { trustsSimulatedHardware } from '../../../kms/config/trusted-hardware.ts';
import { sourceOf } from '../../../lib/config/config-files.ts';
import { valueAt } from '../../../lib/config/merge.ts';
import { MAX_ROOT_BYTES } from '../../../lib/encoding/file-sizes.ts';
import { sourcesOf } from '../../collateral/sources.ts';
import { readInput } from '../../command-io.ts';
import type { OnlinePlaces } from '../../online-sources.ts';
import { terminalIo } from '../../terminal-io.ts';
import { type FleetFile, readFleetFile } from '../fleet-file/fleet-file.ts';
import { namedPath } from '../fleet-folder/named-files.ts';
import type { ImageOptions } from './os-image.ts';

export interface Trust extends ImageOptions, Pick<InspectOptions, 'sevSnpTcbRequirements' | 'tcb'> {
  /** Files of trust anchors that replace the vendors'. */
  readonly anchors: readonly string[];
  /** A file or cache directory; null to ask `online`. */
  readonly collateral: string | null;
  readonly online: OnlinePlaces;
  /** Folders of unpacked OS images. */
  readonly imageFolders: readonly string[];
  readonly gcpProjects: readonly string[];
  /** Names as for `dstack verify --accept`. */
  readonly accept: readonly string[];
}

export const VENDORS: Trust = {
  anchors: [],
  collateral: null,
  online: { pccsUrls: [], certificateHosts: DEFAULT_CERTIFICATE_HOSTS, amdKdsUrl: DEFAULT_AMD_KDS_URL },
  imageFolders: [],
  gcpProjects: [],
  accept: [],
};

function trustOfKms(config: KmsConfig): Trust {
  const { attestation, appraisal, image, gcpProjects, nitroTpmKeyRelease } = config;
  return {
    anchors: Object.values(attestation.rootCa).flatMap((path) => path || []),
    collateral: attestation.collateralFile,
    online: attestation,
    sevSnpTcbRequirements: attestation.sevSnpTcbRequirements ?? undefined,
    tcb: appraisal,
    knownMeasurements: image.knownMeasurements,
    gcpPcr0: image.gcpFirmware,
    imageUrl: image.downloadUrl,
    imageFolders: [],
    gcpProjects,
    accept: chosen({ simulated: trustsSimulatedHardware(config), 'nitro-tpm': nitroTpmKeyRelease }),
  };
}

/** A workstation has the OS images of its fleet, so it downloads none. */
export function trustOfFleet({ config, directory, replicas }: FleetFile): Trust {
  const folders = new Set(replicas.flatMap(({ shape }) => shape.os_image ?? []));
  return { ...trustOfKms(config), imageUrl: null, imageFolders: [...folders].map((one) => namedPath(directory, one)) };
}

/** @param file the configuration of a KMS, or a fleet.toml */
export function trustOfFile(file: string): Trust {
  const document = readKmsConfig(file);
  if (valueAt(document.value, 'settings') !== undefined) return trustOfFleet(readFleetFile(file));
  return trustOfKms(readKmsSettings(document.value, sourceOf(document), process.env));
}

/** Reads the trust anchors and the collateral, and returns them with the accepted firmware as options of a verdict. */
export async function verdictOptionsOf(trust: Trust): Promise<InspectOptions> {
  const { anchors, collateral, online, sevSnpTcbRequirements, tcb = {} } = trust;
  const io = terminalIo();
  const at = new Date();
  const roots = await Promise.all(anchors.map((path) => readInput(path, io, MAX_ROOT_BYTES)));
  const explicit = assignRoots(roots.map((file, index) => readRoot(file, String(anchors[index]))));
  const sources = await sourcesOf({ collateral, online: collateral === null ? online : null }, { explicit, at }, io);
  return { at, roots, sources, sevSnpTcbRequirements, tcb };
}

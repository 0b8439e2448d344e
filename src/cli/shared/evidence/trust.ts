// The anchors, collateral and reference values with which a command judges the evidence of a KMS.
import { DEFAULT_AMD_KDS_URL, DEFAULT_CERTIFICATE_HOSTS } from '../../../attestation/certificate-fetcher.js';
import { assignRoots, readRoot } from '../../../attestation/roots/given-roots.js';
import type { InspectOptions } from '../../../attestation/verdict/inspect.js';
import { chosen } from '../../../daemon/config/weak-choices.js';
import { type KmsConfig, readKmsConfig, readKmsSettings } from '../../../kms/config/kms-config.js';
import { trustsSimulatedHardware } from '../../../kms/config/trusted-hardware.js';
import { sourceOf } from '../../../lib/config/config-files.js';
import { valueAt } from '../../../lib/config/merge.js';
import { MAX_ROOT_BYTES } from '../../../lib/encoding/file-sizes.js';
import { sourcesOf } from '../../collateral/sources.js';
import { readInput } from '../../command-io.js';
import type { OnlinePlaces } from '../../online-sources.js';
import { terminalIo } from '../../terminal-io.js';
import { type FleetFile, readFleetFile } from '../fleet-file/fleet-file.js';
import { namedPath } from '../fleet-folder/named-files.js';
import type { ImageOptions } from './os-image.js';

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

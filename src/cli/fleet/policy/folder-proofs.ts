// Proves, for a signer, what a hash or a root is. A record only says where to look: each value is computed again from
// the saved files, verified from the saved evidence, or stated in a file that people write. No secret is read.
import { aggregatedMeasurement } from '../../../attestation/wire/aggregated-measurement.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { DstackError, messageChain } from '../../../lib/errors/base.ts';
import { readCompose } from '../../image/compose-file.ts';
import { trustOfFleet } from '../../shared/evidence/trust.ts';
import { verifyRoot } from '../../shared/evidence/verify-root.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { HERE, rootFile } from '../../shared/fleet-folder/paths.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { APP_COMPOSE, firstAppId } from '../../shared/project/project.ts';
import { versionName } from '../apps/version-name.ts';
import { enclaveHash } from '../apps/versions.ts';
import { osImagesBeside, readApps, readManifestOf, type Version, versionFolder } from '../folder/apps.ts';
import { appComposeFile, type Machine, readAppComposeOf, readEvidenceOf, readMachines } from '../folder/machines.ts';
import { identityIn } from '../machines/gcp/identity.ts';
import { measurementsOf } from '../machines/machines.ts';
import { measureReal, measureSimulated } from '../machines/measure-machine.ts';
import { refused } from '../run.ts';

export interface Proof {
  /** Such as "the KMS kms-1". */
  readonly name: string;
  /** Such as "verified from machines/kms-1/evidence.json". */
  readonly source: string;
  /** Why nobody should allow it again. */
  readonly bar?: string | undefined;
}

/** Each claim of a record that has failed its check is a doubt. */
export type Answer = Proof | { readonly doubts: readonly string[] };

type Claim = readonly [name: string, check: () => Promise<Omit<Proof, 'name'>>];

interface Identity extends Omit<Proof, 'name'> {
  readonly measurements: readonly string[];
  readonly osImages: readonly string[];
  readonly devices: readonly string[];
}

function once<Key, Value>(known: Map<Key, Value>, key: Key, make: () => Value): Value {
  const value = known.get(key) ?? make();
  known.set(key, value);
  return value;
}

function firstSafeEpochOf(fleet: FleetFile): number {
  const { leak, firstSafeEpoch } = recordsOf(fleet);
  return Math.max(firstSafeEpoch, leak?.rootEpoch ?? 0);
}

async function firstProof(claims: readonly Claim[]): Promise<Answer> {
  const doubts: string[] = [];
  for (const [name, check] of claims)
    try {
      return { name, ...(await check()) };
    } catch (error) {
      if (!(error instanceof DstackError)) throw error;
      doubts.push(`It is recorded as ${name}, but ${messageChain(error)}`);
    }
  return { doubts };
}

/** Values are hex, without 0x. Each machine and each root is checked once. */
export class FolderProofs {
  readonly #fleet: FleetFile;
  /** The present ones come first. */
  readonly #machines: readonly (Machine & { readonly place: string })[];
  readonly #identities = new Map<string, Promise<Identity>>();
  readonly #roots = new Map<number, Promise<Omit<Proof, 'name'>>>();

  constructor(fleet: FleetFile) {
    this.#fleet = fleet;
    this.#machines = (['machines', 'retired'] as const).flatMap((which) =>
      readMachines(fleet, which).map((machine) => ({ ...machine, place: `${which}/${machine.name}` })),
    );
  }

  kms(value: string): Promise<Answer> {
    return firstProof(this.#ofMachines('measurements', value, measurementsOf, 'the KMS'));
  }

  async kmsDevice(value: string): Promise<Answer> {
    const verified = await firstProof(this.#ofMachines('devices', value, ({ device }) => [device], 'the host of'));
    const stating = this.#fleet.replicas.filter(({ shape }) => shape.device === value).map(({ name }) => name);
    if (stating.length === 0) return verified;
    return { name: `the host of ${stating.join(', ')}`, source: 'stated as machine.device in the fleet file' };
  }

  /** An image outlives the machines and versions that boot it, so it has no bar. */
  async osImage(value: string): Promise<Answer> {
    const ofApps = this.#fleet.apps.flatMap(({ name, kind, file }): Claim[] => {
      if (kind === 'compose') {
        const source = `stated in the dstack-app.toml beside ${file}`;
        return osImagesBeside(file).includes(value) ? [[`an OS image of ${name}`, async () => ({ source })]] : [];
      }
      return this.#ofVersions(name, value);
    });
    const found = await firstProof([
      ...this.#ofMachines('osImages', value, ({ osImage }) => [osImage], 'the OS image of'),
      ...ofApps,
    ]);
    return 'name' in found ? { name: found.name, source: found.source } : found;
  }

  version(app: string, value: string): Promise<Answer> {
    return firstProof(this.#ofVersions(app, value));
  }

  root(ca: string, k256: string): Promise<Answer> {
    const epoch = trustedRoots(this.#fleet).findIndex((one) => one.ca_pubkey === ca && one.k256_pubkey === k256);
    return firstProof(epoch < 0 ? [] : [[`root epoch ${epoch}`, () => this.#rootOf(epoch)]]);
  }

  #ofMachines(
    list: 'measurements' | 'osImages' | 'devices',
    value: string,
    recorded: (machine: Machine) => readonly unknown[],
    title: string,
  ): Claim[] {
    return this.#machines
      .filter((machine) => recorded(machine).includes(value))
      .map((machine) => [
        `${title} ${machine.name}`,
        async () => {
          const identity = await this.#identityOf(machine);
          if (!identity[list].includes(value)) throw refused(`another value is ${identity.source}`);
          return { source: identity.source, bar: identity.bar };
        },
      ]);
  }

  #identityOf(machine: Machine & { readonly place: string }): Promise<Identity> {
    const { place } = machine;
    return once(this.#identities, place, () => identityOf(this.#fleet, machine, place));
  }

  #rootOf(epoch: number): Promise<Omit<Proof, 'name'>> {
    return once(this.#roots, epoch, async () => {
      const [root, file] = [trustedRoots(this.#fleet)[epoch], rootFile(HERE, epoch)];
      if (!root?.attestation) throw refused(`${file} has no evidence`);
      const measurement = hex(aggregatedMeasurement(Buffer.from(root.attestation, 'hex')));
      const maker = await this.kms(measurement);
      if ('doubts' in maker)
        throw refused([`the folder does not account for the KMS that made it`, ...maker.doubts].join('. '));
      await verifyRoot(trustOfFleet(this.#fleet), root, [measurement]);
      return {
        source: `made by ${maker.name}, as verified from ${file}`,
        // The steps after a leak register the first root, if it never was.
        bar: epoch > 0 && epoch < firstSafeEpochOf(this.#fleet) ? 'it has leaked' : undefined,
      };
    });
  }

  #ofVersions(app: string, value: string): Claim[] {
    const versions = readApps(this.#fleet).get(app)?.versions ?? [];
    return versions
      .filter(({ composeHash }) => composeHash === value)
      .map((version) => [versionName(app, version), () => this.#versionOf(app, version)]);
  }

  async #versionOf(app: string, version: Version): Promise<Omit<Proof, 'name'>> {
    const [fleet, { composeHash }] = [this.#fleet, version];
    const entry = fleet.apps.find(({ name }) => name === app);
    if (entry?.kind === 'enclave') {
      if ((await enclaveHash(entry.file)) !== composeHash) throw refused(`${entry.file} has another hash`);
      return { source: `measured from ${entry.file}, which does not show the root that it pins` };
    }
    const [manifest, file] = [
      readManifestOf(fleet, app, version),
      `${versionFolder(HERE, app, version)}/${APP_COMPOSE}`,
    ];
    if (manifest === null) throw refused(`${file} is missing`);
    const { hash, keyProviderId } = readCompose(manifest);
    if (hex(hash) !== composeHash) throw refused(`${file} has another hash`);
    const epoch = trustedRoots(fleet).findIndex(
      ({ ca_pubkey }) => ca_pubkey !== '' && ca_pubkey === hex(keyProviderId),
    );
    if (epoch < 0) throw refused(`${file} pins no root of this folder`);
    // The folder's root counts only if it is the one that its evidence shows. An adopted root has none.
    if (trustedRoots(fleet)[epoch]?.attestation !== '') await this.#rootOf(epoch);
    return {
      source: `hashed from ${file}, which pins root epoch ${epoch}`,
      bar: epoch < firstSafeEpochOf(fleet) ? 'that root has leaked' : undefined,
    };
  }
}

/** @param place its folder within the fleet's. @throws DstackError */
async function identityOf(fleet: FleetFile, machine: Machine, place: string): Promise<Identity> {
  if (machine.isAdopted) throw refused('that machine was adopted, and the folder has neither its files nor evidence');
  const ofLeak = recordsOf(fleet).leak?.machines.includes(machine.name) ? 'it is from before the leak' : undefined;
  const bar = place.startsWith('retired/') ? 'it is retired' : ofLeak;
  if (machine.zone !== undefined) {
    const { measurement, device } = await identityIn(fleet, machine, readEvidenceOf(machine));
    const source = `verified from ${place}/evidence.json for ${place}/${APP_COMPOSE}`;
    return { measurements: [measurement], osImages: [String(machine.osImage)], devices: [device], source, bar };
  }
  const manifest = Buffer.from(readAppComposeOf(machine));
  const hash = hex(sha256(manifest));
  // A machine that has left the fleet file most likely has the shape of its successors.
  const { shape = {} } = fleet.replicas.find(({ name }) => name === machine.name) ?? fleet.replicas[0] ?? {};
  const pinsProvider = readCompose(manifest).keyProviderId.length > 0;
  const measured = fleet.isSimulated
    ? await measureSimulated(fleet, firstAppId(hash))
    : await measureReal(fleet, shape, { path: appComposeFile(machine), hash }, pinsProvider);
  const source = `computed from ${place}/${APP_COMPOSE} and the fleet file`;
  const measurements = measurementsOf(measured).concat(measured.withHotplug ?? []);
  return { measurements, osImages: [measured.osImage], devices: [], source, bar };
}

// All cases share the calling machines, and one KMS in this process whose root keys and policy the others copy.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { bootedMachine } from '../attestation/booted-machine.ts';
import { attestedIdentity, machineOf, testApp } from '../development-kms.ts';
import { hashOf, type ImageFiles, published, SMALL_IMAGE } from '../images/small-image.ts';
import { Replica, stops } from '../kms/replica.ts';
import type { ClientIdentity } from '../tls-client.ts';
import { vector } from '../vectors.ts';

/** The compose file of the agents, which is the application of all callers. */
export const COMPOSE = { manifest_version: 2, name: 'test-app', runner: 'bash', key_provider: 'kms' };
export const APP = testApp(JSON.stringify(COMPOSE));

/** Images that the policy allows, and that a KMS must download. There are more than libuv has threads. */
export const IMAGES: readonly ImageFiles[] = Array.from({ length: 6 }, (_, at) =>
  published({ ...SMALL_IMAGE, edition: Buffer.from(String(at)) }),
);

/** The names in the certificate of the services, and in that of each KMS. */
export const SERVICE_NAMES = [
  'policy',
  ...['policy', 'pccs', 'images', 'traces', 'kms', 'second.kms', 'rpc1', 'rpc2', 'rpc3'].map((name) => `${name}.test`),
];

let started: Promise<Replica> | undefined;

/** `stopAll` ends it. Its folder has `service.crt` and `service.key` for the services with TLS. */
export function origin(): Promise<Replica> {
  return (started ??= start());
}

async function start(): Promise<Replica> {
  const listen = { rpc: { address: '127.0.0.1', port: 0, alt_names: SERVICE_NAMES } };
  const replica = await Replica.onboarding([APP], { listen, endsWith: stops });
  await replica.makeKeys();
  await replica.owner.register(await replica.newest());
  const policy = JSON.parse(replica.policy) as { osImages: string[] };
  policy.osImages.push(...IMAGES.map(hashOf));
  replica.policy = JSON.stringify(policy);
  const names = `subjectAltName=${SERVICE_NAMES.map((name) => `DNS:${name}`).join()}`;
  const request = 'req -x509 -newkey ed25519 -nodes -keyout service.key -out service.crt -subj /CN=services -addext';
  execFileSync('openssl', [...request.split(' '), names], { cwd: replica.path(), stdio: 'ignore' });
  return replica;
}

/** @param model names a processor for which a KMS needs other collateral */
const machineOfModel = (model: number): EvidenceSource =>
  machineOf(APP, { fmspc: createHash('sha256').update(String(model)).digest().subarray(0, 6) });

function machineOfImage(image: ImageFiles): EvidenceSource {
  const vmConfig = { os_image_hash: hashOf(image), cpu_count: 2, memory_size: 2 ** 32, qemu_version: '9.2.1' };
  const fields = vmConfigFields(JSON.stringify(vmConfig));
  const measured = parseTdxImage(vector('images/image/measurement.tdx.cbor'));
  const registers = tdxRegisters(measured, tdxMachineOf(fields), acpiDigests(machineShapeOf(fields)));
  return bootedMachine({ app: APP, registers, vmConfig });
}

export interface Callers {
  /** Of the KMS's own platform, with an image that is in `known_measurements`. */
  readonly usual: ClientIdentity;
  /** A KMS needs other collateral for each. There are more than libuv has threads. */
  readonly ofPlatforms: readonly ClientIdentity[];
  /** A KMS needs the files of one of `IMAGES` for each. */
  readonly ofImages: readonly ClientIdentity[];
}

let made: Promise<Callers> | undefined;

/** Call it before the first case: making them keeps this process, and so the services of all cases, from answering. */
export function callers(): Promise<Callers> {
  return (made ??= origin().then(async ({ port }) => {
    const on = (machine: EvidenceSource): Promise<ClientIdentity> => attestedIdentity(port, machine);
    return {
      usual: await on(machineOf(APP)),
      ofPlatforms: await Promise.all([0, 1, 2, 3, 4].map(machineOfModel).map(on)),
      ofImages: await Promise.all(IMAGES.map(machineOfImage).map(on)),
    };
  }));
}

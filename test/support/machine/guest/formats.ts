// What the stand-ins measure, send and write. test/upstream/stand-ins.test.ts compares it with what the real programs did.
import { createHash } from 'node:crypto';
import type { Launch } from './launch.ts';

export type BootEvent = readonly [name: string, payload?: Uint8Array | string];

export interface AppCompose {
  readonly manifest_version?: number | string;
  readonly docker_compose_file: string;
  readonly key_provider?: string;
  readonly key_provider_id?: string;
  readonly gateway_enabled?: boolean;
  readonly no_instance_id?: boolean;
  readonly allowed_envs?: readonly string[];
  readonly storage_fs?: string;
  readonly requirements?: { readonly unsafe_allow_disk_migration?: boolean };
}

export interface Identity {
  readonly composeFile: string;
  readonly appId: Buffer;
  readonly instanceId: Buffer;
}

/** What the events tell about the keys of a boot. */
export interface KeyFacts {
  readonly provider: { readonly name: string; readonly id: string };
  readonly osImageHash?: string;
  readonly mrKms?: Uint8Array;
  readonly epochs?: { readonly app_epoch: number };
}

const sha256 = (data: string): Buffer => createHash('sha256').update(data).digest();
const when = (isMeasured: boolean, event: BootEvent): BootEvent[] => (isMeasured ? [event] : []);

export function eventsBeforeKeys(release: Launch['release'], identity: Identity): readonly BootEvent[] {
  const { composeFile, appId, instanceId } = identity;
  const { no_instance_id } = JSON.parse(composeFile) as AppCompose;
  return [
    ['system-preparing'],
    ['app-id', appId],
    ['compose-hash', sha256(composeFile)],
    ...when(release !== '0.5', ['gpu-policy-hash', sha256('{}')]),
    ['instance-id', no_instance_id === true ? '' : instanceId],
    ['boot-mr-done'],
  ];
}

export function eventsBeforeDisk(release: Launch['release'], keys: KeyFacts, storageFs = 'zfs'): readonly BootEvent[] {
  const appEpoch = Buffer.alloc(4);
  appEpoch.writeUInt32BE(keys.epochs?.app_epoch ?? 0);
  return [
    ...when(release === '0.5' && keys.mrKms !== undefined, ['mr-kms', keys.mrKms ?? '']),
    ...when(keys.osImageHash !== undefined, ['os-image-hash', Buffer.from(keys.osImageHash ?? '', 'hex')]),
    ['key-provider', JSON.stringify(keys.provider)],
    ...when(keys.epochs !== undefined, ['app-epoch', appEpoch]),
    ['storage-fs', storageFs],
    ...when(release !== '0.5', ['storage-encrypted', '1']),
  ];
}

/** The fields of `GetAppKey` that dstack 0.5 lacks. Upstream's clients write an unset field as `null`. */
export function keyRequestFields(epochs: { root_epoch?: number; app_epoch?: number | undefined }): object {
  return { root_epoch: epochs.root_epoch ?? null, app_epoch: epochs.app_epoch ?? null, launch_ticket: '' };
}

/** The VMM's document of version 3 (notes/attestation.md section 5.5). */
export function mrConfigDocument({ composeFile, appId, instanceId }: Identity, appEpoch?: number): string {
  const compose = JSON.parse(composeFile) as AppCompose;
  return JSON.stringify({
    app_epoch: appEpoch,
    app_id: appId.toString('hex'),
    compose_hash: sha256(composeFile).toString('hex'),
    init_script_hashes: Number(compose.manifest_version) >= 3 ? [] : undefined,
    instance_id: compose.no_instance_id === true ? undefined : instanceId.toString('hex'),
    key_provider: compose.key_provider,
    key_provider_id: compose.key_provider_id || undefined,
    version: 3,
  });
}

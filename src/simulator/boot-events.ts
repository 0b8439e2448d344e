import { appEpochPayload } from '../attestation/evidence/app-epoch.ts';
import type { RuntimeEvent } from '../attestation/evidence/attestation.ts';

/** The application facts that boot provisioning measures. */
export interface DevelopmentApp {
  /** 20 bytes. */
  readonly appId: Uint8Array;
  /** SHA-256 of app-compose.json, 32 bytes. */
  readonly composeHash: Uint8Array;
  /** 20 bytes, or empty for an application without instance ids. */
  readonly instanceId: Uint8Array;
  /** Source of the keys; null while provisioning has not reached that step, which emits the later events itself. */
  readonly keyProvider: { readonly name: string; readonly id: string } | null;
  /** Measured after the key provider, and on SEV-SNP at launch; missing for a guest that measures none. */
  readonly appEpoch?: number | undefined;
  /** e.g. `zfs`; read only when there is a key provider. */
  readonly storageFs: string;
  /** Payload of the event `gpu-attestation`; missing on a machine without GPUs. */
  readonly gpuEvent?: Uint8Array | undefined;
}

/**
 * The boot-time run-time events in their order: up to `boot-mr-done` without a key provider, through
 * `system-ready` with one (notes/attestation.md section 2.4).
 * @throws TypeError for an identity of the wrong length
 */
export function bootEvents(app: DevelopmentApp, version: 1 | 2): RuntimeEvent[] {
  if (app.appId.length !== 20) throw new TypeError('appId must be 20 bytes');
  if (app.composeHash.length !== 32) throw new TypeError('composeHash must be 32 bytes');
  if (app.instanceId.length !== 20 && app.instanceId.length !== 0)
    throw new TypeError('instanceId must be 20 bytes or empty');
  const list: (readonly [string, Uint8Array | string])[] = [
    ['system-preparing', ''],
    ['app-id', app.appId],
    ['compose-hash', app.composeHash],
    ...(app.gpuEvent === undefined ? [] : [['gpu-attestation', app.gpuEvent] as const]),
    ['instance-id', app.instanceId],
    ['boot-mr-done', ''],
  ];
  if (app.keyProvider !== null) {
    const { name, id } = app.keyProvider;
    list.push(['key-provider', JSON.stringify({ name, id })]);
    if (app.appEpoch !== undefined) list.push(['app-epoch', appEpochPayload(app.appEpoch)]);
    list.push(['storage-fs', app.storageFs], ['system-ready', '']);
  }
  return list.map(([event, payload]) => ({
    event,
    payload: typeof payload === 'string' ? new Uint8Array(Buffer.from(payload, 'utf8')) : payload,
    version,
  }));
}

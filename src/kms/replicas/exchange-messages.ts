// The messages of KMS.ExchangeEpochs, and their MACs (spec/replicas.md section 4).
// A *record* is an application's app epoch and leak. A KMS's *journal* has an application id for each change of a
// record.
import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import type { RequestOf, ResponseOf } from '../../client/messages.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { versionNames } from '../epochs/app-leak.ts';
import type { AppEntry, ServedEpochs } from '../epochs/served-epochs.ts';
import type { RootEpoch } from '../keys/root-keys.ts';

/**
 * The bytes of JSON that the applications in one message may take. Requests are small, because a larger one would queue
 * behind the large requests of unauthenticated callers.
 */
export const ROOM = { request: 12 * 1024, response: 512 * 1024, found: 256 * 1024 };
/** Bytes of JSON that one application takes at most, without its versions. */
const APP_BYTES = 136;
const MAX_UINT32 = 0xffff_ffff;

// kms.proto explains the fields of these messages.
export interface SentApp {
  readonly appId: Uint8Array;
  readonly appEpoch: number;
  readonly hasLeak: boolean;
  readonly leakedAppEpoch: number;
  readonly leakedVersions: Uint8Array;
}

/** The fields that a request and a response share. */
interface Changes {
  readonly journal: Uint8Array;
  readonly position: number;
  readonly apps: SentApp[];
}

export interface ExchangeRequest extends Changes {
  readonly rootEpoch: number;
  readonly nonce: Uint8Array;
  readonly wanted: string[];
}

export interface ExchangeResponse extends Changes {
  readonly hasMore: boolean;
  readonly found: SentApp[];
  readonly unlistedPolicy: Uint8Array;
}

export type WithMac<Message> = Message & { readonly mac: Uint8Array };

/** Returns the current records of the applications in the journal from `position` on, until they fill `room` bytes. */
export function changesFrom(served: ServedEpochs, position: number, room: number): SentApp[] {
  const appIds = served.journal.slice(position, position + room / APP_BYTES);
  const records = appIds.map((appId) => [appId, served.recordOf(appId)] as const);
  return sentApps(records, room);
}

/** Converts records for a message. It stops after the record that has filled `room` bytes. */
export function sentApps(records: readonly AppEntry[], room: number): SentApp[] {
  const apps: SentApp[] = [];
  for (const [appId, { appEpoch, leak }] of records) {
    const versions = leak?.versions.join('') ?? '';
    apps.push({
      appId: Buffer.from(appId, 'hex'),
      appEpoch,
      hasLeak: leak !== undefined,
      leakedAppEpoch: leak?.appEpoch ?? 0,
      leakedVersions: Buffer.from(versions, 'hex'),
    });
    room -= APP_BYTES + versions.length;
    if (room <= 0) break;
  }
  return apps;
}

/** Converts the applications of a message back into records, each with its application id in hex. */
export function recordsIn(apps: readonly SentApp[]): AppEntry[] {
  return apps.map(({ appId, appEpoch, hasLeak, leakedAppEpoch, leakedVersions }) => [
    hex(appId),
    { appEpoch, leak: hasLeak ? { appEpoch: leakedAppEpoch, versions: versionNames(leakedVersions) } : undefined },
  ]);
}

export function requestMac(root: RootEpoch, request: ExchangeRequest): Uint8Array {
  return macOf(root, ['request', request.rootEpoch, hex(request.nonce), request.wanted], request);
}

/** This MAC covers the request's MAC, and with it the nonce, so a response cannot be replayed. */
export function responseMac(root: RootEpoch, macOfRequest: Uint8Array, response: ExchangeResponse): Uint8Array {
  const { hasMore, found, unlistedPolicy } = response;
  return macOf(root, ['response', hex(macOfRequest), hasMore, found.map(appRow), hex(unlistedPolicy)], response);
}

/** Compares a received MAC with the expected one in constant time. */
export function isMac(given: Uint8Array, expected: Uint8Array): boolean {
  return given.length === expected.length && timingSafeEqual(given, expected);
}

export function requestJson(request: WithMac<ExchangeRequest>): RequestOf<'ExchangeEpochs'> {
  return {
    root_epoch: request.rootEpoch,
    nonce: hex(request.nonce),
    journal: hex(request.journal),
    position: request.position,
    apps: request.apps.map(appJson),
    wanted: request.wanted,
    mac: hex(request.mac),
  };
}

/** Reads a response. @throws the error of `fields`, unless a holder of `root` has written it for this request */
export function readResponse(
  fields: ResponseOf<'ExchangeEpochs'>,
  root: RootEpoch,
  macOfRequest: Uint8Array,
): ExchangeResponse {
  const appsIn = (name: 'apps' | 'found'): SentApp[] =>
    fields.objects(name, ROOM.response / APP_BYTES).map((app) => ({
      appId: app.hex('app_id', 20),
      appEpoch: app.integer('app_epoch', MAX_UINT32),
      hasLeak: app.boolean('has_leak', false),
      leakedAppEpoch: app.integer('leaked_app_epoch', MAX_UINT32),
      leakedVersions: app.hex('leaked_versions', null),
    }));
  const response = {
    journal: fields.hex('journal', null),
    position: fields.integer('position', MAX_UINT32),
    hasMore: fields.boolean('has_more', false),
    apps: appsIn('apps'),
    found: appsIn('found'),
    unlistedPolicy: fields.hex('unlisted_policy', null),
  };
  if (!isMac(fields.hex('mac', null), responseMac(root, macOfRequest, response)))
    throw fields.refusal(
      'mac',
      'is wrong: the response was not made with the root key of this KMS, was changed on the way, or answers another request',
    );
  return response;
}

const appJson = (app: SentApp) => ({
  app_id: hex(app.appId),
  app_epoch: app.appEpoch,
  has_leak: app.hasLeak,
  leaked_app_epoch: app.leakedAppEpoch,
  leaked_versions: hex(app.leakedVersions),
});
/** The values of an application in the order in which a MAC covers them. */
const appRow = (app: SentApp): unknown[] => Object.values(appJson(app));

const macKey = perObject(({ k256 }: RootEpoch) =>
  Buffer.from(hkdfSync('sha256', k256.scalar, 'dstack-epoch-exchange-v1', '', 32)),
);

/** Computes the MAC over `head`, which are the fields of only a request or only a response, and the fields of both. */
function macOf(root: RootEpoch, head: readonly unknown[], { journal, position, apps }: Changes): Uint8Array {
  const text = JSON.stringify([...head, hex(journal), position, apps.map(appRow)]);
  return createHmac('sha256', macKey(root)).update(text).digest();
}

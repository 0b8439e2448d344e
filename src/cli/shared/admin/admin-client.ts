import {
  create,
  type DescMessage,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf';
import { Admin, type FetchRootEpochsRequest } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { saysNoSuchMethod } from '../../../client/upstream-sentences.ts';
import { adminSocketOf, adminTokenIn } from '../../../kms/config/admin-config.ts';
import { sourceOf } from '../../../lib/config/config-files.ts';
import { readKmsConfig } from '../../../kms/config/kms-config.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { ConfigError } from '../../../lib/errors/config-error.ts';
import { KeptConnection } from '../../../http/client/kept-connection.ts';
import { readPrpcResponse } from '../../../http/client/prpc-response.ts';
import { ServerNotTrusted } from '../../../http/client/unpooled.ts';
import { REPLICA_HEADER } from '../../../http/one-replica.ts';
import { BINARY_TYPE, callUrl } from '../../call-url.ts';
import { adminAuthority } from './admin-trust.ts';
import { chosenKmsConfig, wantsDevelopmentKms } from './chosen-config.ts';
import { binaryErrorIn, decodeResponse, encodeRequest } from './prpc-messages.ts';

/** Milliseconds. */
const CALL_MS = 10_000;
const MAX_ANSWER = 16 * 1024 * 1024;
const SECRET_FIELDS: readonly (keyof FetchRootEpochsRequest)[] = ['sourceToken', 'launchTicket'];

export interface AdminPlace {
  /** Configuration of the KMS, as for `dstack kms`; null for the default files. */
  readonly config: string | null;
  /** `unix:<path>` or an http URL; null for the socket in that configuration. */
  readonly address: string | null;
  /** For an http URL; null for none, and missing for that of DSTACK_KMS_ADMIN_TOKEN. */
  readonly token?: string | null;
  /** File with the CA of an https URL; null or missing for the system's. */
  readonly rootCa?: string | null;
  /** Told once when that CA is a retired root. */
  readonly warn?: (text: string) => void;
  /** The id that the main port has shown. If it is missing, the first response decides. */
  readonly replica?: string;
}

/** Another process has answered than the one that the calls are for. */
export class OtherReplica extends CommandError {
  constructor(address: string) {
    super(
      'UNAVAILABLE',
      `${address} leads to several KMSs or to another one than expected, or the KMS has restarted: name the admin port of one replica, and run the command again`,
    );
  }
}

/**
 * One call of the Admin service. All calls go to one replica. A log takes thousands of calls of `ReadAuditLog`, so those
 * share a connection unless they overlap, and their pages travel in protobuf. Any other call has a connection of its own,
 * and is never sent twice.
 * @throws CommandError
 */
export type AdminCall = <I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  request?: MessageInitShape<I>,
  timeoutMs?: number,
) => Promise<MessageShape<O>>;

/** @throws CommandError USAGE when it is not known where the KMS listens, or the token cannot be sent */
export function createAdminCall({
  config,
  address,
  token = adminTokenIn(process.env),
  rootCa = null,
  warn,
  replica,
}: AdminPlace): AdminCall {
  if (/[^\t -~\x80-\xff]/.test(token ?? ''))
    throw new CommandError(
      'USAGE',
      'the admin token has a line end or another character that no HTTP header can hold: check DSTACK_KMS_ADMIN_TOKEN, or the file of the token',
    );
  const place = address ?? `unix:${configuredSocket(chosenKmsConfig(config))}`;
  const socket = place.startsWith('unix:') ? place.slice('unix:'.length) : null;
  const origin = socket === null ? place : 'http://localhost';
  if (!/^https?:\/\//.test(origin) || !URL.canParse(origin))
    throw new CommandError('USAGE', `${place} is neither unix:<path> nor an http URL`);
  let hasWarned = false;
  const warnOnce = (text: string): void => {
    if (!hasWarned) warn?.(text);
    hasWarned = true;
  };
  let expected: string | null | undefined = replica;
  const logConnection = new KeptConnection();
  return async (rpc, request, timeoutMs = CALL_MS) => {
    const method = rpc.name;
    const readsLog = method === Admin.method.readAuditLog.name;
    const isPage = readsLog && Boolean(Reflect.get(request ?? {}, 'file'));
    const url = new URL(`/prpc/Admin.${method}${isPage ? '' : '?json'}`, origin);
    const secrets = [token, url.password, ...SECRET_FIELDS.map((name): unknown => Reflect.get(request ?? {}, name))];
    const answer = await callUrl(url, {
      authority: adminAuthority(url, rootCa, secrets.some(Boolean), warnOnce),
      message: isPage ? toBinary(rpc.input, create(rpc.input, request)) : encodeRequest(rpc, request),
      kept: readsLog ? logConnection : null,
      socket,
      headers: {
        ...(token !== null && { 'x-admin-token': token }),
        // If the first response had no id, as from a proxy, every KMS refuses the further calls.
        ...(expected !== undefined && { [REPLICA_HEADER]: expected ?? 'none' }),
      },
      timeoutMs,
      maxAnswer: MAX_ANSWER,
    }).catch((cause: unknown) => {
      if (cause instanceof CommandError && address === null && wantsDevelopmentKms(config))
        throw new CommandError(cause.code, `${cause.message}. If dstack dev has stopped, start it again`);
      if (!(cause instanceof ServerNotTrusted)) throw cause;
      const advice = rootCa === null ? 'name its CA with --root-ca' : `it is not the KMS of ${rootCa}`;
      throw new CommandError(
        'REFUSED',
        `nothing was sent to ${url.origin}, which is not trusted (${cause.message}): ${advice}`,
      );
    });
    const shown = socket === null ? url.origin : place;
    // A refusal that comes before the method, such as that of the token, is JSON in any case.
    const isBinary = isPage && answer.contentType === BINARY_TYPE;
    const { fields, error } = isBinary
      ? { fields: answer.body, error: answer.status === 200 ? null : binaryErrorIn(answer.body) }
      : readPrpcResponse(answer.body);
    // Other errors without an id may be those of a proxy, which say nothing of the KMS behind it.
    if (answer.replica !== null || answer.status === 200 || (answer.status === 400 && error !== null)) {
      if (expected === undefined) expected = answer.replica;
      if (answer.replica !== expected) throw new OtherReplica(shown);
    }
    if (answer.status === 401)
      throw new CommandError(
        'REFUSED',
        `${shown} wants the token of administrators: ${token === null ? 'set DSTACK_KMS_ADMIN_TOKEN' : 'DSTACK_KMS_ADMIN_TOKEN has another, or one that is too short'}`,
      );
    if (answer.status === 200) {
      // An empty result is sent as `null`.
      const isEmpty = rpc.output.fields.length === 0 && Buffer.from(answer.body).toString() === 'null';
      if (fields !== null || isEmpty) return decodeResponse(rpc, fields ?? {});
      throw new CommandError(
        'UNAVAILABLE',
        `the answer is not that of a KMS, so ${method} may not have been carried out`,
      );
    }
    // An admin port would name a method that it lacks without the prefix (notes/prpc.md).
    if (error === null ? answer.status === 404 : saysNoSuchMethod(error, `Admin.${method}`))
      throw new CommandError(
        'USAGE',
        `${shown} is not the admin port of a KMS: give the port or the socket that core.admin names`,
      );
    const hint = answer.status === 400 && socket === null && url.protocol === 'http:' ? '; try https://' : '';
    throw new CommandError('REFUSED', error ?? `the answer has status ${answer.status}${hint}`);
  };
}

function configuredSocket(config: string | null): string {
  try {
    const document = readKmsConfig(config);
    const socket = adminSocketOf(document.value, sourceOf(document));
    if (socket !== null) return socket;
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new CommandError('USAGE', `where is the KMS? Give its configuration with --config. ${error.message}`);
  }
  throw new CommandError('USAGE', 'core.admin.socket is empty: give the address of the KMS with --admin');
}

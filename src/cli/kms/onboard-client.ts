import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readPrpcResponse } from '../../http/client/prpc-response.ts';
import { callUrl, type UrlAnswer } from '../call-url.ts';
import { decodeResponse, encodeRequest } from '../shared/admin/prpc-messages.ts';

/** Milliseconds. Bootstrap takes evidence from the hardware, and asks the policy. */
const CALL_MS = 60_000;
const HEALTH_MS = 5_000;
const MAX_ANSWER = 2 * 1024 * 1024;

/** The address of a KMS as people write it: with or without `http://`. @throws CommandError USAGE */
export function kmsUrl(text: string): URL {
  const url = /^https?:\/\//i.test(text) ? text : `http://${text}`;
  if (!URL.canParse(url)) throw new CommandError('USAGE', `${text} is no address of a KMS`);
  return new URL(url);
}

/** One call of the Onboard service. @throws CommandError REFUSED, UNAVAILABLE */
export async function callOnboard<I extends DescMessage, O extends DescMessage>(
  kms: URL,
  method: DescMethodUnary<I, O>,
  request?: MessageInitShape<I>,
): Promise<MessageShape<O>> {
  const answer = await ask(new URL(`/prpc/Onboard.${method.name}?json`, kms), encodeRequest(method, request));
  const isEmpty = answer.status === 200 && method.output.fields.length === 0;
  return decodeResponse(method, isEmpty ? {} : fieldsOf(answer));
}

/** `GET /finish`. @throws CommandError REFUSED, UNAVAILABLE */
export async function callFinish(kms: URL): Promise<void> {
  const answer = await ask(new URL('/finish', kms), null);
  if (answer.status !== 200) fieldsOf(answer);
}

async function ask(url: URL, message: object | null): Promise<UrlAnswer> {
  const asked = callUrl(url, { message, timeoutMs: CALL_MS, maxAnswer: MAX_ANSWER });
  // A KMS that has its keys answers plain HTTP with a sentence, and older ones close the connection.
  const isOther = await asked.then(
    ({ status, body }) => status === 400 && readPrpcResponse(body).fields === null,
    () => true,
  );
  const secure = secureUrl(url);
  if (isOther && (await isServing(secure)))
    throw new CommandError('REFUSED', `onboarding is over: this KMS has its keys and serves ${secure.origin}`);
  return asked;
}

/** Where the KMS is after onboarding: the same port, with TLS. */
export function secureUrl(kms: URL): URL {
  return new URL(kms.origin.replace(/^http:/, 'https:'));
}

export async function isServing(secure: URL): Promise<boolean> {
  return callUrl(new URL('/health', secure), { timeoutMs: HEALTH_MS, maxAnswer: MAX_ANSWER }).then(
    ({ status }) => status === 200,
    () => false,
  );
}

function fieldsOf({ status, body }: UrlAnswer): Readonly<Record<string, unknown>> {
  const { fields, error } = readPrpcResponse(body);
  if (status === 200 && fields !== null) return fields;
  throw new CommandError(
    'REFUSED',
    error ?? `the answer has status ${status}: this is no KMS in onboard mode; one that has its keys serves https`,
  );
}

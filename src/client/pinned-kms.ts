// The calls of pinned-call.ts with the generated messages, for commands. The client library does without this file,
// which loads the protobuf runtime.
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { decodePrpcJson } from '../http/prpc/decode-json.ts';
import { encodePrpcJson } from '../http/prpc/encode-json.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import type { KmsMethod } from './messages.ts';
import { openPinnedCall } from './pinned-call.ts';

export interface PinnedKms {
  /** The secp256k1 key of the pinned root, 33 bytes. */
  readonly signer: Uint8Array;
  /** A field that is missing or null has its default. @throws KmsClientError */
  readonly call: <Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request?: MessageInitShape<Input>,
  ) => Promise<MessageShape<Output>>;
}

/** Takes the arguments of `openPinnedCall`, and makes its checks. @throws KmsClientError */
export async function openPinnedKms(...target: Parameters<typeof openPinnedCall>): Promise<PinnedKms> {
  const { signer, call } = await openPinnedCall(...target);
  return {
    signer,
    async call({ name, input, output }, request) {
      const body = request === undefined ? null : (JSON.parse(encodePrpcJson(input, request)) as object | null);
      const fields = await call(name as KmsMethod, body ?? {});
      const json = Object.fromEntries(fields.keys.map((key) => [key, fields.value(key as never)]));
      try {
        return decodePrpcJson(output, JSON.stringify(json));
      } catch {
        // The error of the decoder would quote the response.
        throw new KmsClientError('KMS_ANSWER_INVALID', `${name}: the response is no ${output.name}`);
      }
    },
  };
}

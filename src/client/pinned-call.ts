// Public calls of a KMS from a machine without a TEE, which trusts nothing but a pinned root.
import { defaultRoute } from '../http/client/route.ts';
import { allowChecksWithoutBinding } from '../lib/crypto/secp256k1-choice.ts';
import { equalBytes } from '../lib/encoding/bytes.ts';
import { JsonFields } from '../lib/encoding/json-fields.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { checkMeta, checkSealingKey, type KmsResponse } from './kms-anchors.ts';
import { checkKmsUsage, checkRootPin, onlyRoot } from './kms-server-trust.ts';
import { prpcUrl } from './provision.ts';
import { prpcCall } from './prpc-call.ts';
import { raTlsConnect } from './ra-tls-connect.ts';
import type { KmsMethod, RequestOf, ResponseOf } from './messages.ts';

export interface PinnedCall {
  /** The secp256k1 key of the pinned root, 33 bytes. */
  readonly signer: Uint8Array;
  readonly call: <Name extends KmsMethod>(method: Name, body?: RequestOf<Name>) => Promise<ResponseOf<Name>>;
}

/**
 * The pin names the root CA, and public keys are signed by the secp256k1 root. So that one must be listed in a
 * certificate of the KMS under the pinned CA. Where that lists none, as upstream's does, only the TLS key vouches for it.
 * @param pin SubjectPublicKeyInfo of the root CA
 * @param mayBeRetired true to accept a root that applications stay on
 * @param known as for `checkSealingKey`
 * @throws KmsClientError
 */
export async function openPinnedCall(
  url: string,
  pin: Uint8Array,
  mayBeRetired = false,
  known: readonly Uint8Array[] | null = null,
): Promise<PinnedCall> {
  const kms = { url, askedRoot: mayBeRetired ? pin : undefined };
  const unchecked: ResponseOf<'GetMeta'> = (await call(kms, null, 'GetMeta')).fields;
  const root = onlyRoot(unchecked.string('ca_cert'));
  if (!equalBytes(checkRootPin(root, null), pin))
    throw new KmsClientError(
      'KMS_NOT_TRUSTED',
      `the current root of ${url} is not the pinned one: it is another KMS, the pinned root is not active yet, or its root was rotated and the new one must be pinned`,
    );
  const checked = async (method: KmsMethod, body: object = {}): Promise<JsonFields> => {
    const response = await call(kms, root, method, body);
    if (method === 'GetMeta') checkMeta(response, pin);
    if (method === 'GetSealedEnvPubKey') {
      await allowChecksWithoutBinding();
      checkSealingKey(response, Buffer.from(String((body as RequestOf<typeof method>).app_id), 'hex'), known);
    }
    return response.fields;
  };
  const meta: ResponseOf<'GetMeta'> = await checked('GetMeta');
  return { signer: meta.hex('k256_pubkey', 33), call: checked };
}

async function call(
  { url, askedRoot }: { readonly url: string; readonly askedRoot: Uint8Array | undefined },
  rootPem: string | null,
  method: KmsMethod,
  body = {},
): Promise<KmsResponse<JsonFields>> {
  let roots: KmsResponse<unknown>['roots'] = null;
  const { host, hostname, port, pathname } = new URL(prpcUrl(url));
  const signal = AbortSignal.timeout(30_000);
  const { socket } = await raTlsConnect({
    host: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port || 443),
    trust: { rootPem, check: async (certificate) => ((roots = checkKmsUsage(certificate)), null) },
    askedRoot,
    client: null,
    openTransport: defaultRoute(),
    connectTimeoutMs: 10_000,
    signal,
  });
  const response = await prpcCall({ socket, keepOpen: false, host, path: `${pathname}/${method}`, body, signal });
  return {
    fields: new JsonFields(response, method, (detail) => new KmsClientError('KMS_ANSWER_INVALID', detail)),
    roots,
  };
}

import { hkdfSha256 } from '../../lib/crypto/hkdf.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { admit } from '../admission/admit.ts';
import type { KeyEpochs, KeyNames } from '../authorization/app-authorizer.ts';
import type { AppKeyRequest, ReleaseDependencies } from './release-app-key.ts';

const MAX_NAME_BYTES = 256;

export interface NamedKeyDependencies extends ReleaseDependencies {
  readonly names: KeyNames;
}

export interface NamedKeyRequest extends Omit<AppKeyRequest, 'apiVersion' | 'vmConfig'> {
  readonly name: string;
}

export interface NamedKey extends KeyEpochs {
  /** 32 bytes. */
  readonly key: Uint8Array;
}

/**
 * GetKey: version 1 of the key `name` of the caller's application, 32 bytes. The guest agent inside that application
 * returns the same bytes for GetKey(path = name) (spec/api.md section 2.1).
 * @throws ServiceError INVALID_ARGUMENT (name), KEY_NOT_FOUND; what `admit` throws, in the context "App not allowed";
 *   what `ReleaseLog` throws
 */
export async function releaseNamedKey(
  { name, peer, client, ...caller }: NamedKeyRequest,
  { self, rules, keyring, names, releases }: NamedKeyDependencies,
): Promise<NamedKey> {
  const context = keyNameBytes(name);
  await self.check();
  const request = {
    ...caller,
    isPinned: client === 'pinned',
    vmConfig: '',
    view: 'runtime',
    operation: 'app_get_key',
  } as const;
  const admission = await admit(request, rules).catch((error: unknown) => {
    throw withContext(error, 'App not allowed');
  });
  const { bootInfo, keyEpochs } = admission;
  if (!(await names.exists(bootInfo.appId, name)))
    throw new ServiceError('KEY_NOT_FOUND', 'no key of that name exists for the application');
  await releases.append({ method: 'GetKey', peer, verified: caller.verified, admission, keyName: name, client });
  const { key } = keyring.at(keyEpochs.rootEpoch).deriver.k256(Buffer.from(bootInfo.appId, 'hex'), keyEpochs.appEpoch);
  return { key: hkdfSha256(key.scalar, [context]), ...keyEpochs };
}

/**
 * Checks the name of a requested key: 1 to 256 bytes of UTF-8 without control characters (spec/api.md section 2.1).
 * Returns its bytes, which are the derivation context.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function keyNameBytes(name: string): Uint8Array {
  // A lone surrogate has no UTF-8 form; encoding it would silently give the key of another name.
  if (!name.isWellFormed()) throw invalidArgument('name is not valid Unicode');
  const bytes = Buffer.from(name, 'utf8');
  if (bytes.length === 0 || bytes.length > MAX_NAME_BYTES)
    throw invalidArgument(`name must be 1 to ${MAX_NAME_BYTES} bytes of UTF-8, got ${bytes.length}`);
  if (/\p{Cc}/u.test(name)) throw invalidArgument('name must not contain control characters');
  return bytes;
}

import { Recent } from '../lib/async/recent.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { ServiceError } from '../lib/errors/service-error.ts';

/** The only key names of the application; undefined for any. */
type Names = readonly string[] | undefined;

/**
 * Hands on `key` if the application may use `name`.
 * @throws ServiceError KEY_NOT_FOUND, RESOURCE_EXHAUSTED; as the question to the KMS
 */
export type IfDeclared = <Key>(name: string, key: Key) => Promise<Key>;

/** Milliseconds between questions to the KMS, each of which costs a quote and an audit record. */
const ASK_MS = 5_000;

/** Calls that may wait for a slow KMS. More would take the places of calls for declared names. */
const MAX_WAITING = 64;

const UNDECLARED = "the policy does not list this name in the application's declaredKeys";

/**
 * Enforces `declaredKeys` (spec/api.md section 2.1). A name that is known needs no KMS. Before any other is refused the
 * KMS is asked again, so that an operator who adds the name need not restart the application. A name that was
 * served stays until the restart: otherwise any mistyped name could end it, long after the edit.
 */
export function createIfDeclared(atBoot: Names, askKms: () => Promise<Names>): IfDeclared {
  let names = atBoot && new Set(atBoot);
  const allows = (name: string): boolean => names?.has(name) ?? true;
  // A failure is kept as long as an answer, so that a caller who retries cannot flood the KMS.
  const asked = new Recent(() => Promise.allSettled([askKms()]), { maxAgeMs: ASK_MS });
  let waiting = 0;
  return async (name, key) => {
    if (allows(name)) return key;
    if (waiting >= MAX_WAITING)
      throw new ServiceError('RESOURCE_EXHAUSTED', 'too many calls for undeclared key names wait for the KMS');
    waiting++;
    const [answer] = await asked.get().finally(() => waiting--);
    if (answer.status === 'rejected') throw answer.reason;
    names = names && answer.value && new Set([...names, ...answer.value]);
    if (allows(name)) return key;
    const cause = new KmsClientError('KMS_REFUSED', UNDECLARED, { kmsCode: 'KEY_NOT_FOUND' });
    throw new ServiceError('KEY_NOT_FOUND', 'no key of that name exists for the application', { cause });
  };
}

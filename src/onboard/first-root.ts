import type { SignOfRoot } from '../kms/policy/sign-of-root.ts';
import { messageChain } from '../lib/errors/base.ts';
import { invalidArgument, ServiceError } from '../lib/errors/service-error.ts';

const GET_THE_ROOT = 'Join a KMS that has the root, or restore a backup';

const REASONS: Readonly<Record<NonNullable<SignOfRoot>, string>> = {
  root: `the policy has a root already, and a second one would give every application other keys. ${GET_THE_ROOT}`,
  application: `the policy has an application already, to which a second root would give other keys. ${GET_THE_ROOT}. If there never was a root, take the applications out of the policy, and allow them after the bootstrap`,
};

/**
 * A KMS that has lost its disk looks like a new one, so only the policy can tell that a root exists.
 * @param refusal outermost text of every refusal
 * @throws ServiceError INVALID_ARGUMENT; NOT_READY when the policy does not tell
 */
export async function assertNoRootYet(refusal: string, signOfRoot: () => Promise<SignOfRoot>): Promise<void> {
  const sign = await signOfRoot().catch((cause: unknown) => {
    throw new ServiceError('NOT_READY', `${refusal}: it is not known whether a root exists: ${messageChain(cause)}`);
  });
  if (sign !== null) throw invalidArgument(`${refusal}: ${REASONS[sign]}`);
}

// A quorum hides a provider that never answers, and a machine can never correct its providers.
import { Chain } from '../../../kms/policy/chain/chain.ts';
import { reviewChain } from '../../../kms/policy/chain/review.ts';
import { RATE_LIMIT_MS } from '../../chain/newest-plan.ts';
import { usingChain } from '../../chain/plan.ts';
import { POLICY } from '../finding.ts';
import { refused, type Run } from '../run.ts';

/** @throws CommandError REFUSED unless every provider of the chain has a vote, or --without names the policy */
export async function demandEveryProvider({ fleet, withoutPolicy = false }: Run): Promise<void> {
  const { authApi } = fleet.config;
  if (authApi.type !== 'chain' || withoutPolicy) return;
  const chain = new Chain(authApi, { environment: process.env, waitMs: RATE_LIMIT_MS });
  const { warnings } = await usingChain(chain, reviewChain);
  if (warnings.length === 0) return;
  throw refused(
    'no machine is described, since it could never correct this:',
    ...warnings,
    `Correct that provider in ${fleet.path}, its API key or its file in pins/. If it is only down for now, add --without ${POLICY}.`,
  );
}

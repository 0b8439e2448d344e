import { Verifier } from '../../../gen/dstack/verifier/v1/verifier_pb.ts';
import { callOf } from '../../http/call.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import type { PrpcMount } from '../../http/handler-options.ts';
import { rulesOf } from '../../http/method.ts';
import { jsonResponse } from '../../http/rest/json-response.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { serve, type Served, together, urls } from '../../http/served.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { ImageCacheFailure } from '../images/named-images.ts';
import { type Judge, judgeFor } from '../judge.ts';
import type { VerdictMetrics } from '../verdict-metrics.ts';
import { upstreamVerify } from './upstream-verify.ts';
import { demandsOf, evidenceOf } from './verify-request.ts';
import { responseOf } from './verify-response.ts';

export const VERIFIER_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'Verifier.', service: Verifier }];

/** The main thread reads a request, so it is not larger. */
export const MAX_REQUEST_BYTES: number = rulesOf(Verifier.method.verify).maxBody;

export interface VerifierDependencies {
  readonly judge: Judge;
  readonly verdicts: VerdictMetrics;
}

/** `Verify`, and the two routes of upstream's `dstack-verifier`. */
export function verifierService({ judge, verdicts }: VerifierDependencies): Served {
  const health: PlainRoute = {
    procedure: 'plain/verifier-health',
    verb: 'GET',
    path: '/health',
    handle: () => jsonResponse({ status: 'ok', service: 'dstack-verifier' }),
  };
  const upstream: PlainRoute = {
    procedure: 'plain/verify',
    verb: 'POST',
    path: '/verify',
    maxBody: MAX_REQUEST_BYTES,
    async handle({ body, call }) {
      const { status, json } = await upstreamVerify(rateLimitKey(call.caller.peer), body, judge, verdicts).catch(
        forCaller,
      );
      return { ...jsonResponse(json), status };
    },
  };
  const served = serve(Verifier, {
    async verify(request, context) {
      const sender = rateLimitKey(callOf(context).caller.peer);
      try {
        const { verdict } = await judgeFor(sender, evidenceOf(request), demandsOf(request), judge);
        verdicts.count(verdict, sender);
        return responseOf(verdict);
      } catch (error) {
        return forCaller(error);
      }
    },
  });
  return together(served, urls(health, upstream));
}

function forCaller(cause: unknown): never {
  if (cause instanceof ImageCacheFailure) throw new ServiceError('NOT_READY', cause.message, { cause });
  throw cause instanceof VerifyInputError ? invalidArgument(messageChain(cause)) : cause;
}

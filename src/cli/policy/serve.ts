import { type PolicyService, startPolicyService } from '../../policy-service/policy-service.ts';
import { serve } from '../../daemon/serve.ts';
import { becomeService } from '../../daemon/service-process.ts';
import type { TcpPlace } from '../../http/listen/tcp.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';

export interface ServeOptions {
  readonly policy: string;
  readonly listen: TcpPlace;
  readonly cert?: string;
  readonly key?: string;
}

/** Runs the policy service until it is stopped. */
export async function servePolicy({ policy, listen, cert, key }: ServeOptions): Promise<CommandResult> {
  if ((cert === undefined) !== (key === undefined)) throw new CommandError('USAGE', 'give both --cert and --key');
  const tls = cert === undefined || key === undefined ? undefined : { cert, key };
  const own = becomeService('info');
  let service: PolicyService | undefined;
  await serve(own, {
    async start() {
      service = await startPolicyService({ policy, ...listen, tls, log: own.log });
      own.log.info({ url: service.url, path: policy }, 'serving the policy');
      own.announce([
        `Serving ${policy} at ${service.url}`,
        'Whoever controls this service or its policy controls every key of the KMSs that ask it.',
      ]);
    },
    reload: () => service?.reload(),
    stop: async (graceMs) => service?.stop(graceMs),
  });
  return { text: [], json: {}, status: 0 };
}

// `dstack policy serve` names its own troubles in every answer, so a KMS learns of them without another request. They
// are codes, because anybody may call that service.
import { z } from 'zod';
import type { Problem } from '../../readiness/readiness.js';

export type Concern = 'stale' | 'mistake' | 'certificate-ended' | 'certificate-ending';

const WORDS: Readonly<Record<Concern, readonly [reason: string, detail: string]>> = {
  stale: [
    'the policy service cannot use its file',
    'the file of the policy service is broken or missing, or is mounted alone and was replaced. An edit may not be in force, and decisions stop after ten minutes: see the log of that service',
  ],
  mistake: [
    'the policy has a mistake',
    'the file of the policy service has a mistake: see the log of that service, or run `dstack policy list` on the file',
  ],
  'certificate-ended': [
    'the certificate of the policy service has ended',
    'renew the certificate of the policy service, which ended at',
  ],
  'certificate-ending': [
    'the certificate of the policy service ends soon',
    'renew the certificate of the policy service, which ends at',
  ],
};

const answer = z.object({
  policyFileCalls: z.number(),
  concerns: z.array(z.string().regex(/^[\w-]{1,64}$/)).max(16),
  certificateEnd: z.iso.datetime().catch('an unknown time'),
});

export interface ServiceWarning extends Problem {
  readonly code: string;
}

/** Empty for the answer of any other service, or of release 0.4. */
export function concernsIn(json: unknown): readonly ServiceWarning[] {
  const { concerns = [], certificateEnd } = answer.safeParse(json).data ?? {};
  return concerns.map((code) => {
    const [reason, detail] = Object.hasOwn(WORDS, code)
      ? WORDS[code as Concern]
      : ['the policy service has a problem', `the policy service reports ${code}: see its log`];
    const isDated = code === 'certificate-ended' || code === 'certificate-ending';
    return { code, status: 'warning', reason, detail: isDated ? `${detail} ${certificateEnd}` : detail };
  });
}

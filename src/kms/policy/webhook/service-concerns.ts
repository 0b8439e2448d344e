// `dstack policy serve` names its own troubles in every answer, so a KMS learns of them without another request. They
// are codes, because anybody may call that service.
import { z } from 'zod';
import type { Problem } from '../../readiness/readiness.js';

export type Concern = 'stale' | 'mistake' | 'went-back' | 'database' | 'certificate-ended' | 'certificate-ending';

const WORDS: ReadonlyMap<string, readonly [reason: string, remedy: string]> = new Map<Concern, [string, string]>([
  ['stale', ['cannot use its file, so an edit may not be in force', 'see its log, and mount no file alone']],
  ['mistake', ['has a mistake in its file', 'see its log']],
  [
    'went-back',
    ['refuses a policy that lacks a revision which was in force', 'its log names the revision, and the way out'],
  ],
  ['database', ['cannot confirm the newest revision in its database', 'see its log']],
  ['certificate-ended', ['has a certificate that has ended', 'renew the certificate, which ended at <end>']],
  ['certificate-ending', ['has a certificate that ends soon', 'renew the certificate, which ends at <end>']],
]);

const answer = z.object({
  policyFileCalls: z.number(),
  concerns: z.array(z.string().regex(/^[\w-]{1,64}$/)).max(16),
  certificateEnd: z.iso.datetime().catch('an unknown time'),
});

export type ServiceWarning = Problem & { readonly code: string };

/** Empty for the answer of any other service, or of release 0.4. */
export function concernsIn(json: unknown): readonly ServiceWarning[] {
  const { concerns = [], certificateEnd = '' } = answer.safeParse(json).data ?? {};
  return concerns.map((code) => {
    const [words, remedy] = WORDS.get(code) ?? [`reports ${code}`, 'see its log'];
    const reason = `the policy service ${words}`;
    return { code, status: 'warning', reason, detail: `${reason}: ${remedy.replace('<end>', certificateEnd)}` };
  });
}

// `dstack policy serve` names its own troubles in every answer, so a KMS learns of them without another request. They
// are codes, because anybody may call that service.
import { z } from 'zod';
import type { FileFault } from '../../../lib/config/watched-json-file.ts';
import { FAULT_WORDS } from '../file/fault-words.ts';
import type { EndingKind, EndingState } from '../../../lib/x509/ending.ts';
import type { Problem } from '../../health/readiness.ts';
import { rememberedIn, withLostRevision } from '../../authorization/revision.ts';
import { diagnosed } from '../../../lib/errors/diagnostic.ts';

/** What ends at the service, with the beginning of its codes. */
export const ENDING_SUBJECTS = {
  'policy-certificate': { code: 'certificate', name: 'the certificate' },
  'database-certificate': { code: 'database-certificate', name: 'the certificate of a database server' },
  'database-ca': { code: 'database-ca', name: 'the CA of the database' },
  'database-client': { code: 'database-client', name: 'the client certificate for the database' },
} as const;

type ServiceKind = keyof typeof ENDING_SUBJECTS;
export const isOfService = (kind: EndingKind): kind is ServiceKind => kind in ENDING_SUBJECTS;

export type Concern =
  | 'stale'
  | Exclude<FileFault, 'went-back'>
  | 'mistake'
  | 'went-back'
  | 'database'
  | `${(typeof ENDING_SUBJECTS)[ServiceKind]['code']}-${Exclude<EndingState, 'ok'>}`;

const OF_DATABASE = (['database-certificate', 'database-ca', 'database-client'] as const).flatMap(
  (code): [Concern, [string, string]][] => [
    [
      `${code}-ended`,
      [
        `reports that ${ENDING_SUBJECTS[code].name} has ended`,
        diagnosed('it ended at <end>', 'DATABASE_CERTIFICATE_ENDS'),
      ],
    ],
    [
      `${code}-ending`,
      [
        `reports that ${ENDING_SUBJECTS[code].name} ends soon`,
        diagnosed('it ends at <end>', 'DATABASE_CERTIFICATE_ENDS'),
      ],
    ],
  ],
);

const WORDS: ReadonlyMap<string, readonly [reason: string, remedy: string]> = new Map<Concern, [string, string]>([
  ['stale', ['cannot use its policy', 'see its log']],
  ['unreadable', [`has a file that ${FAULT_WORDS.unreadable}`, 'put it back, and mount no file alone']],
  ['not-json', [`has a file that ${FAULT_WORDS['not-json']}`, 'correct it']],
  ['malformed', [`has a policy that ${FAULT_WORDS.malformed}`, 'correct it']],
  ['mistake', ['has a mistake in its file', 'see its log']],
  [
    'went-back',
    [
      'refuses a policy that lacks a revision which was in force',
      diagnosed('it does not say which', 'POLICY_SERVICE_WENT_BACK'),
    ],
  ],
  ['database', ['cannot confirm the newest revision in its database', 'see its log']],
  ['certificate-ended', ['has a certificate that has ended', 'renew the certificate, which ended at <end>']],
  ['certificate-ending', ['has a certificate that ends soon', 'renew the certificate, which ends at <end>']],
  ...OF_DATABASE,
  ['database-certificate-unknown', ['cannot read the certificate of a database server', 'see its log']],
]);

/** With these, the service may decide by another policy than the one that was last written. */
const NOT_CURRENT: ReadonlySet<string> = new Set<Concern>(['stale', 'mistake', 'went-back', 'database']);

const answer = z.object({
  policyFileCalls: z.number(),
  concerns: z.array(z.string().regex(/^[\w-]{1,64}$/)).max(16),
  concernEnds: z.record(z.string(), z.iso.datetime()).catch({}),
});

export type ServiceWarning = Problem & { readonly code: string };

/** Empty for the answer of any other service. */
export function concernsIn(json: unknown): readonly ServiceWarning[] {
  const { concerns = [], concernEnds = {} } = answer.safeParse(json).data ?? {};
  const ends = new Map(Object.entries(concernEnds));
  return concerns.map((code) => {
    const [words, remedy] = WORDS.get(code) ?? [`reports ${code}`, 'see its log'];
    const reason = `the policy service ${words}`;
    const lost = code === 'went-back' ? rememberedIn(json) : null;
    const step = lost === null ? remedy : withLostRevision(`it has served revision ${lost.number}`, lost);
    const detail = `${reason}: ${step.replace('<end>', ends.get(code) ?? 'an unknown time')}`;
    return { code, status: 'warning', reason, detail, ...(NOT_CURRENT.has(code) && { risksRevocation: true }) };
  });
}

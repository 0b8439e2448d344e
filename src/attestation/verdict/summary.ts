import { messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { LOCAL_PROVIDER } from './kms.ts';
import type { ImageBasis } from '../appraisal/named-image.ts';
import { checkOf } from './check.ts';
import { caveatOfBasis } from './image-basis.ts';
import type { Check, EvidenceVerdict, Row, RowName } from './verdict.ts';

/** Something needed for the verdict is not to be had now. Says nothing about the evidence. */
export function isUndecided({ refusal }: Pick<EvidenceVerdict, 'refusal'>): boolean {
  return refusal instanceof CollateralError ? refusal.revokedBy === null : refusal?.code === 'CHAIN_UNAVAILABLE';
}

type Summarized = Pick<EvidenceVerdict, 'refusal' | 'checks' | 'rows' | 'simulated' | 'claims'>;

const IDENTITY: readonly RowName[] = ['application', 'operating system', 'measurement', 'device', 'KMS', 'GPUs'];

/** The verdict in one line. For accepted evidence it names every row that has not passed, warnings first, and then a vTPM that the image rests on. */
export function summaryOf(verdict: Summarized, imageBasis?: ImageBasis): string {
  const { value: time } = checkOf(verdict.checks, 'time');
  const { value: block } = checkOf(verdict.checks, 'contract');
  const ofContract = block === null ? '' : `; the contract was read just now, at ${String(block)}`;
  return (
    findingsOf(verdict, imageBasis) + (time === null ? '' : `, judged at ${String(time)} and not now`) + ofContract
  );
}

function findingsOf(verdict: Summarized, imageBasis: ImageBasis | undefined): string {
  const { refusal, checks, rows, simulated, claims } = verdict;
  if (refusal !== null)
    return `${isUndecided(verdict) ? 'UNDECIDED' : 'REFUSED'} ${refusal.code}: ${messageChain(refusal)}`;
  const origin = simulated ? 'SIMULATED' : 'GENUINE';
  const having = (wanted: Row['result']): readonly RowName[] =>
    rows.filter(({ result }) => result === wanted).map(({ name }) => name);
  const warnings = having('warning').flatMap((name) =>
    name === 'evidence' || name === 'time' ? [] : warningOf(name, checks),
  );
  if (claims['kind'] === 'gpu-bundle')
    return [`${origin} GPUs`, 'no machine or application checked', ...warnings].join(', ');
  const asExpected = having('passed').filter((name) => IDENTITY.includes(name));
  const open = having('not checked').toSorted((a, b) => Number(IDENTITY.includes(b)) - Number(IDENTITY.includes(a)));
  const caveat = caveatOfBasis(imageBasis);
  return [
    origin,
    ...warnings,
    ...(asExpected.length === 0 ? [] : [`${listed(asExpected)} as expected`]),
    ...open.map((name) => `${name} not checked`),
    ...(caveat === null ? [] : [caveat.says]),
  ].join(', ');
}

const OF_CONNECTION: Readonly<Record<string, string>> = {
  'other-machine': "the TLS key is another machine's",
  'key-of-ingress': 'the TLS key rests on the files of dstack-ingress',
  'key-not-listed': 'the TLS key is not one that the machine names',
};

function warningOf(name: RowName, checks: readonly Check[]): string {
  switch (name) {
    case 'firmware': {
      const { value: advisories } = checkOf(checks, 'advisories');
      const open = Array.isArray(advisories) && advisories.length > 0 ? ` (${advisories.join(', ')})` : '';
      return `firmware ${String(checkOf(checks, 'tcb-status').value)}${open}`;
    }
    case 'connection':
      return OF_CONNECTION[String(checkOf(checks, 'connection').value)] ?? 'evidence for the TLS key refused';
    case 'application':
      return 'application id as expected (that alone proves no code)';
    case 'operating system': {
      const doubts = [
        checkOf(checks, 'image-type').tier === 'warning' && 'is a development image (the host can log in)',
        checkOf(checks, 'os-image-hash').tier === 'warning' && 'as expected but for unchecked ACPI tables',
      ].filter(Boolean);
      return `operating system ${doubts.join(' and ')}`;
    }
    case 'KMS':
      return checkOf(checks, 'kms-root').value === LOCAL_PROVIDER ? 'key provider not pinned' : 'KMS not pinned';
    case 'disk':
      return 'disk not encrypted';
    case 'GPUs':
      return 'GPUs not fully proven';
    default:
      return `${name} with a warning`;
  }
}

/** `a, b and c` */
function listed(names: readonly string[]): string {
  return [names.slice(0, -1).join(', '), ...names.slice(-1)].filter((part) => part !== '').join(' and ');
}

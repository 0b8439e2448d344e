import { describe, expect, it } from 'vitest';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { admit } from '../../../src/kms/admission/admit.ts';
import type { AppAuthorizer } from '../../../src/kms/authorization/app-authorizer.ts';
import { explainRefusal, type Refusal } from '../../../src/kms/status/explain-refusal.ts';
import { IMAGE } from '../../support/development-kms.ts';
import {
  debugNitro,
  type Machine,
  naming,
  type Operator,
  otherImage,
  rulesOf,
  snp,
  tcb,
  tdx,
  verified,
} from '../../support/kms/callers.ts';

type Advise = AppAuthorizer['advise'];
const CHANGE = { place: 'apps', text: 'entry' };
const missing: Advise = () => ({
  reasons: [new PolicyError('NOT_REGISTERED', 'app not registered')],
  changes: [CHANGE],
  allowsImage: true,
});
const content: Advise = () => ({ reasons: [], changes: [], allowsImage: true });
const unreadable: Advise = () => {
  throw new PolicyError('BACKEND_UNAVAILABLE', 'the policy file is gone');
};

/** What the operator learns of a machine that is refused; by a policy that misses its application, unless given. */
async function refusalOf(
  evidence: Machine,
  operator: Operator = { app: 'no' },
  advise: Advise = missing,
): Promise<Refusal> {
  const { rules: plain } = rulesOf(operator);
  const rules = { ...plain, authorizer: { ...plain.authorizer, advise } };
  const reported: Promise<Refusal>[] = [];
  const refused: NonNullable<typeof plain.refused> = (...refusal) =>
    void reported.push(explainRefusal(...refusal, rules));
  const request = {
    verified: await verified(evidence),
    vmConfig: '',
    view: 'runtime',
    operation: 'app_get_key',
  } as const;
  await admit(request, { ...rules, refused }).catch(() => undefined);
  const [refusal] = await Promise.all(reported);
  if (refusal === undefined) throw new Error('the machine was not refused');
  return refusal;
}

const codes = ({ reasons }: Refusal): readonly string[] => reasons.map(({ code }) => code);

describe('a refused machine', () => {
  it('is told everything at once: firmware, platform, policy', async () => {
    const old = await refusalOf(tdx(tcb('OutOfDate', 'INTEL-SA-1')));
    expect(codes(old)).toEqual(['TCB_STATUS_NOT_ACCEPTED', 'ADVISORY_NOT_ACCEPTED', 'NOT_REGISTERED']);
    expect(old.changes).toEqual([CHANGE]);
    expect(codes(await refusalOf(snp()))).toEqual(['RELEASE_GATE_CLOSED', 'NOT_REGISTERED']);
  });

  it.each([
    ['booted another image than it names', tdx({ ...naming(IMAGE), imageHash: otherImage }), 'IMAGE_HASH_MISMATCH'],
    ['runs an image that nothing is known of', tdx(naming(otherImage)), 'IMAGE_NOT_VERIFIABLE'],
    ['can be read by its host', debugNitro(), 'DEBUG_MODE'],
  ])('that %s gets no policy entry', async (_, evidence, code) => {
    const refusal = await refusalOf(evidence);
    expect(codes(refusal)).toContain(code);
    expect(refusal.changes).toEqual([]);
  });

  it('that only its image speaks against has one reason', async () => {
    expect(codes(await refusalOf(tdx(naming(otherImage)), {}, content))).toEqual(['IMAGE_NOT_VERIFIABLE']);
  });

  it('is reported with what the caller was told, if nothing else can be found out', async () => {
    expect(await refusalOf(tdx(), { app: 'no' }, unreadable)).toMatchObject({
      reasons: [{ code: 'NOT_REGISTERED', text: 'not listed' }],
      changes: [],
    });
  });
});

import { expect, it } from 'vitest';
import { uncontestedNames } from '../../../../src/kms/policy/file/identity-names.ts';
import { POLICY_FORMAT } from '../../../../src/kms/policy/file/policy-format.ts';
import { authorizeResponse, bootAuthResponse } from '../../../../src/kms/policy/webhook/webhook-calls.ts';

const [A, B] = ['aa'.repeat(20), 'bb'.repeat(20)];
const problems = (apps: object) => POLICY_FORMAT.understand({ apps }).problems;

it.each(['', '*.a.b', 'spiffe://td/app', 'a.b.', 'a b', 'a.b\n', '10.0.0.1', 'é.b', `${B}.APP.td`])(
  'refuses the name %j',
  (name) => {
    expect(problems({ [A]: { identityNames: [name] } })).toEqual([expect.stringContaining('identityNames')]);
  },
);

it('reports a name of two applications, but not one that is repeated', () => {
  expect(problems({ [A]: { identityNames: ['db', 'DB'] } })).toEqual([]);
  expect(problems({ [A]: { identityNames: ['db'] }, [B]: { identityNames: ['DB'] } })).toEqual([
    `apps.${B}.identityNames: db is also listed for ${A}, so neither gets it`,
  ]);
});

it.each([
  { identityNames: ['db'], composeHash: [] },
  { identityNames: ['DB', 'not a name'] },
  { identityName: ['db'] },
  { identityNames: 'db' },
])('a mistake in %j does not give its name to the other application', (malformed) => {
  const { apps } = POLICY_FORMAT.understand({ apps: { [A]: { identityNames: ['db', 'web'] }, [B]: malformed } }).parts;
  expect(uncontestedNames(apps ?? new Map(), ['db', 'web'])).toEqual(['web']);
});

it('reads names and the demand for binding from both generations of policy services', () => {
  const added = { requireSessionBinding: true, identityNames: ['db'], tokenAudiences: ['vault'] };
  expect(bootAuthResponse.parse({ isAllowed: true, gatewayAppId: '', reason: '', ...added })).toMatchObject(added);
  const epochs = { currentRootEpoch: 0, currentAppEpoch: 0, latestRootEpoch: 0 };
  const hashes = { currentRootEpochHash: '00'.repeat(32), latestRootEpochHash: '00'.repeat(32) };
  const answer = { authorized: true, rejectionReason: '', gatewayAppId: '', ...epochs, ...hashes, ...added };
  expect(authorizeResponse.parse(answer)).toMatchObject(added);
});

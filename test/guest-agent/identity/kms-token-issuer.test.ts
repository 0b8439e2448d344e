import { expect, it } from 'vitest';
import { KmsReplicas } from '../../../src/client/kms-replicas.ts';
import { createKmsTokenIssuer } from '../../../src/guest-agent/identity/kms-token-issuer.ts';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';
import { KmsClientError } from '../../../src/lib/errors/kms-client-error.ts';
import { machineOf, testApp } from '../../support/development-kms.ts';

const fields = (json: object) =>
  new JsonFields(json, 'response', (detail) => new KmsClientError('KMS_ANSWER_INVALID', detail));

/** A KMS whose root epoch is the next of `epochs` at each call. Its challenge is the epoch. */
function replica(name: string, { epochs = [0], timestamp = 1000, hasIssuer = true, refuses = false } = {}) {
  const epoch = () => (epochs.length > 1 ? epochs.shift() : epochs[0]);
  const client = {
    async getIdentityBundle() {
      const root_epoch = epoch();
      const issuer = hasIssuer ? { token_issuer: { lifetime: 300, keys: [] } } : {};
      const authorities = [{ root_epoch, certificate: '00' }];
      const challenge = `0${root_epoch}`;
      return fields({
        root_epoch,
        authorities,
        trust_domain: 'td',
        svid_lifetime: 60,
        timestamp,
        challenge,
        ...issuer,
      });
    },
    async issueJwtSvid({ challenge }: { challenge?: string }) {
      if (challenge !== `0${epoch()}` || refuses)
        throw new KmsClientError('KMS_REFUSED', 'no', { kmsCode: 'UNAUTHORIZED' });
      return fields({ token: `from.the.${name}`, spiffe_id: '', issued_at: timestamp, expires_at: timestamp + 300 });
    },
  };
  return { url: `https://${name}`, client };
}

const fail = () => Promise.reject(new KmsClientError('KMS_UNREACHABLE', 'away'));
const down = { url: 'https://down', client: { getIdentityBundle: fail, issueJwtSvid: fail } };

it.each([
  ['a root is activated during the quote', [replica('only', { epochs: [0, 1] })], 'from.the.only'],
  ['one replica has no issuer yet', [replica('old', { hasIssuer: false }), replica('new')], 'from.the.new'],
  ['one replica has a wrong clock', [replica('wrong', { timestamp: 9000 }), replica('right')], 'from.the.right'],
  ['the guest has a wrong clock', [replica('only', { timestamp: 9000 })], 'from.the.only'],
  ['no replica has an issuer', [replica('old', { hasIssuer: false })], 'NOT_FOUND'],
  ['the replica with an issuer is down', [replica('old', { hasIssuer: false }), down], 'NOT_READY'],
  ['the KMS refuses', [replica('only', { refuses: true })], 'MEASUREMENT_NOT_FOUND'],
  ['the token would break a header', [replica('a\r\nb')], 'NOT_READY'],
])('when %s', async (_, replicas, outcome) => {
  const { issue } = createKmsTokenIssuer({
    replicas: new KmsReplicas(replicas),
    evidence: machineOf(testApp('a')),
    prove: async () => null,
    vmConfig: '',
    clock: () => 1000,
    signal: new AbortController().signal,
  });
  expect(
    await issue(['vault']).then(
      ({ token }) => token,
      ({ code }: { code: string }) => code,
    ),
  ).toBe(outcome);
});

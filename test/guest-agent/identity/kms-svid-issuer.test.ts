import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';
import { KmsReplicas } from '../../../src/client/kms-replicas.ts';
import { createKmsSvidIssuer } from '../../../src/guest-agent/identity/kms-svid-issuer.ts';
import { KmsClientError } from '../../../src/lib/errors/kms-client-error.ts';
import { machineOf, testApp } from '../../support/development-kms.ts';
import { toHex } from '../../support/bytes.ts';
import { certificate, testKey } from '../../support/mini-ca.ts';
import { refusedWith } from '../../support/refused-with.ts';

function replicaAt(timestamp: number) {
  const authorities = [{ root_epoch: 0, certificate: '00' }];
  const bundle = { root_epoch: 0, authorities, trust_domain: 'td', svid_lifetime: 60, timestamp, challenge: '00' };
  const getIdentityBundle = async () => new JsonFields(bundle, 'bundle', (detail) => new Error(detail));
  return { url: `https://${timestamp}`, client: { getIdentityBundle, issueSvid: getIdentityBundle } };
}

it.each([
  [[9000, 1000], 1000, ['https://9000']],
  [[9000, 9001], 9000, ['https://9000', 'https://9001']],
])('of replicas with the times %j, takes the bundle of %i', async (times, taken, named) => {
  const failed: string[] = [];
  const replicas = new KmsReplicas(times.map(replicaAt), (url) => failed.push(url));
  const issuer = createKmsSvidIssuer({
    replicas,
    evidence: machineOf(testApp('a')),
    prove: async () => null,
    vmConfig: '',
    random: randomBytes,
  });
  const { timestamp } = await issuer.bundle(new AbortController().signal, (time) => time === 1000);
  expect([timestamp, failed]).toEqual([taken, named]);
});

it('takes no bundle without the CA that signs, and no SVID for another key', async () => {
  const answer = (fields: object) => async () =>
    new JsonFields(fields, 'answer', (detail) => new KmsClientError('KMS_ANSWER_INVALID', detail));
  const client = {
    getIdentityBundle: answer({ root_epoch: 1, authorities: [{ root_epoch: 0, certificate: '00' }] }),
    issueSvid: answer({ certificate: toHex(certificate({ subject: 'other', key: testKey('other') }).der) }),
  };
  const replicas = new KmsReplicas([{ url: 'https://kms.invalid', client }], () => undefined);
  const issuer = createKmsSvidIssuer({
    replicas,
    evidence: machineOf(testApp('a')),
    prove: async () => null,
    vmConfig: '',
    random: randomBytes,
  });
  const { signal } = new AbortController();
  await expect(issuer.bundle(signal)).rejects.toThrow(refusedWith('NOT_READY', 'lacks the CA that signs'));
  await expect(issuer.issue(randomBytes(32), signal)).rejects.toThrow(refusedWith('NOT_READY', 'is for another key'));
});

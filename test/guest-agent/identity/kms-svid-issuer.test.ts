import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { JsonFields } from '../../../src/lib/encoding/json-fields.js';
import { KmsReplicas } from '../../../src/client/kms-replicas.js';
import { createKmsSvidIssuer } from '../../../src/guest-agent/identity/kms-svid-issuer.js';
import { machineOf, testApp } from '../../support/development-kms.js';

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
    vmConfig: '',
    random: randomBytes,
  });
  const { timestamp } = await issuer.bundle(new AbortController().signal, (time) => time === 1000);
  expect([timestamp, failed]).toEqual([taken, named]);
});

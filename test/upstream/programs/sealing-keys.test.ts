// Upstream's KMS and ours answer requests for sealing keys from the same key directory and policy.
import { request } from 'node:https';
import { buffer } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { Machine } from '../../support/upstream/machine.ts';
import { startUpstreamKms } from '../../support/upstream/neighbours.ts';
import { APP_ID, Site } from '../../support/upstream/site.ts';

const CURRENT = 2;

/** @returns the status, and the body unless that is a refusal, whose wording may differ */
function post(port: number, query: string, body: Buffer | string): Promise<readonly unknown[]> {
  const path = `/prpc/GetSealedEnvPubKey${query}`;
  return new Promise((resolve, reject) => {
    request({ host: '127.0.0.1', port, path, method: 'POST', rejectUnauthorized: false, agent: false }, (response) => {
      const answer = (bytes: Buffer): unknown => (query === '' ? bytes.toString('hex') : JSON.parse(bytes.toString()));
      buffer(response).then(
        (bytes) => resolve(response.statusCode === 200 ? [200, answer(bytes)] : [response.statusCode]),
        reject,
      );
    })
      .once('error', reject)
      .end(body);
  });
}

/** The signature covers the time, so the answers are equal only within one second. */
async function expectEqualAnswers(ask: (side: 'theirs' | 'ours') => Promise<readonly unknown[]>, status: number) {
  const compare = async (): Promise<void> => {
    const [theirs, ours] = await Promise.all([ask('theirs'), ask('ours')]);
    expect(theirs[0]).toBe(status);
    expect(ours).toEqual(theirs);
  };
  await compare().catch(compare).catch(compare);
}

it.for([0, 1])('under root epoch %i, both give the same answer for each app epoch', async (rootEpoch) => {
  const site = await Site.start();
  if (rootEpoch === 1) await site.kms.rotate();
  await site.allow('tdx');
  site.setAppEpoch(CURRENT);
  const kms = { ours: site.kms, theirs: await startUpstreamKms(site) };
  const vmms = {
    ours: new Machine('tdx', kms.ours.url, site.vendors),
    theirs: new Machine('tdx', kms.theirs.url, site.vendors),
  };

  for (const epoch of [null, 0, 1, 2, 3]) {
    const status = (epoch ?? 0) > CURRENT ? 400 : 200;
    const message = { app_id: APP_ID, app_epoch: epoch };
    const protobuf = Buffer.from(`0a14${APP_ID}${epoch === null ? '' : `100${epoch}`}`, 'hex');
    await expectEqualAnswers((side) => post(kms[side].port, '?json', JSON.stringify(message)), status);
    await expectEqualAnswers((side) => post(kms[side].port, '', protobuf), status);
    await expectEqualAnswers(async (side) => {
      const answer = await vmms[side].send('GetSealedEnvPubKey', message);
      return answer.status === 200 ? [200, JSON.parse(answer.text)] : [answer.status];
    }, status);
  }
});

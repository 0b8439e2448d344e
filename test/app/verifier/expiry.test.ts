import { expect, it, onTestFinished } from 'vitest';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { NOW, SEED } from '../../support/development-kms.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { attestationOf, machineOn } from '../../support/verifier/machines.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';
import { ONE_CHECK_FIELDS } from '../../support/verifier/one-check.ts';

it('is undecided from the moment at which its collateral ends during an outage', async () => {
  const pccs = await startFakeServer();
  onTestFinished(pccs.close);
  let answers = vendorAnswers(SEED, { now: NOW });
  pccs.respond = (request, response) => {
    const found = answers.find(({ target }) => target === request.url);
    response.writeHead(found?.status ?? 404, found?.headers).end(found?.body);
  };
  let now = NOW;
  const { client } = await startTestVerifier({
    collateral: null,
    clock: () => now,
    settings: { attestation: { urls: { pccs: pccs.url, amd_kds: pccs.url } } },
  });
  const request = { evidenceText: await attestationOf(machineOn('tdx').machine), ...ONE_CHECK_FIELDS };
  expect(await client.verify(request)).toMatchObject({ accepted: true });
  answers = [];
  now += 31 * 86_400;
  expect(await client.verify(request)).toMatchObject({ undecided: true, code: 'COLLATERAL_UNAVAILABLE' });
  answers = vendorAnswers(SEED, { now });
  expect(await client.verify(request)).toMatchObject({ accepted: true });
});

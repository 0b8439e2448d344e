import { expect, it, onTestFinished } from 'vitest';
import { publishedKeyFindings } from '../../../../src/cli/fleet/leak/published-keys.js';
import type { Picture } from '../../../../src/cli/fleet/state/picture.js';
import { startFakeServer } from '../../../support/http-fake.js';

it.each([
  ['{"keys":[{"kid":"new"}]}', []],
  ['{"keys":[{"kid":"new"},{"kid":"leaked"}]}', ['TOKEN_KEYS_NOT_PUBLISHED']],
  ['Bad gateway', ['NOTE']],
])('after a leak, an issuer that serves %s gives the findings %j', async (body, codes) => {
  const site = await startFakeServer();
  onTestFinished(site.close);
  site.respond = ({ url }, response) => void response.end(url?.startsWith('/kms/') ? '{"keys":[{"kid":"new"}]}' : body);
  const picture = {
    fleet: { config: { identity: { issuer: site.url } } },
    firstSafeEpoch: 1,
    machines: [],
    retired: [],
    replicas: [{ state: 'serving', rootEpoch: 1, url: `${site.url}/kms` }],
  } as unknown as Picture;
  expect((await publishedKeyFindings(picture)).map(({ code }) => code)).toEqual(codes);
});

import { expect, it, onTestFinished } from 'vitest';
import { publishedKeyFindings } from '../../../../src/cli/fleet/leak/published-keys.ts';
import type { Picture } from '../../../../src/cli/fleet/state/picture.ts';
import { startFakeServer } from '../../../support/http-fake.ts';

it.each([
  ['present', 200, '{"keys":[{"kid":"new"}]}', []],
  ['present', 200, '{"keys":[{"kid":"new"},{"kid":"leaked"}]}', ['TOKEN_KEYS_NOT_PUBLISHED']],
  ['present', 404, 'Not found', []],
  ['present', 502, 'Bad gateway', ['NOT_CHECKED']],
  ['earlier', 502, 'Bad gateway', ['NOTE']],
  ['earlier', 200, '{"keys":[{"kid":"leaked"}]}', ['TOKEN_KEYS_NOT_PUBLISHED']],
])('after a leak, the %s issuer that answers %i %s gives the findings %j', async (which, status, body, codes) => {
  const site = await startFakeServer();
  onTestFinished(site.close);
  site.respond = ({ url }, response) =>
    void (url?.startsWith('/kms/') ? response.end('{"keys":[{"kid":"new"}]}') : response.writeHead(status).end(body));
  const picture = {
    fleet: { config: { identity: { issuer: which === 'present' ? site.url : null } } },
    firstSafeEpoch: 1,
    machines: [],
    retired: [{ inputs: { 'settings.core.identity.issuer': JSON.stringify(site.url) } }],
    replicas: [{ state: 'serving', rootEpoch: 1, url: `${site.url}/kms` }],
  } as unknown as Picture;
  expect((await publishedKeyFindings(picture)).map(({ code }) => code)).toEqual(codes);
});

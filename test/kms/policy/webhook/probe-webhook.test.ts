import { expect, it, onTestFinished } from 'vitest';
import { probeWebhook } from '../../../../src/kms/policy/webhook/probe-webhook.ts';
import { startFakeServer } from '../../../support/http-fake.ts';
import { refusedWith } from '../../../support/refused-with.ts';

it('a webhook is there when it answers 404, but not when it fails or hangs up', async () => {
  const server = await startFakeServer();
  onTestFinished(server.close);
  await probeWebhook(server.url);
  server.respond = (_request, response) => void response.writeHead(500).end();
  await expect(probeWebhook(server.url)).rejects.toEqual(refusedWith('BACKEND_UNAVAILABLE', 'it answered 500'));
  server.respond = (_request, response) => void response.destroy();
  await expect(probeWebhook(server.url)).rejects.toEqual(
    refusedWith('BACKEND_UNAVAILABLE', 'no answer of the auth api'),
  );
});

import { expect, it, onTestFinished } from 'vitest';
import { sendToHost } from '../../../src/guest-agent/machine/host-api.ts';
import { startFakeServer } from '../../support/http-fake.ts';

it('an event that the host refuses fails with the beginning of its reason', async () => {
  const host = await startFakeServer();
  onTestFinished(host.close);
  host.respond = (_, response) => void response.writeHead(400).end('x'.repeat(600));
  await expect(sendToHost(host.url, 'boot.progress', 'done')).rejects.toThrow(/^the host answered 400: x{512}$/);
});

// A challenge passes a verifier, an application's SDK and an agent, and each of them may be of a release.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import type { Checkout, Untyped } from './checkout.ts';
import { DEV, withDev } from './services.ts';

export async function tryChallenges(t: TestContext, release: Checkout, today: Checkout): Promise<void> {
  const versions = Object.entries({ released: release, "today's": today });
  for (const [ofAgent, agent] of versions)
    await withDev(agent, DEV, async (system) => {
      for (const [ofSdk, sdk] of versions)
        for (const [ofVerifier, verifier] of versions)
          if (new Set([agent, sdk, verifier]).size > 1)
            await t.test(`${ofVerifier} verifier, ${ofSdk} SDK, ${ofAgent} agent`, () => verify(verifier, sdk, system));
    });
}

async function verify(verifier: Checkout, sdk: Checkout, { agentSocket, verification }: Untyped): Promise<void> {
  const { DstackClient } = await sdk.import('dist/sdk/typescript/src/index.js');
  const client = new DstackClient(agentSocket);
  const endpoint = client.attestationEndpoint?.();
  // The last one takes only the length that released verifiers send.
  const paths = ['/answer', ...(endpoint === undefined ? [] : ['/endpoint']), '/32-bytes'];
  const application = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://localhost');
    const challenge = searchParams.get('challenge');
    if (pathname === '/endpoint') return endpoint(request, response);
    if (pathname === '/32-bytes' && challenge?.length !== 64) return response.writeHead(400).end();
    return client.answerChallenge(challenge).then(
      (answer: object) => response.end(JSON.stringify(answer)),
      (error: Error) => response.writeHead(500).end(error.message),
    );
  });
  await once(application.listen(0, '127.0.0.1'), 'listening');
  try {
    const url = `http://127.0.0.1:${(application.address() as AddressInfo).port}`;
    const trust = `--root ${verification.roots.join(' --root ')} --collateral ${verification.collateral}`;
    for (const path of paths) {
      const { checks } = JSON.parse(await verifier.dstack(`verify ${url}${path} ${trust} --json`));
      assert.equal(checks.find(({ name }: Untyped) => name === 'report-data').tier, 'affirming', path);
    }
  } finally {
    application.close();
  }
}

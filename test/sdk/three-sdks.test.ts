import { describe, expect, it, onTestFinished } from 'vitest';
import { startFakeServer } from '../support/http-fake.js';
import { agentDirectory } from '../support/running-agent.js';
import { getKeyThrough, SDKS } from '../support/sdk/three-sdks.js';

describe.each(SDKS)('the SDK for %s', { timeout: 180_000 }, (sdk) => {
  it("passes on the KMS's code beside that of the agent", async (context) => {
    const socket = agentDirectory().dstackSock;
    const agent = await startFakeServer(socket);
    onTestFinished(agent.close);
    for (const kmsCode of ['MEASUREMENT_NOT_FOUND', undefined]) {
      const refusal = JSON.stringify({ error: 'no keys', code: 'NOT_READY', kms_code: kmsCode });
      agent.respond = (_, response) => void response.writeHead(503).end(refusal);
      const expected = { code: 'NOT_READY', kmsCode: kmsCode ?? null, text: 'no keys' };
      expect(await getKeyThrough(context, sdk, socket, 'db')).toEqual(expected);
    }
  });
});

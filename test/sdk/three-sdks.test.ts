import { describe, expect, it, onTestFinished } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { listenUnix } from '../../src/http/listen/unix.ts';
import { PLATFORMS, startMachine } from '../support/cli/machines.ts';
import { FOUR_ERRORS } from '../support/four-errors.ts';
import { handlerOf } from '../support/http/fixture.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { IdentityFleet } from '../support/identity-fleet.ts';
import { agentDirectory } from '../support/running-agent.ts';
import { sampleOf } from '../support/sample.ts';
import { MALFORMED_ANSWERS, serveRow } from '../support/sdk/malformed-answers.ts';
import { callSdk, getKeyThrough, SDKS } from '../support/sdk/three-sdks.ts';

it('the table has a good and a malformed answer for every call', () => {
  const methods = (Client: { prototype: object }): string[] => Object.getOwnPropertyNames(Client.prototype);
  const calls = [...methods(DstackClient), ...methods(DstackClientV1).map((name) => `v1.${name}`)];
  for (const call of calls.filter((name) => !/constructor|isReachable|attestationEndpoint/.test(name))) {
    const codes = MALFORMED_ANSWERS.filter((row) => row.call === call).map(({ code }) => code);
    expect(codes, call).toEqual(expect.arrayContaining(['OK', 'INVALID_ANSWER']));
  }
});

describe.each(SDKS)('the SDK for %s', { timeout: 180_000 }, (sdk) => {
  it('gives each answer of the table its code', async (context) => {
    const rows = MALFORMED_ANSWERS.filter(({ call }) => sdk !== 'Rust' || call !== 'replayRtmrs');
    const { outcomes } = await callSdk(context, sdk, await Promise.all(rows.map(serveRow)));
    for (const [at, { call, arguments: given, what, code, says = '' }] of rows.entries()) {
      const { text = '', code: got } = outcomes[at] ?? {};
      const name = `${call}(${given.join()}), ${what}: ${text}`;
      expect.soft([got, text], name).toEqual([code, expect.stringContaining(says)]);
      if (code !== 'OK') expect.soft(text, name).not.toContain('1111');
    }
  });

  it.for(sampleOf(`platforms for ${sdk}`, PLATFORMS, 2))(
    'takes the answers of an agent on %s, and gives a quote only on TDX',
    async (platform, context) => {
      const socket = (await startMachine(platform)).agent.directory.dstackSock;
      const calls = [
        ['getKey', 'db'],
        ['v1.getKey', 'db', 'secp256k1'],
        ['getTlsKey'],
        ['sign', 'ed25519', 'a'],
        ['sign', 'secp256k1', 'a'],
        ['info'],
        ['getQuote', ''],
        ...['getQuote', 'attest', 'v1.attest'].map((call) => [call, 'é'.repeat(32)]),
        ...['answerChallenge', 'v1.answerChallenge'].map((call) => [call, 'ab']),
      ].map(([call = '', ...given]) => ({ socket, call, arguments: given }));
      const { outcomes, stderr } = await callSdk(context, sdk, calls);
      const ofQuote = platform.includes('tdx') ? 'OK' : 'UNSUPPORTED_PLATFORM';
      expect(outcomes).toMatchObject(calls.map(({ call }) => ({ code: call === 'getQuote' ? ofQuote : 'OK' })));
      expect(stderr).not.toContain('recording');
    },
  );

  it.for(['getQuote', 'attest', 'v1.attest'])(
    'warns once when %s gets evidence over other data',
    async (call, context) => {
      const answer = { quote: '0400<00*64>', attestation: '00<00*64>', event_log: '[]' };
      const asked = await serveRow({ call, arguments: ['a'], answer, what: 'a recording', code: 'OK' });
      const { outcomes, stderr } = await callSdk(context, sdk, [asked, asked]);
      expect(outcomes).toMatchObject([{ code: 'OK' }, { code: 'OK' }]);
      expect(stderr.match(/simulator's recording/g)).toHaveLength(1);
    },
  );

  it('asks for no key whose name has the text of a missing value', async (context) => {
    const socket = (await startMachine('tdx')).agent.directory.dstackSock;
    const word = sdk === 'TypeScript' ? 'undefined' : 'None';
    const callsWith = (name: string) =>
      [[], [0, 0]].flatMap((epochs) => [
        { socket, call: 'getKey', arguments: [name, ...epochs] },
        { socket, call: 'v1.getKey', arguments: [name, 'ed25519', ...epochs] },
      ]);
    const refused = [`alice/${word}`, `${word}:alice`, `alice/${word}/1`, `alice-${word}`, `alice_${word}/1`].flatMap(
      callsWith,
    );
    const served = [word, 'null', 'nan']
      .flatMap((name) => [
        `user/${name}.li@example.com`,
        `user/li@${name}.example`,
        `tenant/${name}-fung`,
        `Li ${name}`,
      ])
      .concat('tenant/li-nan', 'user/jennifer_null')
      .flatMap(callsWith);
    const { outcomes } = await callSdk(context, sdk, [...refused, ...served]);
    expect(outcomes).toMatchObject([
      ...refused.map(() => ({ text: expect.stringMatching(`^(?!.*alice).*the part "${word}"`) })),
      ...served.map(() => ({ code: 'OK' })),
    ]);
  });

  it("reads the agent's refusal of a request that is too large, and goes on", async (context) => {
    const socket = (await startMachine('tdx')).agent.directory.dstackSock;
    const sign = (data: string) => ({ socket, call: 'sign', arguments: ['ed25519', data] });
    const { outcomes } = await callSdk(context, sdk, [sign('a'), sign('a'.repeat(6 * 1024 * 1024)), sign('a')]);
    const refusal = { code: 'INVALID_ARGUMENT', text: expect.stringContaining('payload too large') };
    expect(outcomes).toMatchObject([{ code: 'OK' }, refusal, { code: 'OK' }]);
  });

  it("reads the agent's refusal for too many requests", async (context) => {
    const path = agentDirectory().dstackSock;
    const handler = handlerOf({ limits: { body: 128 * 1024, bufferedBodies: 256 * 1024 } });
    const listener = await listenUnix({ path }, { handler, peerCredentials: null });
    onTestFinished(() => listener.stop(0));
    // One peer has a quarter of those bytes.
    expect(await getKeyThrough(context, sdk, path, 'a'.repeat(100 * 1024))).toMatchObject({
      code: 'RESOURCE_EXHAUSTED',
      text: expect.stringContaining('too many requests in progress'),
    });
  });

  it('takes no other service for a reachable agent', async (context) => {
    const refusal = [400, '{"error":"Service not found: Version"}'] as const;
    const cases = [
      ['true', []],
      ['true', [refusal]],
      ['true', [[503, '{"error":"no keys","code":"NOT_READY"}']]],
      ['false', [refusal, refusal]],
      [
        'false',
        [
          [404, '<html>'],
          [404, '<html>'],
        ],
      ],
      ['false', [[200, '<html>']]],
    ] as const;
    const row = { call: 'isReachable', arguments: [], answer: {}, what: '', code: 'OK' };
    const calls = await Promise.all(cases.map(([, bodies]) => serveRow({ ...row, bodies })));
    const { outcomes } = await callSdk(context, sdk, calls);
    expect(outcomes.map(({ text }) => text)).toEqual(cases.map(([expected]) => expected));
  });

  it('answers a missing challenge with a request that works', async (context) => {
    const socket = (await startMachine('tdx')).agent.directory.dstackSock;
    const ask = async (challenge: string) =>
      (await callSdk(context, sdk, [{ socket, call: 'answerChallenge', arguments: [challenge] }])).outcomes[0];
    const refusal = await ask('');
    expect(refusal?.code).toBe('INVALID_CHALLENGE');
    expect((await ask(/\?challenge=(\w+)/.exec(refusal?.text ?? '')?.[1] ?? ''))?.code).toBe('OK');
  });

  it('tells the four errors of a real KMS apart by their codes', async (context) => {
    const fleet = new IdentityFleet();
    onTestFinished(() => fleet.stop());
    await fleet.start(3600);
    for (const { rules, ...codes } of FOUR_ERRORS) {
      const { dstackSock } = await fleet.add(codes.kmsCode, rules);
      expect(await getKeyThrough(context, sdk, dstackSock, 'ntoes')).toMatchObject(codes);
    }
  });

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

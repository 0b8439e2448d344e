// The libraries of a release against today's services.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { type Checkout, readJson, type Untyped } from './checkout.ts';

/**
 * The Rust checks of dstack-node 0.5 look for the end of a TLS key's PEM in its debug output. That end is the public key.
 * About one certificate in 250 has a shorter serial number, which makes its base64 of the public key equal.
 */
const PUBLIC_KEY_TAKEN_FOR_SECRET = 'got (false, true), want (false, false)';

export async function tryReleasedClients(t: TestContext, release: Checkout, today: Checkout): Promise<void> {
  const { startSystem } = await today.import('test/interop/system.mjs');
  const { ownPythonSdk, unpackedRustSdk } = await today.import('test/interop/own-sdks.mjs');
  const { file, stop } = await startSystem(today.root, 'tdx');
  t.after(stop);
  await t.test('the JavaScript SDK, the KMS client and the verifier library', () =>
    tryJavaScript(release, readJson(file)),
  );
  for (const [language, prepare] of Object.entries({ Python: ownPythonSdk, Rust: unpackedRustSdk }))
    await t.test(`the ${language} SDK passes the checks of its release`, async () => {
      const [program, ...args] = await prepare(
        release.root,
        join(release.root, 'build', language),
        join(today.root, 'build/releases/target'),
      );
      const check = (): Promise<{ stdout: string }> =>
        promisify(execFile)(program, args, { env: { ...process.env, INTEROP_SYSTEM: file } });
      const { stdout } = await check().catch((error: Untyped) => {
        if (language === 'Rust' && error.stderr?.includes(PUBLIC_KEY_TAKEN_FOR_SECRET)) return check();
        throw error;
      });
      assert.match(stdout, /^ok - /m);
      assert.doesNotMatch(stdout, /^not ok - /m);
    });
}

async function tryJavaScript(release: Checkout, system: Untyped): Promise<void> {
  const { exports } = JSON.parse(release.read('package.json'));
  const { DstackClient, DstackClientV1 } = await release.import('dist/sdk/typescript/src/index.js');
  const { DstackKms } = await release.import(exports['./client'].default);
  const { recordedSources, verifyEvidence } = await release.import(exports['./verify'].default);
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

  const agent = new DstackClient(system.agentSocket);
  assert.equal(hex((await agent.getKey(system.keyName)).key), system.expectedKey);
  assert.equal((await agent.info()).app_id, system.appId);
  assert.match((await agent.getQuote('nonce')).quote, new RegExp(hex(Buffer.from('nonce'))));
  const { signature, public_key: publicKey } = await agent.sign('ed25519', 'text');
  assert.equal((await agent.verify('ed25519', 'text', signature, publicKey)).valid, true);
  assert.equal((await new DstackClientV1(system.agentSocket).getKey('a', 'ed25519')).key.length, 32);

  const attest = async (data: Uint8Array): Promise<Buffer> =>
    Buffer.from((await agent.attest(data)).attestation, 'hex');
  const sources = recordedSources(readFileSync(system.verification.collateral, 'utf8'));
  const root = new X509Certificate(readFileSync(system.verification.roots[0])).raw;
  const kms = new DstackKms({
    urls: [system.kmsUrl],
    root: system.kmsRoot,
    attest,
    sources,
    trustRoots: { tdx: root },
  });
  assert.equal(hex(await kms.getKey(system.keyName)), system.expectedKey);
  for (const client of [agent, kms]) {
    const [leaf] = (await client.getTlsKey({ altNames: ['web.example.com'] })).certificate_chain;
    assert.ok(new X509Certificate(leaf).checkHost('web.example.com'));
  }

  const reportData = randomBytes(64);
  await verifyEvidence(await attest(reportData), { at: new Date(), sources, roots: [root], expected: { reportData } });
}

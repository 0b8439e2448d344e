// One fleet on a chain, in order. Its operator sends only the transactions that the commands print.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, it, vi } from 'vitest';
import { sha256 } from '../../../src/lib/crypto/sha256.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { developmentPpid } from '../../../src/simulator/tdx/tdx-pki.js';
import { dstack } from '../../support/bin/run-dstack.js';
import { runScript } from '../../support/chain/cast.js';
import { startTestChain } from '../../support/chain/test-chain.js';
import { APP, Operator } from '../../support/fleet/operator.js';
import { startPractice } from '../../support/fleet/practice.js';

vi.setConfig({ testTimeout: 400_000 });
const [practice, node] = await Promise.all([startPractice(), startTestChain()]);
afterAll(() => Promise.all([practice.close(), node.stop()]));
const operator = new Operator(practice);
const image = `--os-image 0x${hex(practice.workspace.image)}`;

async function send(words: string): Promise<void> {
  const { status, stdout, stderr } = await dstack(['chain', ...words.split(' '), '--config', practice.fleetFile]);
  expect(status, words + stdout + stderr).toBe(0);
  await runScript(node, [String(stdout)]);
  // Anvil confirms at once, but a KMS uses a head block for one second (docs/spec/chain.md section 2.1).
  await sleep(1_100);
}

async function follow(command: string, change = (text: string) => text, status = 4): Promise<string> {
  const printed = await operator.run(command, status);
  const text = change(printed)
    .replaceAll(/<device.*?>/g, hex(sha256(developmentPpid(practice.workspace.seed))))
    .replaceAll(/<where.*?>/g, 'https://example.com/root.json');
  expect(text).toContain('  dstack chain ');
  for (const [, words = ''] of text.matchAll(/^ +dstack chain (.*)/gm)) await send(words);
  return printed;
}

/** A KMS sees new blocks only as its allowance of requests permits, so the operator repeats the command as it says. */
async function finish(command: string, expected = 0): Promise<string> {
  for (let repeats = 0; repeats < 5; repeats++) {
    const { status, text } = await operator.start(command);
    if (status === 4 && text.includes('not in force yet')) continue;
    expect(status, text).toBe(expected);
    return text;
  }
  return operator.run(command, expected);
}

it('sets up two replicas', async () => {
  const chain = Object.entries(node.settings).map(([key, value]) => `auth_api.chain.${key} = ${JSON.stringify(value)}`);
  operator.edit(/^policy = .*/m, '');
  operator.edit(
    /^auth_api.*/m,
    ['auth_api.insecure_allow_few_providers = true', 'auth_api.type = "chain"', ...chain].join('\n'),
  );
  practice.addReplicas('a', 'b');
  await operator.run('apply', 4);
  await practice.deploy('a');
  await follow('apply', undefined, 1);
  await follow('apply');
  await practice.deploy('b');
  // Readiness keeps the chain's earlier refusal for some seconds, which is less than a real machine needs to boot.
  const report = async () => JSON.parse((await operator.start('status --json')).text).replicas[0];
  await expect.poll(report, { timeout: 60_000, interval: 1_000 }).toMatchObject({ name: 'a', state: 'serving' });
  await operator.run('apply');
  await node.chain.placeApp(node.kms, `0x${APP.appId}`, `0x${APP.composeHash}`);
  await send(`register ${image}`);
  await expect.poll(() => operator.key(operator.portOf('b')), { timeout: 10_000 }).toMatch(/^[0-9a-f]{64}$/);
});

it('advises no activation before the next epoch lists the images that applications use', async () => {
  expect(await follow('rotate')).toContain('register root epoch 0');
  expect(await follow('rotate', (text) => text.replace(` ${image}`, ''))).toContain(image);
  expect(await follow('rotate --activate')).not.toContain('activate root epoch 1');
  expect(await follow('rotate --activate')).toContain('cannot be undone');
  expect(await finish('rotate --activate')).toContain('Every replica serves root epoch 1');
  expect(await operator.key(operator.portOf('a'))).toMatch(/^[0-9a-f]{64}$/);
});

it('leaves a leaked root, and brings no revoked image back', async () => {
  expect(await operator.run(`rotate --leaked --app ${APP.appId} --to 1`, 1)).toContain('cannot record a leak');
  await send(`revoke ${image}`);
  const old = operator.portOf('a');
  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  await follow('rotate --leaked');
  await practice.deploy('c', 'd');
  expect(await follow('rotate --leaked --activate')).not.toContain(image);
  expect(await finish('rotate --leaked --activate', 4)).toMatch(/Root epoch 2 is served.*--without policy/s);
  await operator.run('rotate --leaked --activate --without policy');
  expect(await operator.run('status', 3)).toContain('--without policy');
  await operator.run('status --without policy');
  expect(await operator.run('rotate --leaked --revoke', 1)).toContain('nothing was revoked');
  expect(await operator.key(old)).toContain('self authorization failed');
});

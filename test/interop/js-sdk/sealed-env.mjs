// @ts-check
// Environments encrypted by the published npm and PyPI packages reach a program through `dstack run`.
// The argument is a Python with `dstack-sdk`. It starts a system of its own, whose application has `allowed_envs`.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { sealEnv, verifySealedEnvPublicKey } from '@phala/dstack-sdk';
import { encryptEnvVars } from '@phala/dstack-sdk/encrypt-env-vars';
import { getComposeHash } from '@phala/dstack-sdk/get-compose-hash';
import { check } from '../check.mjs';

const SECRET = 'a "b" $c \\ <世界😀>\nline 2';
const PYTHON = `import sys
from dstack_sdk import EnvVar, encrypt_env_vars_sync
print(encrypt_env_vars_sync([EnvVar(key="API_KEY", value=sys.argv[1])], sys.argv[2]))`;

const root = join(import.meta.dirname, '../../..');
const dstack = join(root, 'dist/commands/dstack.js');
const cwd = mkdtempSync(join(tmpdir(), 'dstack-sealed-'));
/** @type {(command: string, ...args: string[]) => string} */
const output = (command, ...args) => execFileSync(command, args, { cwd, encoding: 'utf8' });
/** @param {string} name */
const json = (name) => JSON.parse(readFileSync(join(cwd, name), 'utf8'));

const options = ['--dir=dev', '--kms-port=0', '--agent-port=0', `--compose=${root}/examples/hello/docker-compose.yaml`];
const dev = spawn(process.execPath, [dstack, 'dev', ...options], { cwd });
const ended = once(dev, 'exit');
try {
  let last = '';
  for await (last of createInterface(dev.stdout)) if (last === 'ready') break;
  assert.equal(last, 'ready');
  const { kmsUrl, kmsCa, appId, agentSocket, composeHash } = json('dev/system.json');
  /** @type {(method: string, message: object) => any} */
  const call = (method, message) =>
    JSON.parse(
      output('curl', '-sSf', '--cacert', kmsCa, `${kmsUrl}/prpc/${method}?json`, '-d', JSON.stringify(message)),
    );
  const { public_key: publicKey } = call('GetAppEnvEncryptPubKey', { app_id: appId });
  const sealing = call('GetSealedEnvPubKey', { app_id: appId });
  await check('verifySealedEnvPublicKey finds the root of the KMS', () => {
    const [key, signature] = [sealing.public_key, sealing.signature].map((text) => Buffer.from(text, 'hex'));
    const signer = verifySealedEnvPublicKey(key, signature, appId, 0, 0, BigInt(sealing.timestamp));
    assert.equal(signer, `0x${call('GetMeta', {}).k256_pubkey}`);
  });
  const files = {
    npm: await encryptEnvVars([{ key: 'API_KEY', value: SECRET }], publicKey),
    'npm (sealEnv)': await sealEnv([{ key: 'API_KEY', value: SECRET }], sealing.public_key, 0, 0),
    PyPI: output(process.argv[2] ?? 'python3', '-c', PYTHON, SECRET, publicKey),
  };
  for (const [name, content] of Object.entries(files))
    await check(`dstack run opens what the ${name} package encrypted`, () => {
      writeFileSync(join(cwd, name), content);
      const run = ['run', '--endpoint', agentSocket, '--sealed-env', name, 'printenv', 'API_KEY'];
      assert.equal(output(process.execPath, dstack, ...run), `${SECRET}\n`);
    });
  await check('getComposeHash agrees about a generated app-compose.json', () => {
    assert.equal(getComposeHash(json('dev/apps/hello/app-compose.json')), composeHash);
  });
} finally {
  dev.kill();
  await ended;
  rmSync(cwd, { recursive: true });
}

// `npm test -- vault` runs the commands of the page, which need Vault and the clouds' SDKs.
import { execFile } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { decodeJwt } from 'jose';
import { parse } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { IdentityFleet } from '../support/identity-fleet.js';
import { blocksOf } from '../support/page.js';
import { requireProgram } from '../support/require-program.js';

const blocks = blocksOf('docs/guides/tokens.md');

it("the page's script starts a program only with a token of the page's issuer, and says why there is none", async (context) => {
  requireProgram(context, 'jq');
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  const { core } = parse(blocks.find(({ language }) => language === 'toml')?.text ?? '');
  await fleet.start(3600, core as Record<string, object>);
  const { tokensSock, spiffeId } = await fleet.add('shop', { tokenAudiences: ['vault'] });
  // Without its loop, which would keep standard error open for 30 seconds.
  const script = blocks.find(({ mark }) => mark === 'with-token.sh')?.text.replace('sleep 30', 'false') ?? '';
  const file = join(fleet.workspace.directory, 'token');
  const start = (audience: string, socket: string) =>
    promisify(execFile)('sh', ['-c', script, 'sh', audience, file, 'echo', 'started'], {
      env: { ...process.env, DSTACK_SIMULATOR_ENDPOINT: socket },
    });

  for (const [audience, socket, reason] of [
    ['bank', tokensSock, 'audience bank is not in'],
    ['vault', `${tokensSock}.missing`, 'no guest agent at'],
  ] as const) {
    const failure = { code: 1, stdout: '', stderr: expect.stringContaining(reason) };
    await expect(start(audience, socket)).rejects.toMatchObject(failure);
    expect(existsSync(file)).toBe(false);
  }
  expect(await start('vault', tokensSock)).toEqual({ stdout: 'started\n', stderr: '' });
  const token = readFileSync(file, 'utf8');
  expect(token).toMatch(/^[\w.-]+$/);
  expect(decodeJwt(token)).toMatchObject({ iss: 'https://tokens.example.com', sub: spiffeId, aud: ['vault'] });
  expect(statSync(file).mode & 0o777).toBe(0o600);
});

import { decodeJwt } from 'jose';
import { expect, it, onTestFinished, vi } from 'vitest';
import { dstack } from '../support/bin/run-dstack.ts';
import { type FleetMember, IdentityFleet } from '../support/identity-fleet.ts';

vi.setConfig({ testTimeout: 60_000 });

async function member(core: Record<string, object> = {}): Promise<FleetMember> {
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  await fleet.start(3600, core);
  return fleet.add('web', { tokenAudiences: ['vault', 'sts.amazonaws.com'] });
}

async function token(endpoint: string, ...args: string[]) {
  const { status, stdout, stderr } = await dstack(['token', '--endpoint', endpoint, ...args]);
  return { status, stdout: stdout.toString(), stderr };
}

const failure = (status: number, text: string) => ({ status, stdout: '', stderr: expect.stringContaining(text) });

it('prints the token alone, or with its SPIFFE ID and expiry for programs', async () => {
  const { tokensSock, spiffeId } = await member();
  const plain = await token(tokensSock, '--audience', 'vault');
  expect(plain).toEqual({ status: 0, stdout: expect.stringMatching(/^[\w-]+\.[\w-]+\.[\w-]+\n$/), stderr: '' });
  const claims = decodeJwt(plain.stdout.trim());
  expect(claims).toMatchObject({ aud: ['vault'], sub: spiffeId });
  const { stdout } = await token(tokensSock, '--audience', 'vault', '--json');
  expect(JSON.parse(stdout)).toEqual({ token: plain.stdout.trim(), spiffe_id: spiffeId, expires_at: claims.exp });
});

it('names the cause of a failure, and leaves `$(…)` empty', async () => {
  const { dstackSock, keysSock } = await member();
  expect(await token(dstackSock)).toEqual(failure(2, '--audience'));
  expect(await token(dstackSock, '--audience', '')).toEqual(failure(2, 'an audience is required'));
  expect(await token(dstackSock, '--audience', 'a b')).toEqual(failure(2, 'without spaces'));
  expect(await token(dstackSock, '--audience', 'bank')).toEqual(failure(1, 'audience bank is not in'));
  expect(await token(keysSock, '--audience', 'vault')).toEqual(failure(1, 'socket'));
  expect(await token(`${dstackSock}.missing`, '--audience', 'vault')).toEqual(failure(3, 'no socket at'));
});

it('names the setting that a KMS without tokens lacks', async () => {
  const { dstackSock } = await member({ identity: { issuer: undefined } });
  expect(await token(dstackSock, '--audience', 'vault')).toEqual(failure(1, 'core.identity.issuer'));
});

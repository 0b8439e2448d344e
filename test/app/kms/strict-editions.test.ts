import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { tryPolicy } from '../../../src/cli/kms/check/policy.js';
import { profileOf } from '../../../src/daemon/config/weakness.js';
import { kmsWeaknesses } from '../../../src/kms/config/weaknesses.js';
import { policyFormat } from '../../../src/kms/policy/file/policy-format.js';
import { clock, configOf, createWorkspace } from '../../support/development-kms.js';
import { callAdmin } from '../../support/kms/admin-client.js';
import { sparePort } from '../../../src/cli/dev/free-port.js';
import { createRootedKms } from '../../support/kms/first-root.js';

const ID = '11'.repeat(20);

async function start(profile: string, token: string, accept: string[] = []) {
  const [workspace, port] = [createWorkspace(), await sparePort()];
  writeFileSync(workspace.policyFile, JSON.stringify({ apps: { [ID]: { launchTickets: null } } }));
  const core = {
    admin: { enabled: true, port, auth_token_hash: createHash('sha256').update(token).digest('hex') },
    onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
    enforce_self_authorization: false,
  };
  const others = kmsWeaknesses(configOf(workspace, core)).map(({ id }) => id);
  const app = createRootedKms(configOf(workspace, { ...core, profile, accept: [...accept, ...others] }), { clock });
  onTestFinished(() => app.stop(0));
  await app.start();
  return (method: string, given = token) => callAdmin(port, method, {}, { authorization: `Bearer ${given}` });
}

it.each([
  ['strict-2', 19, [], 401],
  ['strict-2', 20, [], 200],
  ['strict-2', 19, ['short-admin-token'], 200],
  ['strict', 19, [], 200],
])(
  'under %s, a hashed admin token of %i characters with %j accepted gets %i',
  async (profile, length, accept, status) => {
    const ask = await start(profile, 'a'.repeat(length), accept);
    expect((await ask('GetStatus')).status).toBe(status);
  },
);

it('a guesser at the same address does not lock out a long token', async () => {
  const ask = await start('default', 'a'.repeat(20));
  const statuses = new Set<number>();
  for (let i = 0; i < 30; i++)
    void ask('GetStatus', 'guess').then(
      ({ status }) => statuses.add(status),
      () => undefined,
    );
  await expect.poll(() => statuses, { timeout: 30_000 }).toEqual(new Set([401, 429]));
  expect((await ask('GetStatus')).status).toBe(200);
});

it.each([
  ['strict', false],
  ['strict-2', true],
])('under %s, a KMS takes null in its policy for a problem: %s', async (profile, isProblem) => {
  const ask = await start(profile, 'a'.repeat(20));
  const { status, text } = await ask('Reload');
  expect([status, /"problems":\s*\[[^\]]*launchTickets: null/.test(text)], text).toEqual([200, isProblem]);
});

it.each([
  'launchTickets',
  'requireSessionBinding',
  'declaredKeys',
  'minimumGpuDriver',
  'minimumGpuVbios',
  'sevSnpTcbRequirements',
])('null in %s is malformed under strict-2, and a warning before', (field) => {
  const isGeneral = field === 'sevSnpTcbRequirements';
  const read = (profile: string) => {
    const json = isGeneral ? { [field]: null } : { apps: { [ID]: { [field]: null } } };
    const { parts, problems, warnings } = policyFormat(profileOf({ profile, accept: [] })).understand(json);
    return { usable: (isGeneral ? parts.general : parts.apps?.get(ID)) instanceof Object, problems, warnings };
  };
  const named = [expect.stringContaining(`${field}: null`)];
  expect(read('strict')).toEqual({ usable: true, problems: [], warnings: named });
  expect(read('strict-2')).toEqual({ usable: false, problems: named, warnings: [] });
});

it.each([
  ['strict', null],
  ['strict-2', false],
])('under %s, an absent allowAnyDevice is %s', (profile, allowAnyDevice) => {
  const json = { kms: {}, apps: { [ID]: {}, ['0'.repeat(40)]: { allowAnyDevice: true } } };
  const { parts } = policyFormat(profileOf({ profile, accept: [] })).understand(json);
  expect([parts.kms, ...(parts.apps?.values() ?? [])]).toMatchObject([
    { allowAnyDevice },
    { allowAnyDevice },
    { allowAnyDevice: true },
  ]);
});

it('kms check reads the policy as the edition does', async () => {
  const workspace = createWorkspace();
  writeFileSync(workspace.policyFile, JSON.stringify({ apps: { [ID]: { launchTickets: null } } }));
  const under = (profile: string) => tryPolicy(configOf(workspace, { profile, enforce_self_authorization: false }));
  expect([await under('strict'), await under('strict-2')]).toMatchObject([{ status: 'warning' }, { status: 'failed' }]);
});

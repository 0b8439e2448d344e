import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { clock, configOf, createWorkspace } from '../../support/development-kms.ts';
import { OTHER_PROTOCOL } from '../../support/http/other-protocol.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { startMachine, verify } from '../../support/cli/machines.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const rowOf = (lines: readonly string[], name: string): string =>
  lines.find((line) => line.includes(`  ${name}  `)) ?? '';

it('over plain HTTP on loopback the connection counts as not checked, in the headline too', async () => {
  const machine = await startMachine('tdx', { tls: 'off' });
  const { status, lines } = await verify(machine, machine.url, { compose: machine.composeFile });
  expect({ status, headline: lines[0], connection: rowOf(lines, 'connection') }).toEqual({
    status: 0,
    headline: 'SIMULATED, application as expected, operating system not checked, connection not checked',
    connection: expect.stringContaining('not checked'),
  });
});

it('a KMS shows its evidence in its certificate', async () => {
  const workspace = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const own = { onboard, insecure_skip_self_authorization: true, auth_api: { type: 'dev' } };
  const app = createRootedKms(configOf(workspace, own), { clock });
  onTestFinished(() => app.stop(500));
  await app.start();
  const at = (name: string): string => join(workspace.directory, name);
  const trust = { collateral: at('collateral.json'), roots: Object.values(DEVELOPMENT_ROOT_FILES).map(at) };
  const { status, lines } = await verify({ trust }, `https://127.0.0.1:${portOf(app)}`);
  expect({ status, headline: lines[0] }).toEqual({
    status: 0,
    headline:
      'SIMULATED, application not checked, operating system not checked, challenge not checked, certificate not checked',
  });
  expect(rowOf(lines, 'report data')).toContain('certificate key');
  expect(rowOf(lines, 'connection')).toContain('passed');
});

it('a final slash is ignored, and a 404 is named', async () => {
  const machine = await startMachine('tdx');
  const challengeAt = async (path: string): Promise<string> =>
    rowOf((await verify(machine, machine.url + path)).lines, 'challenge');
  expect(await challengeAt('/attestation/')).toContain('passed');
  expect(await challengeAt('/no/such/page')).toMatch(/not checked.*\/no\/such\/page answers 404/);
});

it('a server that gives no evidence leads to no verdict', async () => {
  const machine = await startMachine('tdx');
  for (const [url, status] of [
    ['https://127.0.0.1:1', 3],
    [`${machine.url}/health`, 2],
    ['https://', 2],
  ] as const)
    expect([url, await verify(machine, url)]).toEqual([url, { status, lines: [] }]);
  expect((await verify(machine, machine.url, { reportData: '00' })).status).toBe(2);
});

it('neither does one that changes to another protocol', async () => {
  const server = createServer(({ socket }) => void socket.write(OTHER_PROTOCOL)).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const trust = { collateral: null, roots: [] };
  expect(await verify({ trust }, `http://127.0.0.1:${port}`)).toEqual({ status: 3, lines: [] });
});

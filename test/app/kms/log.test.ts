import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  testApp,
} from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const listed = testApp('listed');
const debug = machineOf(listed, { tdAttributes: Uint8Array.of(1, 0, 0, 0x10, 0, 0, 0, 0) });

test('the log has the reason of a refusal as a field of its own; the caller learns the public code only', async () => {
  const workspace = createWorkspace();
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], allowedTcbStatuses: [] }));
  const lines: object[] = [];
  const write = (fields: object): void => void lines.push(fields);
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const app = createRootedKms(configOf(workspace, { insecure_skip_self_authorization: true, onboard }), {
    clock,
    log: { info: write, warn: write, error: write },
  });
  await app.start();
  onTestFinished(() => app.stop(500));

  const refused = async (machine: EvidenceSource, method: string, message: object): Promise<unknown[]> => {
    const client = await attestedClient(portOf(app), machine);
    lines.length = 0;
    const answer = (await client.call(method, message)).json();
    client.close();
    const [line] = lines.filter((fields) => 'procedure' in fields) as Record<string, unknown>[];
    expect(line).toMatchObject({ code: answer['code'] });
    return [answer, line?.['reason']];
  };
  expect(await refused(machineOf(listed), 'GetKey', { name: 'n' })).toEqual([
    { code: 'UNAUTHORIZED', error: 'App not allowed: Boot denied: TCB status is not allowed' },
    'TCB_STATUS_NOT_ACCEPTED',
  ]);
  expect(await refused(debug, 'GetKey', { name: 'n' })).toEqual([
    { code: 'UNAUTHORIZED', error: 'invalid quote: Debug mode is not allowed' },
    'DEBUG_MODE',
  ]);
  expect(await refused(machineOf(listed), 'GetKey', { name: '' })).toEqual([
    { code: 'INVALID_ARGUMENT', error: expect.any(String) },
    null,
  ]);
});

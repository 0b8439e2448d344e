import { rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { clock, configOf, createWorkspace, machineOf, testApp, type Workspace } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const machine = machineOf(testApp('kms'));
let workspace: Workspace;
let kms: KmsApp;
let device: Promise<void> = Promise.resolve();

beforeAll(async () => {
  workspace = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const config = configOf(workspace, {
    insecure_skip_self_authorization: true,
    onboard,
    evidence_queue: { max_callers: 3 },
  });
  const evidence = {
    attest: async (reportData: Uint8Array) => {
      await device;
      return machine.attest(reportData);
    },
  };
  kms = createRootedKms(config, { clock, evidence });
  await kms.start();
});

afterAll(async () => {
  await kms.stop(500);
  rmSync(workspace.directory, { recursive: true });
});

it('lets strangers into the queue before the evidence of the KMS as far as core.evidence_queue allows', async () => {
  let release = (): void => undefined;
  device = new Promise((resolve) => {
    release = resolve;
  });
  const clients = Array.from({ length: 8 }, () => new TlsClient(portOf(kms)));
  const calls = clients.map((client, at) =>
    client.call('GetSessionEvidence', { nonce: at.toString(16).padStart(2, '0').repeat(16) }),
  );
  let refused = 0;
  // The device finishes only after all other callers have been refused.
  for (const call of calls) void call.then(({ status }) => (status === 400 && ++refused === 5 ? release() : undefined));
  const answers = await Promise.all(calls);
  for (const client of clients) client.close();
  expect(answers.filter(({ status }) => status === 200).length).toBe(3);
  const codes = answers.filter(({ status }) => status !== 200).map((answer) => answer.json()['code']);
  expect(codes).toEqual(Array<string>(5).fill('RESOURCE_EXHAUSTED'));
});

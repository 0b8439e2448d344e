import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { tryCollateral } from '../../../src/cli/kms/check/collateral.ts';
import { attestOwnMachine, tryEvidence } from '../../../src/cli/kms/check/evidence.ts';
import { tryKeyDirectory } from '../../../src/cli/kms/check/key-directory.ts';
import { tryPolicy } from '../../../src/cli/kms/check/policy.ts';
import type { Trial } from '../../../src/cli/kms/check/trial.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { CLOSED, listening, site, vendors } from '../../support/cli/doctor.ts';
import { configOf, createWorkspace, NOW, SEED } from '../../support/development-kms.ts';
import { PolicyService } from '../../support/policy-service.ts';

const DAY = 86_400;
const workspace = createWorkspace();
const places = (more: object) => ({ attestation: { ...(workspace.core['attestation'] as object), ...more } });
const row = (trial: Promise<Trial> | undefined) => trial?.then(({ status, says }) => `${status}: ${says}`);
const answering = (status: number, body = ''): Promise<string> =>
  listening((_, out) => out.writeHead(status).end(body));

it.each([
  ['delivers', () => vendors(NOW), /^ok/],
  ['is empty', () => answering(404), /^failed.*404/],
  ['is a web site', () => answering(200, '<html>'), /^failed/],
  ['is outdated', () => vendors(NOW - 60 * DAY), /^failed.*expired/],
  ['is of another root', () => vendors(NOW, new Uint8Array(32)), /^failed/],
  ['shows that the clock is behind', () => vendors(NOW + 60 * DAY), /^failed.*the clock is wrong/],
])('a PCCS that %s', async (_, start, expected) => {
  const config = configOf(workspace, places({ collateral_file: null, urls: { pccs: await start() } }));
  expect(await row(tryCollateral(config)[0])).toMatch(expected);
});

const withoutIntel = (now: number) => vendorAnswers(SEED, { now }).filter(({ url }) => !url.includes('pccs'));

it.each([
  ['nothing', [], /^warning: has no collateral/],
  ['valid lists', withoutIntel(NOW), /^ok.*nothing for TDX/],
  ['expired lists', withoutIntel(NOW - 60 * DAY), /^warning: a part cannot be used/],
])('a collateral file with %s', async (_, answers, expected) => {
  const path = join(workspace.directory, 'other.json');
  writeFileSync(path, recordingJson(answers));
  expect(await row(tryCollateral(configOf(workspace, places({ collateral_file: path })))[0])).toMatch(expected);
});

it('a policy service must decide', async () => {
  const asking = (url: string) =>
    row(tryPolicy(configOf(workspace, { auth_api: { type: 'webhook', webhook: { url } } })));
  const service = Object.assign(new PolicyService(), { rootEpochHash: 'ab'.repeat(32) });
  onTestFinished(() => service.stop());
  const url = await service.start();
  expect(await asking(url)).toMatch(/^warning: allows/);
  service.tickets = [];
  expect(await asking(url)).toMatch(/^ok/);
  service.withoutAuthorize = 400;
  expect(await asking(url)).toMatch(/^failed: gives no decision/);
  for (const status of [200, 401, 404]) expect(await asking(await answering(status, '<html>'))).toMatch(/^failed/);
});

it('an agent must make evidence that the KMS accepts', async () => {
  const { directory, startAgent } = await site();
  await startAgent();
  const asking = (address: string, more = {}) => {
    const config = configOf(workspace, {
      handover: 'off',
      evidence: { source: 'agent', agent_address: address },
      ...more,
    });
    return row(tryEvidence(config, attestOwnMachine(config, {})));
  };
  const agent = `unix:${directory.dstackSock}`;
  expect(await asking(agent)).toMatch(/^ok/);
  expect(await asking(`unix:${directory.tappdSock}`)).toMatch(/^failed/);
  expect(await asking(await answering(200, '{}'))).toMatch(/^failed/);
  expect(await asking(agent, places({ root_ca: {} }))).toMatch(/^failed: makes evidence that this KMS refuses/);
  expect(await asking(agent, { appraisal: { minimum_tcb_evaluation_number: 2 } })).toMatch(/^failed/);
  const offline = places({ collateral_file: null, urls: { pccs: `http://${CLOSED}` } });
  expect(await asking(agent, offline)).toMatch(/^failed.*not verified/);
});

it('root keys must load, and be the expected ones', async () => {
  const { at, kms } = await site();
  await kms.stop(0);
  cpSync(at('keys'), workspace.keys, { recursive: true });
  const keys = (more = {}) => row(tryKeyDirectory(configOf(workspace, { auth_api: { type: 'dev' }, ...more })));
  expect(await keys()).toBe('ok: has root keys');
  const refusal = await keys({ expected_root: `02${'ab'.repeat(32)}` });
  expect(refusal).toMatch(/^failed.*core.expected_root/);
  expect(await keys({ expected_root: refusal?.match(/\w{66}/)?.[0] })).toBe('ok: has root keys');
  for (const name of ['root-ca.key', 'tmp-ca.key', 'tmp-ca.crt', 'rpc.key']) {
    writeFileSync(join(workspace.keys, name), 'damaged');
    expect(await keys()).toMatch(new RegExp(`^failed.*${name}`));
    writeFileSync(join(workspace.keys, name), readFileSync(at(`keys/${name}`)));
  }
});

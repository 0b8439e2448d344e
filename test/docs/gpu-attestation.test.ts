import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { System } from '../../src/cli/dev/bring-up.ts';
import { scratch } from '../support/native/addon.ts';
import { blocksOf, follow } from '../support/page.ts';
import { call } from '../support/running-agent.ts';

const PAGE = 'docs/guides/gpu-attestation.md';

it('whoever follows the page has GPUs verified, and a KMS that demands them', async () => {
  const home = await scratch();
  const at = (name: string): string => join(home, '.dstack-dev', name);
  const system = (): System => JSON.parse(readFileSync(at('system.json'), 'utf8')) as System;
  const own = {
    'dstack dev': 'dstack dev --kms-port 0 --agent-port 0',
    'https://127.0.0.1:8090': () => system().agentUrl,
  };
  onTestFinished(await follow(PAGE, { folder: home, env: { HOME: home }, own }));

  const { appId, agentSocket } = system();
  const certificateWith = async (rules: unknown): Promise<unknown> => {
    const policy = JSON.parse(readFileSync(at('policy.json'), 'utf8')) as { apps: Record<string, object> };
    Object.assign(policy.apps[appId] ?? {}, rules);
    writeFileSync(at('policy.json'), JSON.stringify(policy));
    return (await call(agentSocket, 'http://localhost/GetTlsKey', { subject: 'a' })).json['error'] ?? 'signed';
  };
  const shown = blocksOf(PAGE).find(({ language }) => language === 'json');
  expect(await certificateWith(JSON.parse(shown?.text ?? ''))).toBe('signed');
  expect(await certificateWith({ minimumGpuDriver: '580.0' })).toContain('driver 550.90.07, but at least 580.0');
}, 180_000);

import { expect, it } from 'vitest';
import { expectEqual, expectTrue, runChecks, success } from '../../../src/cli/dev/checks.ts';
import { writeExpectFile } from '../../../src/cli/dev/expectations.ts';
import type { CompleteResponse } from '../../../src/cli/dev/http.ts';
import { acceptedByCommand, gpusAcceptedByCommand } from '../../../src/cli/dev/verify-evidence.ts';
import { createWorkspace } from '../../../src/cli/dev/workspace.ts';
import { TDX_SAMPLE } from '../../support/attestation/sample-quotes.ts';
import { listening } from '../../support/cli/doctor.ts';
import { project } from '../../support/cli/project.ts';
import { rootOf } from '../../support/cli/registered-machine.ts';

it.each([
  ['count: got "1", want 1', () => expectEqual('1', 1, 'count')],
  ['the keys differ', () => expectTrue(false, 'the keys differ')],
  ['status 400: no', () => success({ status: 400, text: 'no' } as CompleteResponse)],
])('the checks stop at the first failure, and name it: %s', async (reason, fail) => {
  const lines: string[] = [];
  const good = async () => undefined;
  const checks = { good, bad: async () => void fail(), later: good };
  await expect(runChecks(checks, (line) => lines.push(line))).rejects.toThrow(`bad: ${reason}`);
  expect(lines).toEqual(['ok  good']);
});

it('a check fails where `dstack verify` does not accept', async () => {
  const { at } = await project();
  const workspace = createWorkspace(at('dev'), { kms: 0, agent: 0 }, Date.now() / 1000, { platform: 'tdx', gpus: 1 });
  await expect(acceptedByCommand(Buffer.from(TDX_SAMPLE.quote), workspace)).rejects.toThrow('refuses the evidence');
  writeExpectFile(workspace, [{ appId: 'ab'.repeat(20), composeHash: 'ab'.repeat(32) }], [rootOf(0)]);
  const agent = await listening((_request, out) => out.writeHead(500).end(), at('agent.sock'));
  await expect(gpusAcceptedByCommand(agent, workspace)).rejects.toThrow(/refuses the evidence: .*gives no evidence/s);
});

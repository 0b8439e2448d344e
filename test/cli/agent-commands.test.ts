import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { dstack } from '../support/bin/run-dstack.ts';
import { onSocket, startAgent } from '../support/running-agent.ts';

// Starting a process can take long on a busy machine.
vi.setConfig({ testTimeout: 60_000 });

describe('commands for the guest agent of this machine', () => {
  it('key get gives a pipe the bytes that applications get, and programs all of the answer', async () => {
    const agent = await startAgent();
    const endpoint = ['--endpoint', agent.directory.dstackSock];
    const { json: answer } = await onSocket(agent, '/GetKey', { path: 'my-api-key' });
    const { status, stdout, stderr } = await dstack(['key', 'get', 'my-api-key', ...endpoint]);
    expect({ status, key: stdout.toString('hex'), stderr }).toEqual({ status: 0, key: answer['key'], stderr: '' });
    const { stdout: json } = await dstack(['key', 'get', 'my-api-key', '--json', ...endpoint]);
    expect(JSON.parse(json.toString())).toEqual(answer);
  });

  it('quote gives evidence over the data named', async () => {
    const agent = await startAgent();
    const { stdout } = await dstack(['quote', '--report-data', '0x0102', '--endpoint', agent.directory.dstackSock]);
    const { reportData } = decodeAttestation(Uint8Array.from(stdout)).stack;
    expect(Buffer.from(reportData).toString('hex')).toBe('0102'.padEnd(128, '0'));
  });

  it('status and info name the application', async () => {
    const agent = await startAgent();
    const { json: answer } = await onSocket(agent, '/Info', {});
    for (const command of ['status', 'info']) {
      const args = [command, '--endpoint', agent.directory.dstackSock];
      const { status, stdout } = await dstack(args);
      expect({ status, text: stdout.toString() }).toEqual({
        status: 0,
        text: expect.stringContaining(String(answer['app_id'])),
      });
      expect(JSON.parse((await dstack([...args, '--json'])).stdout.toString())).toMatchObject({
        app_id: answer['app_id'],
      });
    }
  });

  it('a failure has its exit status, a sentence, and an object for programs', async () => {
    const agent = await startAgent();
    const socket = agent.directory.dstackSock;
    for (const [status, code, ...args] of [
      [3, 'UNREACHABLE', 'status', '--endpoint', '/nowhere.sock'],
      [2, 'USAGE', 'quote', '--report-data', 'xyz', '--endpoint', socket],
    ] as const) {
      const ended = await dstack([...args, '--json']);
      expect({ status: ended.status, json: JSON.parse(ended.stdout.toString()) }).toEqual({
        status,
        json: { error: expect.any(String), code },
      });
      expect(ended.stderr).toMatch(/^dstack: .*\n$/);
    }
    expect((await dstack(['key', 'get'])).status).toBe(2);
  });
});

describe('completion', () => {
  const complete = (words: readonly string[]): readonly string[] => {
    const script = `source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _dstack; echo "\${COMPREPLY[@]}"`;
    const { stdout } = spawnSync('bash', ['-c', script, 'bash', file, ...words], { encoding: 'utf8' });
    return stdout.trim().split(' ');
  };
  let file = '';

  it('of bash knows commands, their commands and their options', async () => {
    const agent = await startAgent();
    file = join(agent.directory.path, 'completion');
    writeFileSync(file, (await dstack(['completion', 'bash'])).stdout);
    expect(complete(['dstack', 'ver'])).toEqual(['verify', 'verifier', 'version']);
    expect(complete(['dstack-node', 'key', ''])).toContain('get');
    expect(complete(['dstack', 'verify', 'file', '--roo'])).toEqual(['--root']);
    expect(complete(['dstack', 'kms', 'finish', '--j'])).toEqual(['--json']);
  });
});

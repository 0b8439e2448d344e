import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { requireProgram } from '../support/require-program.ts';
import { startAgent } from '../support/running-agent.ts';

const CASES = ['test_missing_values', 'test_secrets', 'test_async_client', 'test_endpoint', 'test_kept_connections'];

it.for(CASES)('the SDK for Python passes %s', async (name, context) => {
  requireProgram(context, 'python3');
  const env = {
    ...process.env,
    PYTHONPATH: join(import.meta.dirname, '../../sdk/python'),
    DSTACK_SIMULATOR_ENDPOINT: (await startAgent()).directory.dstackSock,
  };
  const options = { env, cwd: join(import.meta.dirname, 'python') };
  const { stderr } = await promisify(execFile)('python3', ['-B', '-X', 'dev', '-m', 'unittest', name], options);
  // Python's development mode reports here each socket that was left open.
  expect(stderr).toMatch(/\nRan [1-9]\d* tests.*\n\nOK\n$/);
  expect(stderr).not.toContain('Warning');
});

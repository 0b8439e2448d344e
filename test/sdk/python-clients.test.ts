import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { requireProgram } from '../support/require-program.js';
import { startAgent } from '../support/running-agent.js';

// CI names a newer Python too, whose asyncio differs.
const PYTHONS = ['python3', ...(process.env['PYTHON313'] ? [process.env['PYTHON313']] : [])];
const CASES = ['test_missing_values', 'test_secrets', 'test_async_client', 'test_endpoint'].flatMap((name) =>
  PYTHONS.map((python) => [name, python] as const),
);

it.for(CASES)('the SDK for Python passes %s on %s', async ([name, python], context) => {
  requireProgram(context, 'python3');
  const env = {
    ...process.env,
    PYTHONPATH: join(import.meta.dirname, '../../sdk/python'),
    DSTACK_SIMULATOR_ENDPOINT: (await startAgent()).directory.dstackSock,
  };
  const options = { env, cwd: join(import.meta.dirname, 'python') };
  const { stderr } = await promisify(execFile)(python, ['-B', '-X', 'dev', '-m', 'unittest', name], options);
  // Python's development mode reports here each socket that was left open.
  expect(stderr).toMatch(/\nRan [1-9]\d* tests.*\n\nOK\n$/);
  expect(stderr).not.toContain('Warning');
});

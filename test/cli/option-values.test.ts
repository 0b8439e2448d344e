import { expect, it } from 'vitest';
import { createProgram } from '../../src/cli/program.ts';
import { refusedWith } from '../support/refused-with.ts';

it.each([
  ['dev', '--gpus', ['0', '9'], 'not a number of 1 to 8'],
  ['dev', '--image-document', ['2', '34'], 'neither 3 nor 4'],
  ['dev', '--kms-port', ['', '65536'], 'not a port'],
  ['run', '--app-epoch', ['-1', '4294967296'], 'It is no epoch'],
  ['relay', '--allow', ['kms.test', 'kms.test:0', 'kms.test:65536', '*.test:443'], 'must be a host and a port'],
  ['relay', '--listen', ['3128'], 'must be vsock://3:<port>'],
  ['relay', '--max-connections', ['0', '1.5', '65536'], 'from 1 to 65535'],
  ['simulator', '--tcp', ['localhost', '0', '65533'], 'must be a port, or an address and a port'],
  ['verifier', '--port', ['http', '65536'], 'It is no port'],
])('dstack %s %s refuses %j', (name, option, values, reason) => {
  const command = createProgram().commands.find((one) => one.name() === name);
  command?.exitOverride().configureOutput({ writeErr() {} });
  for (const value of values)
    expect(() => command?.parseOptions([`${option}=${value}`])).toThrow(
      refusedWith('commander.invalidArgument', reason),
    );
});

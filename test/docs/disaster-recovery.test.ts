import { execFileSync } from 'node:child_process';
import { expect, it, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.js';
import { requireProgram } from '../support/require-program.js';
import { follow } from '../support/page.js';
import { laptopFleet, rootShownBy } from '../support/laptop-fleet.js';

it('whoever practises the page replaces a lost KMS, and restores a backup and a copy when all are lost', async (context) => {
  requireProgram(context, 'jq');
  requireProgram(context, 'age');
  const { folder, interrupt } = await laptopFleet();
  const [a, b, c, d, e] = await Promise.all(Array.from({ length: 5 }, sparePort));
  const publicKeyOf = (name: string) => (): string =>
    execFileSync('age-keygen', ['-y', `${name}.key`], { cwd: folder, encoding: 'utf8' }).trim();
  const stop = await follow('docs/guides/disaster-recovery.md', {
    folder,
    async before(command, shell) {
      for (const [file, port] of Object.entries({ 'kms-c.toml': c, 'kms-d.toml': d, 'kms-e.toml': e }))
        if (command === `dstack kms --config ${file}`)
          expect(await shell.run(`adapt ${file} ${port}`)).toMatchObject({ status: 0 });
    },
    own: {
      // The last KMS is lost after the copy of its keys. kms-c stays for the page's final check.
      'dstack kms --config kms-d.toml': () => {
        interrupt('kms-b');
        return 'dstack kms --config kms-d.toml';
      },
      12001: String(a),
      12002: String(b),
      12004: String(d),
      // The page shows the output of real machines.
      'cannot join https://kms-a.example.com:8000': `cannot join https://localhost:${a}`,
      'joined https://kms-b.example.com:8000': `joined https://localhost:${b}`,
      'serves https://kms-d.example.com:8000': `serves https://localhost:${d}`,
      '<root public key>': rootShownBy(folder, 'kms-b.toml'),
      '<public key of security>': publicKeyOf('security'),
      '<public key of escrow>': publicKeyOf('escrow'),
    },
  });
  onTestFinished(stop);
}, 240_000);

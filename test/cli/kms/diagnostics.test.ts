import { afterEach, expect, it } from 'vitest';
import { withRemedies } from '../../../src/cli/remedies.ts';
import { testApp } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { runShown } from '../../support/shown-command.ts';

afterEach(stopAll);

it('words each diagnostic of a text, as a clause or as a sentence', () => {
  expect(withRemedies('no backup [BACKUP_MISSING]; no vote [CHAIN_HEAD_UNREAD later_fact=1]. The end')).toBe(
    "no backup: run `dstack kms backup --output <file>`; no vote. Test the chain's endpoints with `dstack kms check`. The end",
  );
});

it.each([
  ['an unknown code', 'something is wrong [OF_A_LATER_KMS root_epoch=1]'],
  ['a code without its fact', 'the policy went back [ROOT_WENT_BACK]'],
  ['the sentence of dstack-node 0.7', 'this KMS lacks the registered root of epoch 1: run `dstack kms epochs fetch`'],
])('shows %s as it was sent', (_, text) => expect(withRemedies(text)).toBe(text));

it('makes one word of a URL that a KMS has sent', () => {
  expect(withRemedies('served [PEER_SERVED_NEXT_ROOT url=https://a/%3bid]')).toContain("fetch 'https://a/;id'`");
});

it('the commands print the remedy in reports and errors, and leave the code to --json', async () => {
  const app = testApp('diagnosed');
  const kms = await Replica.bootstrap([app]);
  const before = kms.policy;
  await kms.rotate();
  await kms.key(app);
  kms.policy = before;
  const run = (command: string) => runShown(`dstack kms ${command} --config ${kms.writeConfig()}`, kms.path());
  for (const command of ['epochs', 'epochs create']) {
    const output = await run(command);
    expect(output).toContain('confirm it with `dstack kms epochs rollback --root-epoch 0`');
    expect(output).not.toContain('ROOT_WENT_BACK');
  }
  const json = await run('epochs --json');
  expect(json).toContain('"diagnostics":[{"code":"ROOT_WENT_BACK","facts":[{"name":"root_epoch","value":"0"}]}]');
  expect(json).not.toContain('dstack kms');
});

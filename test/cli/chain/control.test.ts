import { expect, it } from 'vitest';
import { type Hex, keccak, ZERO_HASH } from '../../../src/kms/policy/chain/abi.ts';
import { Governance } from '../../support/chain/governance.ts';
import { startGoverned } from '../../support/chain/governed.ts';
import { filled } from '../../support/chain/machines.ts';

it('`check` names those who control the timelock now', { timeout: 60_000 }, async () => {
  const { run, governance, chain } = await startGoverned();
  const { timelock, safe } = governance;
  const row = async () =>
    /^# (\w+) +owner +.*?\(a timelock of 3600 s\) (.*)$/m.exec((await run('check')).output)?.slice(1);
  const change = async (verb: 'grant' | 'revoke', role: Hex, account: Hex): Promise<void> => {
    const execute = await governance.schedule(timelock, `${verb}Role(bytes32,address)`, role, account);
    await governance.passDelay();
    await execute();
  };
  const bySafe = `proposer ${safe} (a Safe with threshold 2)`;
  expect(await row()).toEqual(['ok', `[${bySafe}; no administrator]`]);

  const key = filled(9, 20);
  await change('grant', ZERO_HASH, key);
  expect(await row()).toEqual(['warning', `[${bySafe}; administrator ${key} (a single key)]`]);

  await change('revoke', ZERO_HASH, key);
  await change('grant', keccak('CANCELLER_ROLE'), key);
  expect(await row()).toEqual(['warning', `[${bySafe}; no administrator; ${key} (a single key) can block a change]`]);

  await change('revoke', keccak('CANCELLER_ROLE'), key);
  const other = await Governance.deploy(chain.url, 60);
  await change('grant', keccak('PROPOSER_ROLE'), other.timelock);
  const inner = `(a timelock of 60 s) [proposer ${other.safe} (a Safe with threshold 2); no administrator]`;
  expect(await row()).toEqual(['ok', `[${bySafe} and ${other.timelock} ${inner}; no administrator]`]);
});

import { afterEach, expect, it } from 'vitest';
import type { CommandResult } from '../../../src/cli/command-result.ts';
import { checkAppEpoch, createEpoch, discardEpoch, listEpochs } from '../../../src/cli/kms/epochs.ts';
import { stay } from '../../../src/cli/policy/epochs.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { pinnedClient } from '../../support/kms/rotation.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { typedCall } from '../../support/kms/either-call.ts';

afterEach(stopAll);

const [GUEST, AGENT] = [testApp('guest'), testApp('agent')];
const shown = (result: Promise<CommandResult>): Promise<string> =>
  result.then(({ status, text }) => `${status} ${text.join('\n')}`);

it('advises an activation only when it strands nobody, or follows a leak', async () => {
  const kms = await Replica.bootstrap([GUEST, AGENT]);
  const { call, owner } = kms;
  const guest = hex(GUEST.appId);
  await pinnedClient(portOf(kms.app), AGENT, await kms.newest()).getKey('a');
  expect(await shown(checkAppEpoch(call, guest))).toMatch(/^0 .*at app epoch 0.*only on a fresh disk/s);
  await expect(checkAppEpoch(call, 'ab')).rejects.toThrow('20 bytes');

  await owner.register(await kms.newest('CreateRootEpoch'));
  const listed = await shown(listEpochs(call));
  expect(listed).toMatch(new RegExp(`^0 .*WARNING: activating .* their pin: ${guest}\\.`, 's'));
  expect(listed).not.toContain('activate it');
  expect(await shown(createEpoch(call, false))).toBe(listed);
  expect(await kms.complaints()).toEqual([]);

  await stay({ policy: kms.workspace.policyFile, json: true, appId: guest });
  expect(await shown(listEpochs(call))).toMatch(/^0 .*activate it/s);
  await owner.activate(await kms.newest());
  expect(await shown(listEpochs(call))).toMatch(new RegExp(`^0 .*stay on root epoch 0: ${guest}.*//root-1`, 's'));

  expect(await shown(createEpoch(call, false, true))).toMatch(/^0 .*current +\w+ +leaked\n +2 +unregistered +\w+\n/s);
  await kms.key(AGENT);
  await owner.register(await kms.newest());
  expect(await shown(listEpochs(call))).toMatch(
    /^0 .*activate-root --root-epoch 2 --fresh-disk.*a new pin and a fresh disk/s,
  );
  await owner.activate(await kms.newest());
  expect(await shown(listEpochs(call))).toMatch(new RegExp(`^1 .*which has leaked: ${guest}`, 's'));
  expect(await shown(createEpoch(call, false))).toMatch(/^0 .*which has leaked.*Register epoch 3/s);
  expect(await shown(discardEpoch(call))).toMatch(/^0 /);
});

it('fails if the root that is made after a leak does not record it', async () => {
  const call = typedCall(async () => ({ epochs: [{ leaked: false }, { leaked: false }], problems: [] }));
  await expect(createEpoch(call, false, true)).rejects.toThrow('do not register it');
});

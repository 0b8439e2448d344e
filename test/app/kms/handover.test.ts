import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { Replica } from '../../support/kms/replica.ts';
import { start, type Started, startSource, stopAll, stops } from '../../support/kms/replicas.ts';

afterEach(stopAll);

const socketOf = ({ workspace }: Started): string => join(workspace.directory, 'admin.sock');

/** A new KMS asks for the root keys of `url`. */
async function askForKeys(replica: Started, url: string): Promise<unknown> {
  return (await post(replica.port, 'Onboard', { source_url: url, domain: 'localhost' })).body;
}

const REFUSED = { error: expect.stringMatching(/only while an administrator lets it/), code: 'UNAUTHORIZED' };

it('without any setting, root keys leave only while the window is open', async () => {
  const first = await Replica.onboarding([], { endsWith: stops });
  const source = {
    root: await first.makeKeys(),
    url: first.url,
    app: first.app,
    port: first.port,
    workspace: first.workspace,
  };
  const replica = await start();
  const setWindow = (seconds: number) => callAdmin(socketOf(source), 'SetHandoverWindow', { seconds });
  const secondsLeft = async (): Promise<unknown> =>
    (await callAdmin(socketOf(source), 'GetStatus')).json()['handover_seconds_left'];

  expect(await askForKeys(replica, source.url)).toEqual(REFUSED);
  expect((await setWindow(600)).status).toBe(200);
  expect(await secondsLeft()).toBeGreaterThan(590);
  expect((await setWindow(0)).status).toBe(200);
  expect(await askForKeys(replica, source.url)).toEqual(REFUSED);

  await setWindow(600);
  expect(await askForKeys(replica, source.url)).toEqual({ k256_pubkey: source.root });
  expect((await setWindow(3601)).json()).toMatchObject({ code: 'INVALID_ARGUMENT' });
});

it('with core.handover = "off" they never leave, and there is no window', async () => {
  const source = await startSource({ handover: 'off' });
  expect((await callAdmin(socketOf(source), 'SetHandoverWindow', { seconds: 60 })).json()).toEqual({
    error: 'there is no window to open or close: core.handover is "off"',
    code: 'INVALID_ARGUMENT',
  });
  expect(await askForKeys(await start(), source.url)).toMatchObject({ code: 'UNAUTHORIZED' });
});

// spec/api.md section 2.3.
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { toWireError } from '../../../src/http/error-map.ts';
import { upstreamStatus } from '../../../src/kms/handlers/statuses.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { attestedClient, machineOf, testApp } from '../../support/development-kms.ts';
import { RELEASING } from '../../support/kms/releasing-methods.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { openSession } from '../../support/session-client.ts';

const [LISTED, OTHER] = [testApp('listed'), testApp('other')];

afterEach(stopAll);

it("upstream's methods have upstream's statuses, and GetKey has 400 for the same causes", async () => {
  const kms = await Replica.bootstrap([LISTED]);
  const anonymous = await openSession('prpc over HTTP/1.1', kms.port, null);
  onTestFinished(() => anonymous.close());
  const statuses = async (machine: ReturnType<typeof machineOf>) => {
    const client = await attestedClient(kms.port, machine);
    onTestFinished(() => client.close());
    const csr = await RELEASING['KMS.SignCert'].request({ machine, challenge: new Uint8Array() });
    return async () => [
      (await client.call('GetAppKey')).status,
      (await anonymous.call('SignCert', csr)).status,
      (await client.call('GetKey', { name: 'a' })).status,
    ];
  };
  const listed = await statuses(machineOf(LISTED));
  expect(await listed()).toEqual([200, 200, 200]);
  expect(await (await statuses(machineOf(OTHER)))()).toEqual([403, 403, 400]);
  const machine = machineOf(LISTED);
  const forOtherKey = await statuses({ ...machine, attest: () => machine.attest(new Uint8Array(64)) });
  expect(await forOtherKey()).toEqual([422, 422, 400]);
  expect((await anonymous.call('GetAppKey')).status, 'no evidence').toBe(400);

  kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), kms: {} });
  expect(await listed(), 'the KMS itself is denied').toEqual([503, 503, 400]);
});

it.each([
  [new CollateralError('COLLATERAL_UNAVAILABLE', ''), 503],
  [new CollateralError('COLLATERAL_REJECTED', ''), 503],
  [new VerificationError('TCB_INFO_EXPIRED', ''), 503],
  [new VerificationError('VM_CONFIG_MALFORMED', ''), 400],
  [new AppraisalError('KEYS_LEAKED', ''), 403],
  [new AppraisalError('RELEASE_GATE_CLOSED', ''), 400],
  [new TypeError(''), 400],
])('%o has status %i', (error, status) => {
  expect(upstreamStatus(error, toWireError(error))).toBe(status);
});

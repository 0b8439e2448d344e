import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { releaseAppKey, type ReleasedAppKeys } from '../../../src/kms/release/release-app-key.ts';
import type { Release } from '../../../src/kms/release/release-log.ts';
import { IMAGE, testApp } from '../../support/development-kms.ts';
import {
  app,
  bootOf,
  type Machine,
  naming,
  nitro,
  type Operator,
  otherImage,
  outcomeOf,
  rulesOf,
  snp,
  tcb,
  tdx,
  verified,
  selfOn,
} from '../../support/kms/callers.ts';
import { keys } from '../../support/kms/root-keys.ts';

const kms = tdx({}, testApp('kms'));
const keyring = new Keyring([keys], 0);

/** GetAppKey of a KMS that is itself on a TDX machine and asks the policy about itself first. */
function getAppKey(caller: Machine, operator: Operator = {}, apiVersion = 1) {
  const { rules, asked } = rulesOf(operator);
  const recorded: Release[] = [];
  const self = selfOn(kms, rules);
  const released = async (): Promise<ReleasedAppKeys> =>
    releaseAppKey(
      { apiVersion, vmConfig: '', launchTicket: '', verified: await verified(caller), peer: 'tcp:192.0.2.1:1' },
      { self, rules, keyring, releases: { append: async (release) => void recorded.push(release) } },
    );
  return { released: released(), asked, recorded };
}

describe('GetAppKey', () => {
  const ALL = 'policy on kms, policy, images';
  type Row = [what: string, outcome: string, asked: string, caller: Machine, operator?: Operator, apiVersion?: number];
  it.each<Row>([
    ['listed application', 'accepted', ALL, tdx()],
    ['version 0', 'accepted', ALL, tdx(), {}, 0],
    ['version 2', 'ServiceError INVALID_ARGUMENT', 'nobody', tdx(), {}, 2],
    ['the KMS is not listed', 'ServiceError INTERNAL_ERROR', 'policy on kms', tdx(), { kms: 'no' }],
    ['no answer about the KMS', 'ServiceError INTERNAL_ERROR', 'policy on kms', tdx(), { kms: 'no answer' }],
    ['closed gate', 'AppraisalError RELEASE_GATE_CLOSED', 'policy on kms', snp()],
    ['old TCB', 'AppraisalError TCB_STATUS_NOT_ACCEPTED', 'policy on kms', tdx(tcb('OutOfDate'))],
    ['application not listed', 'PolicyError NOT_REGISTERED', 'policy on kms, policy', tdx(), { app: 'no' }],
    ['no answer', 'PolicyError BACKEND_UNAVAILABLE', 'policy on kms, policy', tdx(), { app: 'no answer' }],
    ['unknown image', 'AppraisalError IMAGE_NOT_VERIFIABLE', ALL, tdx(naming(otherImage))],
  ])('%s: %s, asked: %s', async (_what, outcome, asked, caller, operator, apiVersion) => {
    const call = getAppKey(caller, operator, apiVersion);
    expect(await outcomeOf(() => call.released)).toBe(outcome);
    expect(call.asked.join(', ') || 'nobody').toBe(asked);
    expect(call.recorded.map(({ method }) => method)).toEqual(outcome === 'accepted' ? ['GetAppKey'] : []);
  });

  it('takes a session for unbound unless told otherwise', async () => {
    const { released } = getAppKey(tdx(), { requiresBinding: true });
    expect(await outcomeOf(() => released)).toBe('AppraisalError SESSION_NOT_BOUND');
  });

  it('tells an application why it was refused in the words of the existing KMS', async () => {
    const textOf = async (caller: Machine, operator: Operator) =>
      messageChain(await getAppKey(caller, operator).released.catch((error: unknown) => error));
    expect(await textOf(tdx(), { app: 'no' })).toBe('App not allowed: Boot denied: not listed');
    expect(await textOf(snp(), {})).toBe('amd sev-snp key release is not enabled');
  });
});

describe('the keys of an application', () => {
  const open: Operator = { sevSnpKeyRelease: true, imagesUnverified: true };
  const composeHash = createHash('sha256').update('next version').digest();
  const instanceId = Buffer.alloc(20, 0x77);
  it.each<[who: string, changed: string, caller: Machine]>([
    ['the same machine again', 'nothing', tdx()],
    ['the next version of the application', 'nothing', tdx({}, { ...app, composeHash })],
    ['another OS image', 'nothing', tdx({ imageHash: otherImage })],
    ['a machine of another vendor', 'nothing', snp()],
    ['another instance', 'disk', tdx({ app: { ...bootOf(app), instanceId } })],
    ['an enclave, which has no instance', 'disk', nitro()],
    ['another application', 'disk, environment, signing', tdx({}, testApp('another'))],
  ])('%s: %s differs', async (_caller, changed, caller) => {
    const keysOf = async (machine: Machine) => {
      const { diskCryptKey, envCryptKey, k256Key } = await getAppKey(machine, open).released;
      return Object.entries({ disk: diskCryptKey, environment: envCryptKey, signing: k256Key });
    };
    const before = new Map(await keysOf(tdx()));
    const found = (await keysOf(caller)).filter(([name, key]) => !Buffer.from(key).equals(before.get(name) ?? key));
    expect(found.map(([name]) => name).join(', ') || 'nothing').toBe(changed);
  });

  it('come with the root certificate, the gateway and the image they were released to', async () => {
    expect(await getAppKey(tdx()).released).toMatchObject({
      rootCaCert: keys.rootCa.certificatePem,
      gatewayAppId: 'gateway',
      osImageHash: IMAGE,
    });
  });
});

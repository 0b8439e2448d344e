import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import type { AppAuthorizer } from '../../../../src/kms/authorization/app-authorizer.ts';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.ts';
import { PolicyService } from '../../../support/policy-service.ts';

const info: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: 'a1'.repeat(32),
  osImageHash: '05'.repeat(32),
  mrSystem: 'b2'.repeat(32),
  appId: 'ab'.repeat(20),
  composeHash: 'c0'.repeat(32),
  instanceId: '',
  deviceId: 'dd'.repeat(32),
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};
const TICKET_HASH = '81'.repeat(32);
const ROOTS = 'ee'.repeat(32);

let service: PolicyService;
let policy: AppAuthorizer;
let url: string;
/** Milliseconds. */
let now: number;
let said: string[];

beforeEach(async () => {
  service = new PolicyService();
  service.rootEpochHash = ROOTS;
  url = await service.start();
  now = 0;
  said = [];
  policy = policyOf();
});
afterEach(() => service.stop());

const policyOf = (calls: 'auto' | 'authorize' | 'bootAuth' = 'auto', timeoutMs = 10_000): AppAuthorizer =>
  createWebhookPolicy({
    url,
    version: '1',
    calls,
    timeoutMs,
    onGeneration: (generation) => void said.push(generation),
    now: () => now,
  });
/** The gateway that the answer names says which calls decided. */
const decide = async (about: BootInfo = info): Promise<string> => {
  try {
    return (await policy.authorizeApp(about, 'app_get_key')).gatewayAppId;
  } catch (error) {
    return String((error as { code?: string }).code);
  }
};
const paths = (): readonly string[] => service.take().map(({ path }) => path);

describe('an auth service that knows launch tickets', () => {
  it('is asked by the calls that check them, with operation and hash', async () => {
    expect(await decide({ ...info, launchTicketHash: TICKET_HASH })).toBe('newer');
    const [look, question, ...more] = service.take();
    expect(look?.body).toMatchObject({ appId: '00'.repeat(20) });
    expect(question).toEqual({
      path: '/authorizeApp',
      body: { ...info, launchTicketHash: TICKET_HASH, operation: 'app_get_key' },
    });
    expect(more).toEqual([]);
    await policy.authorizeKms(info, 'kms_import_keys', { rootEpoch: 0 });
    await policy.authorizeKms(info, 'kms_serve');
    expect(service.take()).toEqual([
      { path: '/authorizeKms', body: { ...info, operation: 'kms_import_keys', requestedRootEpoch: 0 } },
      { path: '/authorizeKms', body: { ...info, operation: 'kms_serve' } },
    ]);
  });

  it('is not told about GPUs', async () => {
    await decide({ ...info, gpus: {} } as BootInfo);
    expect(service.take().at(-1)?.body).toEqual({ ...info, operation: 'app_get_key' });
  });

  it('names the epoch at which a refused machine is to be registered', async () => {
    Object.assign(service, { appEpoch: 3, refusals: { app_get_key: 'Device not allowed' } });
    const refusal = await policy.authorizeApp(info, 'app_get_key').catch((error: unknown) => error);
    expect(policy.advise('app', info, refusal as Error).changes).toMatchObject([
      { text: `addDeviceAtEpoch(3, 0x${info.deviceId})` },
    ]);
  });

  it('is asked about few applications for one stranger, and still about those of others', async () => {
    service.appEpoch = 2;
    const ask = (id: number, sender: string): Promise<number> => policy.appEpoch(String(id).padStart(40, '0'), sender);
    await Promise.allSettled(Array.from({ length: 100 }, (_, id) => ask(id, 'stranger')));
    expect(paths().filter((path) => path.startsWith('/app/'))).toHaveLength(16);
    await expect(ask(100, 'stranger')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' });
    expect([await ask(100, 'other'), await ask(100, 'stranger')]).toEqual([2, 2]);
    service.appEpoch = 3;
    now += 1_001;
    expect(await ask(100, 'stranger')).toBe(3);
  });

  it('refuses by them, whatever its older calls say', async () => {
    service.tickets = [TICKET_HASH];
    expect(await decide()).toBe('NOT_REGISTERED');
    expect(paths()).toEqual(['/authorizeApp', '/authorizeApp']);
  });

  it.each([404, 405, 400, 503])(
    'that then answers them with %i stops releases, and is not asked otherwise',
    async (status) => {
      await decide();
      service.take();
      service.status = status;
      expect(await decide()).toBe('BACKEND_UNAVAILABLE');
      now += 3_600_000;
      expect(await decide()).toBe('BACKEND_UNAVAILABLE');
      // A 503 may be of one instance, so each question is repeated.
      expect(paths()).toEqual(Array(status === 503 ? 4 + 2 : 2).fill('/authorizeApp'));
      service.status = null;
      expect(await decide()).toBe('newer');
    },
  );

  it.each([500, 502, 503, 400, 422, 429, 302])(
    'is not taken for an older one because it answers %i at first',
    async (status) => {
      // A 429 is repeated until the deadline.
      if (status === 429) policy = policyOf('auto', 3000);
      service.status = status;
      expect(await decide()).toBe('BACKEND_UNAVAILABLE');
      service.status = null;
      expect(await decide()).toBe('newer');
      expect(paths()).not.toContain('/bootAuth/app');
    },
  );

  it('decides about a bootstrap by them before root keys are registered', async () => {
    service.rootEpochHash = '00'.repeat(32);
    expect(await policy.authorizeKms(info, 'kms_bootstrap')).toMatchObject({ gatewayAppId: 'newer' });
    expect(await decide()).toBe('older');
  });

  it('decides by its older calls until root keys are registered', async () => {
    service.rootEpochHash = '00'.repeat(32);
    expect(await decide()).toBe('older');
    service.rootEpochHash = ROOTS;
    now += 10_001;
    expect(await decide()).toBe('newer');
    expect(said).toEqual(['bootAuth', 'authorize']);
  });
});

describe('an auth service from before launch tickets', () => {
  beforeEach(() => {
    service.withoutAuthorize = 404;
  });

  it('is asked by the calls it has, and soon by the newer ones when it is replaced', async () => {
    expect([await decide(), await decide()]).toEqual(['older', 'older']);
    expect(paths()).toEqual(['/authorizeApp', '/bootAuth/app', '/bootAuth/app']);
    service.withoutAuthorize = null;
    now += 10_001;
    expect(await decide()).toBe('newer');
    expect(said).toEqual(['bootAuth', 'authorize']);
  });

  it.each([401, 403, 404, 405, 501])('may answer the call it does not know with %i', async (status) => {
    service.withoutAuthorize = status;
    expect(await decide()).toBe('older');
  });

  it('decides nothing where the configuration demands the newer calls', async () => {
    policy = policyOf('authorize');
    expect(await decide()).toBe('BACKEND_UNAVAILABLE');
    expect(paths()).toEqual(['/authorizeApp']);
  });

  it('is asked as ever where the configuration says that it is one, even if it is broken otherwise', async () => {
    service.withoutAuthorize = 500;
    expect(await decide()).toBe('BACKEND_UNAVAILABLE');
    service.take();
    policy = policyOf('bootAuth');
    expect(await decide()).toBe('older');
    expect(service.take()).toEqual([{ path: '/bootAuth/app', body: { ...info, attestationMode: 'dstack-tdx' } }]);
  });
});

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import type { AuthorizerInfo, EpochSource } from '../../../src/kms/authorization/app-authorizer.ts';
import { applicationReport } from '../../../src/kms/rotation/application-report.ts';
import { type KeyHistory, NO_HISTORY } from '../../../src/kms/rotation/key-history.ts';
import { createWebhookPolicy } from '../../../src/kms/policy/webhook/webhook-policy.ts';
import { AS_SERVICE, asChain, asFile } from '../../support/kms/held-roots.ts';

const GATEWAY = 'ab'.repeat(20);
const GUEST = { isPinned: false, newestRoot: 0, hasBooted: true };
const HISTORY: KeyHistory = {
  extent: 'whole',
  callers: [],
  apps: new Map([
    ['agent', { isPinned: true, newestRoot: 0, hasBooted: false }],
    ...['old', 'new', 'unknown'].map((id) => [id, GUEST] as const),
  ]),
  gatewayRoots: new Map(),
};
const FILE = asFile(new Map(['agent', 'old', 'new', 'unseen', GATEWAY].map((id) => [id, 0])));
const MOVED = { apps: new Map([['new', { ...GUEST, newestRoot: 1 }]]) };
const ALL = { agent: 0, old: 0, new: 0, unseen: 0, [GATEWAY]: 0 };

interface Situation {
  readonly epochSource: EpochSource;
  /** Root 1 is active, and not only registered. */
  readonly active?: boolean;
  readonly gatewayAppId?: string;
  readonly leak?: boolean;
  readonly stays?: Readonly<Record<string, number>>;
  readonly history?: Partial<KeyHistory>;
}

async function report({
  epochSource,
  active = false,
  leak = false,
  stays,
  history,
  gatewayAppId = `0x${GATEWAY.toUpperCase()}`,
}: Situation) {
  const rootEpoch = Number(active);
  const appRootEpoch = async (id: string) => stays?.[id];
  const info = async () => ({ gatewayAppId }) as AuthorizerInfo;
  const {
    problems,
    doubts = [],
    notes,
  } = await applicationReport(
    { currentEpoch: rootEpoch, firstSafeEpoch: () => Number(leak) },
    { rootEpoch, rootEpochHash: '', oldestRootEpoch: stays && 0 },
    active ? undefined : 1,
    {
      policy: { epochSource, appRootEpoch, info },
      oldestServed: 0,
      history: async () => ({ ...HISTORY, ...history }),
    },
  );
  return { problems: [...problems, ...doubts.map((text) => `doubt: ${text}`)].join('\n'), notes: notes.join('\n') };
}

it.each<[string, Situation, RegExp, RegExp]>([
  ['a file', FILE, /pin: agent, old, new, unseen, \w+ \(the gateway\)\..*APP_STRANDED_BY_FILE/, /ask every replica/],
  ['stays', { ...FILE, stays: ALL, history: { extent: 'part' } }, /^$/, /Only a part/],
  ['a stay on the next root', { ...FILE, stays: { ...ALL, new: 1 } }, /pin: new\./, /replica/],
  ['a file without a gateway', { ...FILE, gatewayAppId: '' }, /^activating.*pin: old/, /replica/],
  [
    'the same and no log',
    { ...FILE, gatewayAppId: '', history: NO_HISTORY },
    /^doubt.*pin: agent, old/,
    /No audit log/,
  ],
  [
    'a service and no log',
    { ...AS_SERVICE, history: NO_HISTORY },
    /cannot name them.*APP_STRANDED_BY_SERVICE/,
    /No audit log/,
  ],
  [
    'a contract',
    asChain(async () => undefined),
    /gateway\), agent, old, new, unknown\..*APP_STRANDED_BY_CONTRACT/,
    /ask every replica/,
  ],
  [
    'dropped ones',
    { epochSource: { ...AS_SERVICE.epochSource, lookUp: async (id) => (id === 'new' ? { appEpoch: 0 } : null) } },
    /pin: new\./,
    /no longer knows/,
  ],
  ['a leak', { ...FILE, gatewayAppId: '', leak: true }, /^$/, /new pin and a fresh disk: agent, old, new, unseen/],
  [
    'an activation',
    { ...FILE, active: true, stays: ALL },
    /^$/,
    /epoch 0: agent, old, new.*root-1\..*Restart the gateway/s,
  ],
  [
    'a restarted gateway',
    { ...FILE, active: true, stays: ALL, history: { gatewayRoots: new Map([[GATEWAY, 1]]) } },
    /^$/,
    /<port>\.\nThe audit log/,
  ],
  [
    'a stay on a leaked root',
    { ...FILE, active: true, leak: true, stays: ALL },
    /has leaked: agent, old, new/,
    /Move the gateway/,
  ],
  [
    'the same without the gateway',
    { ...FILE, active: true, leak: true, stays: { old: 0 } },
    /old/,
    /do not restart it/,
  ],
  ['a forgotten stay', { ...FILE, active: true }, /^$/, /do not stay: old, new\..*let them stay/],
  ['the same after a leak', { ...FILE, active: true, leak: true }, /^$/, /do not stay: old, new\..*fresh disk/],
  [
    'a late stay without the gateway',
    { ...FILE, active: true, stays: { old: 0 } },
    /^$/,
    /Let the gateway stay.*do not stay: new\./s,
  ],
  ['a second activation', { ...FILE, stays: ALL, history: MOVED }, /^$/, /before a rollback: new\./],
  ['a finished rotation', { ...FILE, active: true, history: MOVED }, /^$/, /^$/],
])('reports on %s', async (_, situation, problems, notes) => {
  expect(await report(situation)).toEqual({
    problems: expect.stringMatching(problems),
    notes: expect.stringMatching(notes),
  });
});

it('asks a service about each of 1,000 applications, and takes no silence for a stay', async () => {
  const history = { apps: new Map(Array.from({ length: 1000 }, (_, at) => [String(at), GUEST])) };
  const server = createServer(({ url }, response) => {
    response.writeHead(url === '/app/0x500' ? 500 : 200).end('{"currentAppEpoch":0,"appRootEpoch":0}');
  }).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { epochSource } = createWebhookPolicy({ url, version: '0', calls: 'authorize' });
  expect((await report({ epochSource, history, stays: {} })).problems).toMatch(/their pin: 500\./);
});

it.each([
  [0, /do not restart it/],
  [1, /Restart the gateway/],
])('at the rotation after a leak, advises a gateway under root %i', async (root, advice) => {
  const info = async () => ({ gatewayAppId: GATEWAY }) as AuthorizerInfo;
  const { notes } = await applicationReport(
    { currentEpoch: 2, firstSafeEpoch: () => 1 },
    { rootEpoch: 2, rootEpochHash: '', oldestRootEpoch: 1 },
    undefined,
    {
      policy: { ...FILE, appRootEpoch: async () => 1, info },
      oldestServed: 0,
      history: async () => ({ ...HISTORY, gatewayRoots: new Map([[GATEWAY, root]]) }),
    },
  );
  expect(notes.join()).toMatch(advice);
});

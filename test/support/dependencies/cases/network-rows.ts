import { expect } from 'vitest';
import { Agent } from '../agent.ts';
import { chainBehindNames } from '../chain.ts';
import { isOutage } from '../fault.ts';
import { askingPolicyAt, Kms } from '../kms.ts';
import { Link } from '../link.ts';
import { callers, origin } from '../origin.ts';
import * as services from '../services.ts';
import { eventually } from '../waiting.ts';
import { FAULT_SECONDS, type Row } from './case.ts';

const nameServers: Row = async (site, names, fault) => {
  const policy = await Link.start(site, names, 'policy.test', await services.policyServiceWithoutIds(site));
  const kms = await Kms.start(site, { core: askingPolicyAt(`http://${policy.host}`) });
  const servers = fault === 'moved' ? [await names.another()] : [names.first, names.second];
  await names.become(fault === 'moved' ? 'refusing' : fault);
  names.configure([], servers);
  await kms.servesEveryKey(FAULT_SECONDS);
  // Only a lookup that succeeds finds the new address.
  if (isOutage(fault)) await names.become('well');
  await policy.become('moved');
  await kms.recovers();
};

const nameServersAtStart: Row = async (site, names, fault) => {
  const policy = await Link.start(site, names, 'policy.test', await services.policyService(site));
  await names.become(fault === 'moved' ? 'refusing' : fault);
  const kms = await Kms.launch(site, { core: askingPolicyAt(`https://${policy.host}`) });
  if (fault !== 'slow') {
    await kms.isUnreadyFor('policy');
    await kms.refuses('INTERNAL_ERROR', /the lookup of policy\.test (failed|did not end)/);
    if (fault === 'moved') names.configure([], [await names.another()]);
    else await names.become('well');
  }
  await kms.recovers();
  await kms.servesEveryKey(3);
};

/** The cell of a dependency without which the policy cannot be asked. */
async function stopsAllKeys(kms: Kms, link: Link, fault: Parameters<Row>[2], cause: RegExp): Promise<void> {
  await link.become(fault);
  if (fault === 'slow') return kms.servesEveryKey(FAULT_SECONDS);
  if (isOutage(fault)) {
    await kms.refuses('INTERNAL_ERROR', /policy\.test/);
    await kms.isUnreadyFor('policy');
    await kms.refuses('INTERNAL_ERROR', cause);
    await link.become('well');
  }
  await kms.recovers();
}

const policyService: Row = async (site, names, fault) => {
  const policy = await Link.start(site, names, 'policy.test', await services.policyService(site));
  const kms = await Kms.start(site, { core: askingPolicyAt(`https://${policy.host}`) });
  const step = fault === 'refusing' ? 'ECONNREFUSED' : 'no (answer|TLS handshake) within';
  await stopsAllKeys(kms, policy, fault, new RegExp(`policy\\.test.*${step}`));
};

/** Two of the three make a quorum. */
const chainProviders: Row = async (site, names, fault) => {
  const { providers, config } = await chainBehindNames(site, names);
  const [first, second] = providers as [Link, Link];
  const kms = await Kms.start(site, { core: config });
  await first.become(fault);
  await kms.servesEveryKey(FAULT_SECONDS);
  await second.become(fault);
  if (isOutage(fault)) {
    await kms.isUnreadyFor('policy');
    await kms.refuses('INTERNAL_ERROR', /no quorum.*rpc[12]\.test/);
    await second.become('well');
  }
  await kms.recovers();
};

const proxy: Row = async (site, names, fault) => {
  const policy = await Link.start(site, names, 'policy.test', await services.policyService(site));
  const link = await Link.start(site, names, 'proxy.test', await services.proxyService(site));
  const env = { HTTPS_PROXY: `http://${link.host}` };
  const kms = await Kms.start(site, { core: askingPolicyAt(`https://${policy.host}`), env });
  // Silence in an open tunnel cannot be told from that of the service at its end.
  if (fault === 'silent') link.forwarder.hangUp();
  await stopsAllKeys(kms, link, fault, /proxy/);
};

const peer: Row = async (site, names, fault) => {
  const link = await Link.start(site, names, 'kms.test', (await origin()).port);
  const kms = await Kms.start(site, { core: { audit: { peers: [`https://${link.host}`] } } });
  await link.become(fault);
  await kms.servesEveryKey(FAULT_SECONDS);
  if (fault === 'slow') return;
  if (fault === 'moved') return eventually(() => expect(link.forwarder.connections).toBeGreaterThan(0));
  await kms.log.complains(/kms\.test:\d+ exchanges no epochs/);
  await link.become('well');
  await kms.log.says('exchanges epochs again');
};

const collateralService: Row = async (site, names, fault) => {
  const link = await Link.start(site, names, 'pccs.test', await services.collateralService(site));
  const attestation = { collateral_file: null, urls: { pccs: `https://${link.host}` } };
  const kms = await Kms.start(site, { core: { attestation } });
  const [newcomer = null] = (await callers()).ofPlatforms;
  await link.become(fault);
  const ofNewcomer = async (): Promise<void> => {
    if (fault === 'slow') expect(await kms.ask(newcomer)).toBe('key');
    if (isOutage(fault)) await kms.refuses('INTERNAL_ERROR', /COLLATERAL_UNAVAILABLE.*pccs\.test/, [newcomer]);
  };
  await Promise.all([kms.servesEveryKey(FAULT_SECONDS), ofNewcomer()]);
  if (isOutage(fault)) await link.become('well');
  await kms.recovers(newcomer);
};

const imageServer: Row = async (site, names, fault) => {
  const link = await Link.start(site, names, 'images.test', await services.imageService(site));
  const kms = await Kms.start(site, { core: { image: { download_url: `https://${link.host}/{OS_IMAGE_HASH}` } } });
  const [known = null, newcomer = null] = (await callers()).ofImages;
  await kms.recovers(known);
  await link.become(fault);
  const ofNewcomer = async (): Promise<void> => {
    if (isOutage(fault)) await kms.refuses('INTERNAL_ERROR', /BACKEND_UNAVAILABLE.*the image server/, [newcomer]);
    else expect(await kms.ask(newcomer)).toBe('key');
  };
  await Promise.all([kms.servesEveryKey(FAULT_SECONDS), ofNewcomer()]);
  expect(await kms.ask(known)).toBe('key');
  if (isOutage(fault)) await link.become('well');
  await kms.recovers(newcomer);
};

const traceCollector: Row = async (site, names, fault) => {
  let batches = 0;
  const port = await services.httpsService(site, (request, response) =>
    request.resume().on('end', () => response.end(() => batches++)),
  );
  const link = await Link.start(site, names, 'traces.test', port);
  const kms = await Kms.start(site, { env: { OTEL_EXPORTER_OTLP_ENDPOINT: `https://${link.host}` } });
  const exportsMore = async (before = batches): Promise<void> =>
    eventually(async () => {
      expect(await kms.ask()).toBe('key');
      expect(batches).toBeGreaterThan(before);
    });
  await exportsMore();
  await link.become(fault);
  await kms.servesEveryKey(FAULT_SECONDS);
  if (isOutage(fault)) {
    await kms.log.complains(/traces cannot be exported/);
    await link.become('well');
  }
  await exportsMore();
};

const kmsOfAgent: Row = async (site, names, fault) => {
  const kms = await Kms.start(site);
  const link = await Link.start(site, names, 'kms.test', kms.port);
  const running = await Agent.launch(site, [link.host]);
  await running.getsKeys();
  await link.become(fault);
  const starting = await Agent.launch(site, [link.host]);
  expect(await running.ask()).toBe('key');
  if (isOutage(fault)) {
    const [certificate] = await Promise.all([
      running.ask('GetTlsKey'),
      starting.log.complains(/a KMS gave no keys.*kms\.test/),
    ]);
    expect(certificate).toMatch(/^(NOT_READY|INTERNAL_ERROR): .*kms\.test/);
    expect(await starting.ask()).toMatch(/^NOT_READY: /);
    await link.become('well');
  }
  await starting.getsKeys();
  await eventually(async () => expect(await running.ask('GetTlsKey')).toBe('key'));
};

const firstKmsOfAgent: Row = async (site, names, fault) => {
  const kms = await Kms.start(site);
  const first = await Link.start(site, names, 'kms.test', kms.port);
  const second = await Link.start(site, names, 'second.kms.test', kms.port);
  const running = await Agent.launch(site, [first.host, second.host]);
  await running.getsKeys();
  await first.become(fault);
  expect(await running.ask('GetTlsKey')).toBe('key');
  const starting = await Agent.launch(site, [first.host, second.host]);
  await starting.getsKeys();
  if (isOutage(fault)) await starting.log.complains(/a KMS gave no keys.*[ /]kms\.test/);
};

export const NETWORK_ROWS: Readonly<Record<string, Row>> = {
  'name servers at the start of a KMS': nameServersAtStart,
  'name servers of a running KMS': nameServers,
  'policy service': policyService,
  'providers of a chain': chainProviders,
  proxy,
  peer,
  'collateral service': collateralService,
  'image server': imageServer,
  'trace collector': traceCollector,
  'the only KMS of an agent': kmsOfAgent,
  'the first KMS of an agent': firstKmsOfAgent,
};

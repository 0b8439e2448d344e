// The services that a KMS calls. Each listens on 127.0.0.1 until its site ends, and is known by its port.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { pccsAnswer } from '../attestation/pccs-answers.ts';
import { NOW, SEED } from '../development-kms.ts';
import { archiveOf, hashOf } from '../images/small-image.ts';
import { PolicyService } from '../policy-service.ts';
import { IMAGES, origin } from './origin.ts';
import type { Site } from './site.ts';
import { eventually } from './waiting.ts';

const portOf = (url: string): number => Number(new URL(url).port);

/** @param files the path of its certificate and its key, without `.crt` and `.key` */
export async function httpsService(site: Site, respond: RequestListener, files?: string): Promise<number> {
  const path = files ?? (await origin()).path('service');
  const identity = { cert: readFileSync(`${path}.crt`), key: readFileSync(`${path}.key`) };
  const server = createServer(identity, respond);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  site.cleanups.push(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

/** `dstack policy serve` with TLS, which sends request ids back. @param changes members that replace the policy's */
export async function policyService(site: Site, changes: object = {}): Promise<number> {
  const shared = await origin();
  const text = JSON.stringify({ ...(JSON.parse(shared.policy) as object), ...changes });
  const service = await startPolicyService({
    policy: site.write(`policy-${site.cleanups.length}.json`, text),
    host: '127.0.0.1',
    port: 0,
    tls: { cert: shared.path('service.crt'), key: shared.path('service.key') },
  });
  site.cleanups.push(() => service.stop());
  return portOf(service.url);
}

/** One like upstream's, with plain HTTP. It sends no ids back, so each request to it takes a new connection. */
export async function policyServiceWithoutIds(site: Site): Promise<number> {
  const service = new PolicyService();
  service.withoutAuthorize = 404;
  site.cleanups.push(() => service.stop());
  return portOf(await service.start());
}

const pki = createDevelopmentTdxPki(SEED);
const usual = createDevelopmentCollateral(pki, { now: NOW });
const ARCHIVES = new Map(IMAGES.map((image) => [`/${hashOf(image)}`, archiveOf(image)]));

/** A PCCS that knows every processor. */
export function collateralService(site: Site): Promise<number> {
  const { fmspc: usualModel } = JSON.parse(usual.tcbInfo) as { fmspc: string };
  return httpsService(site, ({ url = '' }, response) => {
    const model = /fmspc=(\w+)/.exec(url)?.[1] ?? usualModel;
    const tcbInfo = usual.tcbInfo.replace(usualModel, model.toUpperCase());
    const collateral = { ...usual, tcbInfo, tcbInfoSignature: pki.keys.tcbSigner.sign(Buffer.from(tcbInfo)) };
    const { status, headers, body } = pccsAnswer(collateral, url.replace(model, usualModel));
    response.writeHead(status, headers).end(body);
  });
}

/** Has `IMAGES` at `/<hash>`. @param before each response waits for it */
export function imageService(site: Site, before = (): Promise<void> => Promise.resolve()): Promise<number> {
  return httpsService(site, ({ url = '' }, response) => {
    void before().then(() => response.writeHead(ARCHIVES.has(url) ? 200 : 404).end(ARCHIVES.get(url)));
  });
}

/** tinyproxy, which looks names up as the site's other programs do. */
export async function proxyService(site: Site): Promise<number> {
  const port = 12_000 + site.number;
  site.run(['tinyproxy', '-d', '-c', site.write('tinyproxy.conf', `Port ${port}\nListen 127.0.0.1\nMaxClients 100\n`)]);
  await eventually(async () => {
    const socket = connect(port, '127.0.0.1');
    await once(socket, 'connect');
    socket.destroy();
  });
  return port;
}

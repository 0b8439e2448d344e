// Calls the echo server in one way. The arguments are a `TlsSetUp` in JSON, and the name of the way.
import { readFileSync } from 'node:fs';
import { Agent, request, type RequestOptions } from 'node:https';
import { setDefaultCACertificates } from 'node:tls';
import type * as Sdk from '../../../../sdk/typescript/src/index.ts';
import type * as Verify from '../../../../src/verifier/library.ts';
import { type EchoOrder, importPackage, takeOrders, type TlsSetUp, type Way } from './orders.ts';

/** Makes one request, reads its whole response, and returns the length of that. */
type Send = (body: Buffer<ArrayBuffer> | null) => Promise<number>;

const setUp = JSON.parse(process.argv[2] ?? '') as TlsSetUp;
const { siteUrl, siteCa, mutualUrl, appId } = setUp;

const WAYS: Readonly<Record<Way, () => Promise<Send>>> = {
  async 'verifying fetch'() {
    const { createVerifiedFetch, knownImages, recordedSources } =
      await importPackage<typeof Verify>('dstack-node/verify');
    const verifying = createVerifiedFetch(siteUrl, readFileSync(setUp.expectFile), {
      accept: ['simulated'],
      roots: setUp.roots.map((file) => readFileSync(file)),
      images: knownImages(readFileSync(setUp.knownMeasurements)),
      sources: recordedSources(readFileSync(setUp.collateral)),
    });
    return byFetch(verifying, siteUrl);
  },
  async fetch() {
    setDefaultCACertificates([siteCa]);
    return byFetch(fetch, siteUrl);
  },
  'mutualTls fetch': async () => byFetch((await identity()).createFetch([appId]), mutualUrl),
  mutualTls: async () => byRequest((await identity()).clientOptions([appId]) as RequestOptions, mutualUrl),
  'node:https': async () => byRequest({ agent: new Agent({ keepAlive: true, ca: siteCa }) }, siteUrl),
};

async function identity(): Promise<Sdk.MutualTls> {
  const { mutualTls } = await importPackage<typeof Sdk>('@dstack/sdk');
  return mutualTls({ endpoint: setUp.agentSocket });
}

function byFetch(fetchOfWay: typeof fetch, url: string): Send {
  return async (body) => {
    const response = await fetchOfWay(url, body === null ? undefined : { method: 'POST', body });
    return (await response.arrayBuffer()).byteLength;
  };
}

function byRequest(options: RequestOptions, url: string): Send {
  return (body) =>
    new Promise((resolve, reject) => {
      const outgoing = request(url, { ...options, method: body === null ? 'GET' : 'POST' }, (response) => {
        let length = 0;
        response.on('data', (chunk: Buffer) => (length += chunk.length));
        response.once('end', () => resolve(length)).once('error', reject);
      });
      outgoing.once('error', reject).end(body);
    });
}

const send = await WAYS[process.argv[3] as Way]();

await takeOrders<EchoOrder>(async ({ file, calls }) => {
  const body = file === null ? null : readFileSync(file);
  for (let call = 0; call < calls; call++)
    if ((await send(body)) !== (body ?? 'hello').length) throw new Error('the echo has another length');
});

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { createServer as createHttpsServer, type Server } from 'node:https';
import { createServer, type Socket } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { forwardTo, type RpcRequest, type RpcResponse } from '../../chain/rpc-proxy.ts';
import type { CaName, PublicCas } from './public-cas.ts';

export const PROVIDER_NAMES = ['a', 'b', 'c'] as const;
export type ProviderName = (typeof PROVIDER_NAMES)[number];

export const API_KEYS = { a: 'api-key-of-a-3f9c', b: 'api-key-of-b-81d2', c: 'api-key-of-c-c47e' } as const;
/** The most blocks that one `eth_getLogs` may cover. */
export const LOG_RANGE = 500;

const ADDRESSES = { a: '10.77.0.3', b: '10.77.0.4', c: '10.77.0.5' } as const;
const NAMES_FILE = '/run/site/names/providers.hosts';
/** A provider holds no account, and lets nobody steer its node. */
const PUBLIC_METHOD = /^(net_|web3_|eth_(?!sendTransaction|sendUnsigned|sign|accounts))/;

type Node = ReturnType<typeof forwardTo>;
type Call = RpcRequest & { readonly id?: unknown };

const hostOf = (name: ProviderName): string => `${name}.example.com`;
export const rpcUrlOf = (name: ProviderName): string => `https://${hostOf(name)}/v3/${API_KEYS[name]}`;

async function logRange(node: Node, filter: unknown): Promise<number> {
  const { fromBlock = 'latest', toBlock = 'latest' } = filter as Partial<Record<'fromBlock' | 'toBlock', string>>;
  const numberOf = async (tag: string): Promise<number> => {
    if (tag.startsWith('0x')) return Number(tag);
    const { result } = await node({ method: 'eth_getBlockByNumber', params: [tag, false] });
    return Number((result as { number: string }).number);
  };
  return (await numberOf(toBlock)) - (await numberOf(fromBlock)) + 1;
}

async function answer(node: Node, { method, params = [] }: Call): Promise<RpcResponse> {
  if (!PUBLIC_METHOD.test(method)) return { error: { code: -32_601, message: `the method ${method} does not exist` } };
  if (method === 'eth_getLogs' && (await logRange(node, params[0])) > LOG_RANGE)
    return { error: { code: -32_005, message: `eth_getLogs is limited to a range of ${LOG_RANGE} blocks` } };
  const response = await node({ method, params });
  if (method === 'eth_sendRawTransaction' && response.result !== undefined) await mined(node, response.result);
  return response;
}

/** If `cast` finds no receipt at once, it waits seven seconds before it asks again. */
async function mined(node: Node, hash: unknown): Promise<void> {
  for (let attempt = 0; attempt < 100; attempt++, await delay(20))
    if ((await node({ method: 'eth_getTransactionReceipt', params: [hash] })).result !== null) return;
}

async function answerAll(node: Node, request: IncomingMessage): Promise<unknown> {
  const one = async (call: Call) => ({ ...(await answer(node, call)), jsonrpc: '2.0', id: call.id });
  const body = (await json(request)) as Call | Call[];
  return Array.isArray(body) ? Promise.all(body.map(one)) : one(body);
}

/** Three providers of JSON-RPC before one node. Each has the CA of its own letter at first. */
export class Providers {
  readonly #cas: PublicCas;
  readonly #nodeUrl: string;
  readonly #genuine = new Map<ProviderName, Server>();
  #impostor: Server | undefined;
  readonly #connections = new Map<Socket, ProviderName>();
  readonly #listeners = PROVIDER_NAMES.map((name) => ({
    name,
    listener: createServer((socket) => {
      this.#connections.set(socket, name);
      socket.on('error', () => {}).once('close', () => this.#connections.delete(socket));
      (this.#impostor ?? this.#genuine.get(name))?.emit('connection', socket);
    }),
  }));

  constructor(cas: PublicCas, nodeUrl: string) {
    this.#cas = cas;
    this.#nodeUrl = nodeUrl;
  }

  async start(): Promise<void> {
    for (const { name, listener } of this.#listeners) {
      this.changeCa(name, name);
      execFileSync('ip', ['address', 'replace', `${ADDRESSES[name]}/24`, 'dev', 'site']);
      await once(listener.listen(443, ADDRESSES[name]), 'listening');
    }
    writeFileSync(NAMES_FILE, PROVIDER_NAMES.map((name) => `${ADDRESSES[name]} ${hostOf(name)}\n`).join(''));
  }

  stop(): void {
    for (const { listener } of this.#listeners) listener.close();
    this.#disconnect(PROVIDER_NAMES);
    rmSync(NAMES_FILE, { force: true });
  }

  /** Ends its connections and their TLS sessions, so that every client sees the new certificate. */
  changeCa(name: ProviderName, ca: CaName): void {
    this.#genuine.set(name, this.#server(ca, [name], this.#nodeUrl, `/v3/${API_KEYS[name]}`));
    this.#disconnect([name]);
  }

  /** Leads all names to one server, which takes any API key. Without an argument, they lead to the providers again. */
  redirect(to?: { readonly ca: CaName; readonly nodeUrl: string }): void {
    this.#impostor = to && this.#server(to.ca, PROVIDER_NAMES, to.nodeUrl);
    this.#disconnect(PROVIDER_NAMES);
  }

  #disconnect(names: readonly ProviderName[]): void {
    for (const [socket, name] of this.#connections) if (names.includes(name)) socket.destroy();
  }

  #server(ca: CaName, names: readonly ProviderName[], nodeUrl: string, path?: string): Server {
    const node = forwardTo(nodeUrl);
    return createHttpsServer(this.#cas.issue(ca, names.map(hostOf)), (request, response) => {
      if (path !== undefined && request.url !== path) return void response.writeHead(401).end('invalid API key');
      answerAll(node, request).then(
        (body) => response.setHeader('content-type', 'application/json').end(JSON.stringify(body)),
        () => response.writeHead(400).end(),
      );
    });
  }
}

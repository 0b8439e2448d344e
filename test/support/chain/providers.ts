// What providers do and anvil does not. Each wraps the behaviour of a node.
import { setTimeout as delay } from 'node:timers/promises';
import type { Behaviour, RpcRequest, RpcResponse } from './rpc-proxy.ts';

type Node = (request: RpcRequest) => Promise<RpcResponse>;

/** Answers 402 when its credits are gone. */
export function metered(node: Behaviour, plan: { credits: number }): Behaviour {
  return async (request) => (plan.credits-- > 0 ? node(request) : 402);
}

/** Serves `limit` requests in each period. @param refusal what the others get */
export function rateLimited(
  node: Behaviour,
  limit: number,
  periodMs: number,
  refusal: Awaited<ReturnType<Behaviour>>,
): Behaviour {
  let [until, served] = [0, 0];
  return async (request) => {
    if (performance.now() >= until) [until, served] = [performance.now() + periodMs, 0];
    if (served++ < limit) return node(request);
    return refusal;
  };
}

export function distant(node: Behaviour, roundTripMs: number): Behaviour {
  return (request) => delay(roundTripMs).then(() => node(request));
}

/** Stays at a head, at a finalized block, or at both. For null it follows the node. */
export function stuckAt(node: Node, head: number | null, finalized: number | null): Node {
  return async (request) => {
    const [block] = request.params;
    if (request.method === 'eth_call' && head !== null && finalized !== null) {
      const isUnknown = (await headOf(node)) - (await blocksBehind(node, request)) > head;
      if (isUnknown) return { error: { code: -32_000, message: 'header for hash not found' } };
    }
    if (request.method !== 'eth_getBlockByNumber') return node(request);
    if (head !== null && Number(block) > head) return { result: null };
    const number = block === 'latest' ? head : block === 'finalized' ? finalized : null;
    return node(number === null ? request : { ...request, params: [`0x${number.toString(16)}`, false] });
  };
}

/** Gives its blocks numbers that the chain has not reached. */
export function inventing(node: Behaviour): Behaviour {
  return async (request) => {
    const response = await node(request);
    const { result } = response as { result?: { number?: string } | null };
    if (result?.number === undefined) return response;
    return { result: { ...result, number: `0x${(Number(result.number) + 1_000_000).toString(16)}` } };
  };
}

async function blocksBehind(node: Node, { params }: RpcRequest): Promise<number> {
  const { blockHash } = params[1] as { blockHash: string };
  const { result } = await node({ method: 'eth_getBlockByHash', params: [blockHash, false] });
  return (await headOf(node)) - Number((result as { number: string }).number);
}

const headOf = async (node: Node) => Number((await node({ method: 'eth_blockNumber', params: [] })).result);

/** Keeps the state of the newest blocks only, as geth does. */
export function pruned(node: Node, kept: number): Behaviour {
  return async (request) =>
    request.method === 'eth_call' && (await blocksBehind(node, request)) >= kept
      ? { error: { code: -32_000, message: `historical state ${'ab'.repeat(32)} is not available` } }
      : node(request);
}

/** Sends some requests to a node that lacks the newest block. */
export function blockApart(node: Node, isLate: () => boolean): Behaviour {
  return async (request) => {
    if (!isLate()) return node(request);
    const [head, [block]] = [await headOf(node), request.params];
    if (request.method === 'eth_call' && (await blocksBehind(node, request)) === 0)
      return { error: { code: -32_000, message: 'header for hash not found' } };
    if (block === 'latest') return node({ ...request, params: [`0x${(head - 1).toString(16)}`, false] });
    return typeof block === 'string' && Number(block) === head ? { result: null } : node(request);
  };
}

/** Refuses a search of more blocks, as Base's public endpoint does. */
export function searching(node: Behaviour, blocks: number): Behaviour {
  return async (request) => {
    const { fromBlock, toBlock } = (request.params[0] ?? {}) as Record<string, string>;
    if (request.method !== 'eth_getLogs' || Number(toBlock) - Number(fromBlock) < blocks) return node(request);
    return { error: { code: -32_614, message: `eth_getLogs is limited to a ${blocks} range` } };
  };
}

/** Sends the first search to a node that lacks the newest block. */
export function lateOnce(node: Behaviour): Behaviour {
  let isLate = true;
  return async (request) => {
    if (request.method !== 'eth_getLogs' || !isLate) return node(request);
    isLate = false;
    return { error: { code: -32_602, message: 'block range extends beyond current head block' } };
  };
}

/**
 * Shows a chain in which `age` empty blocks follow block `last`. It answers searches of those itself, which anvil could
 * not mine in a test's time.
 */
export function aged(node: Node, last: number, age: number): Node {
  const hex = (block: number): string => `0x${block.toString(16)}`;
  const real = (block: unknown): number => Math.max(Math.min(Number(block), last), Number(block) - age);
  const shown = (block: string): string => hex(Number(block) + (Number(block) > last ? age : 0));
  return async ({ method, params }) => {
    if (method === 'eth_getLogs') {
      const filter = params[0] as Record<string, string>;
      const [from, to] = [Number(filter['fromBlock']), Number(filter['toBlock'])];
      const first = from > last ? real(from - 1) + 1 : from;
      if (first > real(to)) return { result: [] };
      const { result } = await node({ method, params: [{ ...filter, fromBlock: hex(first), toBlock: hex(real(to)) }] });
      return {
        result: (result as { blockNumber: string }[]).map((log) => ({ ...log, blockNumber: shown(log.blockNumber) })),
      };
    }
    if (method === 'eth_getCode' && typeof params[1] === 'string')
      return node({ method, params: [params[0], hex(real(params[1]))] });
    if (method !== 'eth_getBlockByNumber') return node({ method, params });
    const block = String(params[0]).startsWith('0x') ? hex(real(params[0])) : params[0];
    const header = (await node({ method, params: [block, false] })).result as { number: string };
    return { result: { ...header, number: shown(header.number) } };
  };
}

/** Wants its key in one place. */
export function keyed(node: Behaviour, place: 'path' | 'query' | 'header', key: string): Behaviour {
  return async (request) => {
    const { pathname, searchParams } = new URL(request.http?.url ?? '', 'http://provider');
    const given = {
      path: pathname.replace('/v3/', ''),
      query: searchParams.get('apikey'),
      header: request.http?.headers.authorization?.replace('Bearer ', ''),
    }[place];
    return given === key ? node(request) : { error: { code: -32_002, message: `unknown API key ${given}` } };
  };
}

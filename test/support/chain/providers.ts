// What providers do and anvil does not. Each wraps the behaviour of a node.
import { setTimeout as delay } from 'node:timers/promises';
import type { Behaviour, RpcRequest, RpcResponse } from './rpc-proxy.js';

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

// @ts-check
// The driver of the TypeScript SDK, as built (three-sdks.ts).
import { json } from 'node:stream/consumers';
import { DstackClient, DstackClientV1, DstackError } from '@dstack/sdk';

/** @param {import('./three-sdks.ts').SdkCall} request */
async function make({ socket, call, arguments: given, timeoutMs = 30_000 }) {
  if (call === 'replayRtmrs') return (await new DstackClient(socket).getQuote(String(given[0]))).replayRtmrs();
  const client = call.startsWith('v1.') ? new DstackClientV1(socket) : new DstackClient(socket, { timeoutMs });
  const texts = given.filter((each) => typeof each === 'string');
  const [rootEpoch, appEpoch] = given.filter((each) => typeof each === 'number');
  const epochs = rootEpoch === undefined ? {} : { rootEpoch, appEpoch };
  /** @type {Record<string, unknown[]>} */
  const special = { getKey: [...texts, '', undefined, epochs], 'v1.getKey': [...texts, epochs] };
  return Reflect.get(client, call.replace('v1.', '')).apply(client, special[call] ?? texts);
}

/** @param {import('./three-sdks.ts').SdkCall} request */
async function outcome(request) {
  try {
    const result = await make(request);
    const text =
      result instanceof Uint8Array
        ? Buffer.from(result).toString('hex')
        : typeof result === 'boolean'
          ? String(result)
          : '';
    return { code: 'OK', kmsCode: null, text };
  } catch (error) {
    const { code, kmsCode = null } = error instanceof DstackError ? error : { code: 'ANOTHER_ERROR' };
    return { code, kmsCode, text: error instanceof Error ? error.message : '' };
  }
}

const requests = /** @type {import('./three-sdks.ts').SdkCall[]} */ (await json(process.stdin));
const outcomes = await (process.env['CALLS_AT_ONCE']
  ? Promise.all(requests.map(outcome))
  : Array.fromAsync(requests, outcome));
process.stdout.write(JSON.stringify(outcomes));

import { expect, it, onTestFinished } from 'vitest';
import { type AbiValue, type Call, contractFunction } from '../../../../../src/kms/policy/chain/abi.ts';
import { KMS } from '../../../../../src/kms/policy/chain/functions.ts';
import { epochCall, oldCall, type DecisionRequest } from '../../../../../src/kms/policy/chain/requests.ts';
import { NoVote, readBytes, readCall, readHeader, readQuantity } from '../../../../../src/kms/policy/chain/votes.ts';
import { printable } from '../../../../../src/lib/encoding/printable.ts';
import { type Exchange, recorded, type RecordedTransaction } from '../../../../support/chain/exchanges.ts';
import { filled, steppedPolicy } from '../../../../support/chain/machines.ts';
import { startProxy } from '../../../../support/chain/rpc-proxy.ts';

const all = recorded('calls-old', 'calls-epochs', 'node-errors');
const RESULTS: Readonly<Record<string, string>> = { owner: 'address', pendingOwner: 'address', getMinDelay: 'uint256' };

function expectedVerdict({ decoded, response }: Exchange, as: DecisionRequest['as']): object {
  if (decoded === undefined)
    return { code: as === 'app' && 'error' in response ? 'NOT_REGISTERED' : 'BACKEND_CHAIN_UNAVAILABLE' };
  if (Number(decoded['currentAppEpoch']) >= 2 ** 32) return { code: 'NOT_REGISTERED' };
  if ((decoded['isAllowed'] ?? decoded['authorized']) === false)
    return { code: 'NOT_REGISTERED', message: printable(String(decoded['reason'] ?? decoded['rejectionReason'])) };
  if ('isAllowed' in decoded) return { gatewayAppId: 'gateway' };
  const epochs = {
    rootEpoch: Number(decoded['currentRootEpoch']),
    appEpoch: Number(decoded['currentAppEpoch']),
    latestRootEpoch: Number(decoded['latestRootEpoch']),
    rootEpochHash: String(decoded['currentRootEpochHash']).slice(2),
    latestRootEpochHash: String(decoded['latestRootEpochHash']).slice(2),
  };
  return { epochs };
}

it.each(all.flatMap(({ input, ...rest }) => (input === undefined ? [] : [{ input, ...rest }])))(
  'decides $state: $name',
  async (exchange) => {
    const { input: info, request, response, function: name = '' } = exchange;
    const [as, hasEpochs] = [name.includes('Kms') ? 'kms' : 'app', name.startsWith('authorize')] as const;
    const operation = info.operation ?? (as === 'app' ? 'app_get_key' : 'kms_serve');
    const wanted = { rootEpoch: info.requestedRootEpoch, appEpoch: info.requestedAppEpoch };
    const [{ to, data }] = request.params;
    expect((hasEpochs ? epochCall : oldCall)({ as, info, operation, wanted }).data).toBe(data);

    // The recorded answer, from a DstackKms of the generation that gets this call.
    const result = (type: string, value: AbiValue) => ({
      result: `0x${contractFunction(`f(${type})`)(value).data.slice(10)}`,
    });
    const answers: Record<string, object | undefined> = {
      eth_chainId: { result: '0x1' },
      eth_getBlockByNumber: { result: { hash: filled(1), number: '0x1', timestamp: '0x0' } },
      [KMS.gatewayAppId.data]: result('string', 'gateway'),
      [KMS.rootEpochCount.data]: hasEpochs ? result('uint256', 1n) : undefined,
      [data]: response,
    };
    const proxy = await startProxy(
      async ({ method, params }) => answers[method] ?? answers[(params[0] as Call).data] ?? { error: { code: 3 } },
    );
    onTestFinished(() => proxy.stop());
    const policy = steppedPolicy({ rpc_urls: [proxy.url], kms_contract: to, chain_id: 1 }, () => 0)();
    const verdict = policy[as === 'app' ? 'authorizeApp' : 'authorizeKms'](info, operation as never, wanted);
    expect(await verdict.catch((error: unknown) => error)).toMatchObject(expectedVerdict(exchange, as));
  },
);

it.each(all.filter(({ args }) => args !== undefined))(
  'codes $state: $name',
  ({ function: signature = '', args = [], request, response, decoded }) => {
    const name = signature.replace(/\(.*/, '');
    const known =
      (KMS as object as Record<string, Call | ((...values: AbiValue[]) => Call)>)[name] ??
      contractFunction(signature, RESULTS[name] ?? 'bool');
    const call = typeof known === 'function' ? known(...args) : known;
    expect(call.data).toBe(request.params[0].data);
    const { reverted, data } = readCall(response);
    expect(reverted).toBe('error' in response);
    expect(decoded && String(call.decode(data))).toBe(decoded && String(decoded));
  },
);

it.each(all.filter((exchange) => exchange.function === undefined))(
  'reads $name',
  ({ request: { method }, response, revert }) => {
    const { result, error } = response as {
      result?: Record<string, string> | null;
      error?: { code: number; data: { data?: string } };
    };
    const [read, expected] = {
      eth_chainId: [readQuantity, Number(result)] as const,
      eth_getBlockByNumber: [
        readHeader,
        { hash: result?.['hash'], number: Number(result?.['number']), timestamp: Number(result?.['timestamp']) },
      ] as const,
      eth_call: [
        readCall,
        { reverted: error !== undefined, data: result ?? error?.data?.data ?? error?.data },
      ] as const,
    }[method] ?? [readBytes, result];
    const isVote = revert ?? (error === undefined ? result !== null : error.code === 3);
    const outcome = Promise.resolve(response)
      .then<unknown>(read)
      .catch((thrown: unknown) => thrown);
    return expect(outcome).resolves.toEqual(isVote ? expected : expect.any(NoVote));
  },
);

it.each(recorded<RecordedTransaction>('transactions'))('encodes $function', ({ function: signature, args, data }) => {
  expect(contractFunction(signature)(...args).data).toBe(data);
});

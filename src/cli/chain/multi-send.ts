// A Safe sends several calls as one delegated call of `multiSend`, and that is what its signers see and sign.
import { keccak_256 } from '@noble/hashes/sha3.js';
import { hex } from '../../lib/encoding/hex.ts';
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { readBytes } from '../../kms/policy/chain/votes.ts';
import { argumentsOf, type RawCall } from './known-calls.ts';
import type { Plan } from './plan.ts';

/** Hashes of the deployed code of MultiSendCallOnly 1.3.0, 1.4.1 and 1.5.0, as Safe publishes them. */
const CALL_ONLY = [
  'a9865ac2d9c7a1591619b188c4d88167b50df6cc0c5327fcbd1c8c75f7c066ad',
  'ecd5bd14a08c5d2122379900b2f272bdf107a7e92423c10dd5fe3254386c9939',
  'cdbdcec38d2f1c7d961b0029ff8416b7e86e9974d6f0e9c9580c7d17fcfb6663',
];
/** Each call begins with its operation, which is 0 for a plain call, its target, its value and the length of its data. */
const HEADER = /^00(.{40})(.{64})(.{64})/;

/** null unless the data are a `multiSend` of one or more plain calls, with nothing else in them. */
export function callsOfMultiSend(data: Hex): readonly RawCall[] | null {
  const packed = argumentsOf('multiSend(bytes)', data)?.[0] as Hex | undefined;
  const calls: RawCall[] = [];
  for (let rest = packed?.slice(2) ?? ''; rest !== '';) {
    const [header, to, value, length] = HEADER.exec(rest) ?? [];
    if (header === undefined) return null;
    const end = header.length + 2 * Number(`0x${length}`);
    if (end > rest.length) return null;
    calls.push({ to: `0x${to}`, value: BigInt(`0x${value}`), data: `0x${rest.slice(header.length, end)}` });
    rest = rest.slice(end);
  }
  return calls.length === 0 ? null : calls;
}

/** Delegated code acts as the Safe itself, so the calls mean something only if that code is known. */
export async function checkMultiSend(plan: Plan, address: Hex): Promise<void> {
  const at = { blockHash: plan.view.head.header.hash, requireCanonical: true };
  const code = await plan.quorum.agreed(`the code of ${address}`, (endpoint, isAwaited) =>
    endpoint.ask('eth_getCode', [address, at], readBytes, isAwaited),
  );
  if (CALL_ONLY.includes(hex(keccak_256(Buffer.from(code.slice(2), 'hex')))))
    plan.note('ok', 'multiSend', `${address} is Safe's MultiSendCallOnly, which makes the calls below`);
  else
    plan.note('failed', 'multiSend', `${address} is NOT Safe's MultiSendCallOnly, and could do anything as the Safe`);
}

// The chains in the recorded answers of upstream's agent.
import { ed25519 } from '@noble/curves/ed25519.js';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { expect, it } from 'vitest';
import { type ExpectedKey, verifySignatureChain } from '../../../src/attestation/index.ts';
import { type RecordedExchange, recordedExchanges } from '../../support/app/wire-recording.ts';

/** Of upstream's simulator (notes/sdk-contract.md section 12.2). */
const OWNER = {
  appId: '5bb4ff9a3837357f19dc176407a5709c62eb6c56',
  appEpoch: 0,
  rootPublicKey: '0321529e458424ab1f710a3a57ec4dad2fb195ddca572f7469242ba6c7563085b6',
};

function requestOf({ method, path, body }: RecordedExchange): Record<string, string | undefined> {
  if (method === 'GET') return Object.fromEntries(new URL(path, 'http://agent').searchParams);
  const json = JSON.parse(body?.trim() || '{}');
  return Array.isArray(json) ? { purpose: json[1], algorithm: json[2] } : json;
}

function chainOf(exchange: RecordedExchange) {
  const answer = JSON.parse(Buffer.from(exchange.answer_hex, 'hex').toString());
  const { purpose = '', algorithm, data = '' } = requestOf(exchange);
  if ('signature' in answer) {
    const signed = { algorithm: algorithm === 'k256' ? 'secp256k1' : algorithm, data: Buffer.from(data, 'hex') };
    const otherData = Buffer.alloc(32, 1);
    return { key: answer, use: { signed }, otherUse: { signed: { ...signed, data: otherData } } };
  }
  const curve = algorithm === 'ed25519' ? ed25519 : secp256k1;
  const key = {
    public_key: curve.getPublicKey(Buffer.from(answer.key ?? answer.k256_key, 'hex')),
    signature_chain: answer.signature_chain ?? answer.k256_signature_chain,
  };
  return { key, use: { purpose }, otherUse: { purpose: `${purpose}.` } };
}

const withChains = recordedExchanges().filter(({ answer_hex }) =>
  Buffer.from(answer_hex, 'hex').includes('signature_chain"'),
);

it('the recording has chains of GetKey and of Sign', () => {
  for (const method of ['GetKey', 'Sign']) expect(withChains.some(({ path }) => path.includes(method))).toBe(true);
});

it.each(withChains)('$id holds, but not for another application, use, epoch or root', (exchange) => {
  const { key, use, otherUse } = chainOf(exchange);
  const check = (changed: object) => () => verifySignatureChain(key, { ...OWNER, ...use, ...changed } as ExpectedKey);
  expect(check({})).not.toThrow();
  const otherRoot = secp256k1.getPublicKey(Buffer.alloc(32, 1));
  for (const other of [{ appId: '11'.repeat(20) }, otherUse, { appEpoch: 1 }, { rootPublicKey: otherRoot }])
    expect(check(other)).toThrow(expect.objectContaining({ code: 'SIGNATURE_CHAIN_MISMATCH' }));
});

import { ed25519Key } from '../../src/lib/crypto/ed25519.ts';
import { scopesOfToken } from '../../src/guest-agent/access-token.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf, textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const HEADER = 'eyJhbGciOiJFZERTQSIsInR5cCI6IkpXVCJ9';
const refusals = new Set(['UNAUTHORIZED']);
const key = ed25519Key(new Uint8Array(32).fill(7));
const issuers = { appId: '11'.repeat(20), keys: new Map([['ops', [key.publicKey]]]) };

/** Tokens of the external listener: as they come, and with genuine signatures over any claims. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals,
  dictionary: ['"iss":"ops"', '"scope":null', `${HEADER}.`].map((text) => Buffer.from(text)),
  mutators: [mutateJson],
  run: (input) => {
    const signed = `${HEADER}.${Buffer.from(input).toString('base64url')}`;
    const signature = Buffer.from(key.sign(Buffer.from(signed))).toString('base64url');
    anyOf(
      refusals,
      [textOf(input), `${signed}.${signature}`].map((token) => () => {
        const scopes = scopesOfToken(token, issuers, 1_700_000_100);
        check(
          scopes.every((scope) => scope !== '' && !scope.includes(' ')),
          'every scope is one word',
        );
      }),
    );
  },
};

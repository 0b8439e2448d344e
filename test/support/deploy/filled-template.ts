import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { POLICY_PINS } from './policy-pins.ts';

export const ROOT_KEY = `02${'ab'.repeat(32)}`;

/** The placeholders for holders in the template and the guides, with a key for each. */
export const HOLDERS: Record<string, string> = {};
for (const name of ['security', 'operations', 'escrow'])
  HOLDERS[`<public key of ${name}>`] = await identityToRecipient(await generateX25519Identity());

const VALUES: Readonly<Record<string, string>> = {
  ...HOLDERS,
  '<content of pins.pem>': POLICY_PINS,
  '<digest>': 'd1'.repeat(32),
  '<project number>': '123456789012',
  '<root public key>': ROOT_KEY,
  '<SHA-256 of the admin token>': 'ad'.repeat(32),
};

/** Fills in a file of deploy/, as its reader has to. */
export const filled = (text: string, own: Readonly<Record<string, string>> = {}): string =>
  text.replaceAll(/<[^>]+>/g, (name) => own[name] ?? VALUES[name] ?? 'kms.example.com');

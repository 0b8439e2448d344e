import { createRequire } from 'node:module';
import type { Secp256k1 } from './secp256k1-javascript.js';

let binding: Secp256k1 | Error | undefined;
let forPublicValues: Secp256k1 | undefined;
let forPrivateKeys: Secp256k1 | undefined;

/** Loads the binding directly: the package's main entry silently falls back to a library that is not constant-time. */
function loadBinding(): Secp256k1 | Error {
  try {
    binding ??= createRequire(import.meta.url)('secp256k1/bindings.js') as Secp256k1;
  } catch (cause) {
    binding = new Error(
      'real keys need the constant-time binding of the package secp256k1, which cannot be loaded; ' +
        'install again with a C++ compiler and with install scripts allowed',
      { cause },
    );
  }
  return binding;
}

/** The error is no DstackError, which callers would take for a bad key or signature. */
function requireSecp256k1Binding(): Secp256k1 {
  const loaded = loadBinding();
  if (loaded instanceof Error) throw loaded;
  return loaded;
}

/** The implementation for signatures and public keys. @throws Error without the binding */
export const publicSecp256k1 = (): Secp256k1 => forPublicValues ?? requireSecp256k1Binding();

/** The implementation for private keys. @throws Error without the binding */
export const privateSecp256k1 = (): Secp256k1 => forPrivateKeys ?? requireSecp256k1Binding();

/** Lets this process check signatures in JavaScript if it has no binding. Private keys still need the binding. */
export async function allowChecksWithoutBinding(): Promise<void> {
  if (loadBinding() instanceof Error)
    forPublicValues = (await import('./secp256k1-javascript.js')).JAVASCRIPT_SECP256K1;
}

/**
 * Decides how this process uses private keys. The time that JavaScript takes depends on the key, so it stands in for a
 * missing binding only on simulated hardware, whose keys protect nothing.
 * @throws Error without the binding
 */
export async function chooseSecp256k1({ isSimulated }: { readonly isSimulated: boolean }): Promise<void> {
  if (!isSimulated) return void requireSecp256k1Binding();
  await allowChecksWithoutBinding();
  forPrivateKeys = forPublicValues;
}

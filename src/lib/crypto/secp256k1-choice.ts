import { createRequire } from 'node:module';
import { ownFile } from '../files/build-version.ts';
import type { Secp256k1 } from './secp256k1-javascript.ts';

/** The global by which `dstack dev` marks the services that it starts. Unlike a setting, no operator gives it by mistake. */
export const STARTED_BY_DEV = 'dstackStartedByDev';

let binding: Secp256k1 | Error | undefined;
let forPublicValues: Secp256k1 | undefined;
let forPrivateKeys: Secp256k1 | undefined;

/** Loads the binding directly: the package's main entry silently falls back to a library that is not constant-time. */
function loadBinding(): Secp256k1 | Error {
  try {
    binding ??= createRequire(ownFile())('secp256k1/bindings.js') as Secp256k1;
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
export function requireSecp256k1Binding(): Secp256k1 {
  const loaded = loadBinding();
  if (loaded instanceof Error) throw loaded;
  return loaded;
}

/** The implementation for signatures and public keys. @throws Error without the binding */
export const publicSecp256k1 = (): Secp256k1 => forPublicValues ?? requireSecp256k1Binding();

/** The implementation for private keys. @throws Error without the binding */
export const privateSecp256k1 = (): Secp256k1 => forPrivateKeys ?? requireSecp256k1Binding();

/** True where the time of a signature could reveal the key. */
export const signsInJavaScript = (): boolean => forPrivateKeys !== undefined;

/** Lets this process check signatures in JavaScript if it has no binding. Private keys still need the binding. */
export async function allowChecksWithoutBinding(): Promise<void> {
  if (loadBinding() instanceof Error)
    forPublicValues = (await import('./secp256k1-javascript.ts')).JAVASCRIPT_SECP256K1;
}

/**
 * Decides how this process uses private keys. The time that JavaScript takes depends on the key, so it stands in for a
 * missing binding only in the services of `dstack dev`, whose keys protect nothing. Simulated hardware is not enough:
 * an operator may practise a restore on it with real keys.
 * @throws Error without the binding
 */
export async function chooseSecp256k1({ isSimulated }: { readonly isSimulated: boolean }): Promise<void> {
  if (!isSimulated || !(STARTED_BY_DEV in globalThis)) return void requireSecp256k1Binding();
  await allowChecksWithoutBinding();
  forPrivateKeys = forPublicValues;
}

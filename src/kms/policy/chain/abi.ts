import { keccak_256 } from '@noble/hashes/sha3.js';
import * as AbiParameters from 'ox/AbiParameters';
import { hex } from '../../../lib/encoding/hex.ts';
import { printable } from '../../../lib/encoding/printable.ts';
import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';

export type Hex = `0x${string}`;
export type AbiValue = string | bigint | boolean | readonly AbiValue[];

export const ZERO_HASH: Hex = `0x${'00'.repeat(32)}`;
export const ZERO_ADDRESS: Hex = `0x${'00'.repeat(20)}`;
const MAX_REASON = 200;

/** A contract function with its arguments. */
export interface Call<T = unknown> {
  readonly signature: string;
  readonly args: readonly AbiValue[];
  readonly data: Hex;
  /** @throws FormatError */
  decode(result: Hex): T;
}

/**
 * @param signature canonical, such as `rootEpoch(uint256)`
 * @param returns types of the results: one is decoded to its value, several to a list
 */
export function contractFunction<Args extends readonly AbiValue[] = readonly AbiValue[], T = unknown>(
  signature: string,
  returns = '',
): (...args: Args) => Call<T> {
  const selector = keccak(signature).slice(2, 10);
  const inputs = parameters(signature.slice(signature.indexOf('(') + 1, -1));
  const outputs = parameters(returns);
  const decode = (result: Hex): T => {
    try {
      const values = AbiParameters.decode(outputs, result);
      return (outputs.length === 1 ? values[0] : values) as T;
    } catch {
      throw new FormatError(`${signature.split('(')[0]} returned ${result === '0x' ? 'nothing' : 'malformed data'}`);
    }
  };
  return (...args) => ({
    signature,
    args,
    decode,
    data: `0x${selector}${AbiParameters.encode(inputs, args).slice(2)}`,
  });
}

export function keccak(text: string): Hex {
  return `0x${hex(keccak_256(Buffer.from(text)))}`;
}

/** A contract's text, printable and cut. Copied, since a slice would keep the whole text in memory. */
export function shownReason(text: string): string {
  return Buffer.from(printable(text.slice(0, MAX_REASON))).toString();
}

const ERROR_TEXT = contractFunction<[string], string>('Error(string)', 'string')('');
const CUSTOM_ERRORS: Readonly<Record<string, string>> = {
  '0x4e487b71': 'panic',
  '0x6616ac34': 'App not registered',
  '0x20aa49de': 'App not deployed or invalid address',
  '0xc9a6969e': 'Root epoch not registered',
  '0x60c56ceb': 'Unknown root epoch',
};

/** Revert data as text; "" only when there is none. */
export function revertReason(data: Hex): string {
  if (data === '0x') return '';
  const selector = data.slice(0, 10);
  const text = selector === ERROR_TEXT.data.slice(0, 10) && tryRead(() => ERROR_TEXT.decode(`0x${data.slice(10)}`));
  return typeof text === 'string' && text !== '' ? shownReason(text) : (CUSTOM_ERRORS[selector] ?? `error ${selector}`);
}

function parameters(types: string): AbiParameters.AbiParameters {
  return types === '' ? [] : AbiParameters.from(types);
}

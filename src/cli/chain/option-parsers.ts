import { InvalidArgumentError } from 'commander';
import { hex, readHex } from '../../lib/encoding/hex.js';
import { optionValue } from '../option-values.js';

export const bytes = (length: number): ((text: string) => string) =>
  optionValue((text) => `0x${hex(readHex(text, length))}`);

export function address(text: string, before?: string): string {
  if (before !== undefined) throw new InvalidArgumentError('it may be given only once');
  return bytes(20)(text);
}

export function wholeNumber(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('not a whole number');
  return Number(text);
}

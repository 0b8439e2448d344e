// Recorded evidence that belongs to other projects. It is read in place, by test/conformance only.
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

export const CAPTURES = resolve(process.env['DSTACK_VECTORS'] || join(import.meta.dirname, '../../../shared/vectors'));

export const capturePath = (path: string): string => join(CAPTURES, path);
export const capture = (path: string): Uint8Array => Uint8Array.from(readFileSync(capturePath(path)));
export const captureText = (path: string): string => readFileSync(capturePath(path), 'utf8');
export const captureJson = <T>(path: string): T => JSON.parse(captureText(path)) as T;

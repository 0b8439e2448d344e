import { EventEmitter, once } from 'node:events';
import { expect, it } from 'vitest';
import { createIfDeclared } from '../../src/guest-agent/declared-keys.ts';

it('few calls wait for a hung KMS, so that declared names keep their places', async () => {
  const kms = new EventEmitter();
  const ifDeclared = createIfDeclared(['notes'], () => once(kms, 'answer'));
  const codeOf = (name: string) => Promise.resolve(ifDeclared(name, 'key')).catch(({ code }: { code: string }) => code);
  const calls = Array.from({ length: 300 }, () => codeOf('ntoes'));
  expect(new Set(await Promise.all(calls.slice(64)))).toEqual(new Set(['RESOURCE_EXHAUSTED']));
  expect(await codeOf('notes')).toBe('key');
  kms.emit('answer', 'notes');
  expect(new Set(await Promise.all(calls.slice(0, 64)))).toEqual(new Set(['KEY_NOT_FOUND']));
  expect(await codeOf('ntoes')).toBe('KEY_NOT_FOUND');
});

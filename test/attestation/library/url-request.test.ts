import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';

const LIBRARY = new URL('../../../dist/src/attestation/index.js', import.meta.url).href;

it('verifyUrl warns once, unless the caller or the expect file has decided about strict', () => {
  // A warning is given once in a process, and test files share theirs.
  const program = `
    import { verifyUrl } from ${JSON.stringify(LIBRARY)};
    process.emitWarning = (text) => console.log(text);
    const fetch = () => Promise.reject(new Error('no network'));
    for (const [file, options] of [[{ strict: true }], [{}, { strict: true }], [{}, { strict: false }], [], []])
      await verifyUrl('https://127.0.0.1:1', { osImages: ['00'.repeat(32)], ...file }, { fetch, ...options })
        .catch(({ code }) => console.log(code));`;
  const output = execFileSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8' });
  expect(output).toMatch(/^(UNAVAILABLE\n){3}verifyUrl without strict .*\n(UNAVAILABLE\n){2}$/);
});

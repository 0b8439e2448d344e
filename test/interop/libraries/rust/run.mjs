// `npm test -- rust-libraries`. Compiling the crates takes minutes, so CI does not run it.
import { join } from 'node:path';
import { run } from '../../process.mjs';
import { startSystem } from '../../system.mjs';

const root = join(import.meta.dirname, '../../../..');
const target = join(root, 'build/interop/rust-libraries');
await run('cargo', ['build', '--quiet', '--locked', '--target-dir', target], { cwd: import.meta.dirname });
const { file, stop } = await startSystem(root, 'tdx');
try {
  process.stdout.write(await run(join(target, 'debug/sdk-libraries'), [], { env: { INTEROP_SYSTEM: file } }));
} finally {
  await stop();
}

// @ts-check
// `npm run build`: everything that the suites run, and the whole JavaScript SDK.
import { build, run } from './setup.mjs';

await build();
run(process.execPath, ['sdk/typescript/build.mjs']);

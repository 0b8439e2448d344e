// @ts-check
// `npm run build`: everything that the suites run, and the whole JavaScript SDK.
import { build } from './setup.mjs';
import { compileSdk } from './setup/compile.mjs';

await build();
await compileSdk();

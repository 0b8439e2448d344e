import { fileURLToPath } from 'node:url';

/** The bundled `dstack`, as the npm package runs it. It starts in half the time of the compiled files. */
export const DSTACK = fileURLToPath(new URL('../../../dist/commands/dstack.js', import.meta.url));
